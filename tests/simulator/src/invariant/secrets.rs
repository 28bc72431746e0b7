//! Secrets go only where they are used.

use super::super::world::SimCluster;

pub(super) const DESCRIPTION: (&str, &str) =
    ("secrets-confined", "a node receives only the secrets that its tasks or its HTTP ingress use");

pub(super) fn check(world: &SimCluster, host: usize) -> Result<(), String> {
    let Some(orders) = world.hosts[host].orders.as_ref().filter(|o| !o.secrets.is_empty()) else {
        return Ok(());
    };
    let uses = |id: &str| {
        let containers = orders.tasks.values().filter_map(|t| t.spec.container_spec.as_ref());
        containers.flat_map(|c| &c.secrets).any(|secret| secret.secret_id == id)
    };
    reached!();
    match orders.secrets.iter().find(|(id, file)| file.ingress.is_none() && !uses(&id.to_string()))
    {
        Some((id, _)) => Err(format!("{} received secret {id}", world.hosts[host].name)),
        None => Ok(()),
    }
}
