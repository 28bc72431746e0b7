//! Finds the tasks that Swarm runs side by side, and that the new cluster would keep apart. Pure.

use std::collections::BTreeSet;

use model::api::Service;
use model::exclusive::{WriteClaim, claims, label};

use super::snapshot::{Snapshot, live};
use super::specs;

/// A task's claim to data. The node of a scheduled job that has never run is unknown.
struct Writer<'a> {
    service: &'a Service,
    node: Option<&'a str>,
    target: &'a str,
    claim: WriteClaim,
}

/// One obstacle for each mount that would wait, or make a database wait.
pub fn conflicts(swarm: &Snapshot) -> BTreeSet<String> {
    let all = Vec::from_iter(swarm.services.iter().flat_map(|it| writers(swarm, it)));
    let pairs = all.iter().enumerate().flat_map(|(n, a)| all[..n].iter().map(move |b| (a, b)));
    let rivals = pairs.filter(|(a, b)| {
        let is_one_task = a.service.id == b.service.id && a.target != b.target;
        !is_one_task
            && a.node.zip(b.node).is_none_or(|(a, b)| a == b)
            && a.claim.conflicts_with(&b.claim)
    });
    let obstacles = rivals.map(|(a, b)| {
        let (sidecar, server) = if b.claim.is_sidecar_of(&a.claim) { (b, a) } else { (a, b) };
        let [name, other] = [sidecar, server].map(|it| &it.service.spec.name);
        let who = if name == other { format!("replicas of {name}") } else { format!("{name} and {other}") };
        format!(
            "{who} write to a database's {}, and would wait for each other; if {name} starts no second server there, run `docker service update --container-label-add {}=false {name}`, and add that label to its stack file",
            sidecar.claim.volume,
            label(sidecar.target)
        )
    });
    obstacles.collect()
}

fn writers<'a>(swarm: &'a Snapshot, service: &'a Service) -> Vec<Writer<'a>> {
    let placed = live(&swarm.tasks, &service.id).filter(|it| !it.node_id.is_empty());
    let mut nodes = Vec::from_iter(placed.map(|it| Some(&*it.node_id)));
    if specs::is_cron_job(&service.spec) {
        let runs = swarm.tasks.iter().filter(|it| it.service_id == service.id);
        nodes = vec![runs.max_by_key(|it| it.created_at).map(|it| &*it.node_id)];
    }
    let own = claims(&service.spec.task_template).filter(|(it, _)| !it.source.contains("{{"));
    let all = own.flat_map(|(mount, claim)| {
        let target = &*mount.target;
        nodes.iter().map(move |&node| Writer { service, node, target, claim: claim.clone() })
    });
    all.collect()
}
