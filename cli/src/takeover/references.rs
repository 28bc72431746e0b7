//! Finds the secrets, configs and networks that the Swarm's former specs refer to. Pure.

use super::journal::Journal;
use super::snapshot::Snapshot;

/// Gives the returning specs the ids of objects that were created again under their names. Returns an
/// obstacle for each that the Swarm lacks.
pub fn refresh(journal: &mut Journal, swarm: &Snapshot) -> Vec<String> {
    let returning = Vec::from_iter(journal.returning().map(|it| it.id.clone()));
    let members = journal.groups.iter_mut().flat_map(|it| &mut it.services);
    let mut obstacles = Vec::new();
    for member in members.filter(|it| returning.contains(&it.id) && swarm.has_service(&it.id)) {
        let (spec, mut all) = (&mut member.original, Vec::new());
        if let Some(container) = &mut spec.task_template.container_spec {
            let secrets = container.secrets.iter_mut();
            all.extend(secrets.map(|it| ("secret", &mut it.secret_id, &it.secret_name)));
            let configs = container.configs.iter_mut();
            all.extend(configs.map(|it| ("config", &mut it.config_id, &it.config_name)));
        }
        for used in spec.task_template.networks.iter_mut().chain(&mut spec.networks) {
            let network = journal.networks.get(&used.target);
            all.extend(network.map(|it| ("network", &mut used.target, &it.name)));
        }
        for (kind, id, name) in all {
            match swarm.objects().find(|it| (it.0, it.2) == (kind, name)) {
                Some((_, now, _)) => id.clone_from(now),
                None => obstacles.push(format!(
                    "{0} needs the {kind} {name}, which the Swarm no longer has; create it there, or `docker service rm {0}`",
                    spec.name
                )),
            }
        }
    }
    obstacles
}
