//! Finds the data of a global database. Constraints place its tasks, so admission has to keep them
//! with it, and a new node waits while all of it is out of reach.

use model::NodeId;
use model::exclusive::{exclusive_mounts, runs_only_tools};
use model::object::{GlobalClaim, NodeState, Service, Slot, Task, Template, Volume, VolumeContent};
use model::reason::{Objection, Reason};
use model::spec::Availability;

use super::location::{has_shared_device, requirements_of};
use super::{Policy, is_accepted, mounts};
use crate::State;
use crate::released::level3;

/// The copies that it has run with, each with its claim. Tasks from before feature level 4 have none
/// on record, so those that run count too, and so does `changed`, which may have just ended.
pub(super) fn copies(state: &State, service: &Service, changed: Option<&Task>) -> Vec<Volume> {
    let Some(template) = database_template(state, service) else { return Vec::new() };
    let name = &service.spec.name;
    let mut found = Vec::new();
    for node in state.nodes() {
        let slot = Slot::Node(node.id);
        for mount in mounts::of(service, &template, slot, Some(&**node)) {
            let mut copy = state.volume_or_new(&mount.name, node);
            let tasks = state.tasks_in(service.id, slot).map(|it| &**it);
            let user =
                tasks.filter(|it| !it.status.state.is_terminal()).chain(changed).find(|it| {
                    it.slot == slot
                        && it.status.running_since.is_some()
                        && mounts::of_task(state, it).iter().any(|it| it.name == mount.name)
                });
            let known = copy.global_claim.take().filter(|it| it.service == *name);
            if let Some(since) = known.map(|it| it.since).or(user.map(|it| it.meta.created_at))
                && copy.content != VolumeContent::Shared
                && !has_shared_device(state, &mount)
            {
                copy.global_claim =
                    Some(GlobalClaim { service: name.clone(), since, former: None });
                found.push(copy);
            }
        }
    }
    found
}

/// Why no task may start on this node: it would be the only one, and have none of the data.
pub(super) fn obstacle(state: &State, service: &Service, node: NodeId) -> Option<Reason> {
    let mut all = copies(state, service, None);
    all.retain(|it| it.node == node || !it.forgotten && !is_accepted(&service.spec, &it.name));
    let requirements = all.first().and_then(|_| requirements_of(state, service))?;
    let homes = all.iter().filter_map(|it| state.node(it.node));
    let mut reason = None;
    // Admission has asked before it let the constraints exclude one.
    for home in homes.filter(|it| requirements.selects(it)) {
        let objection = match (home.status.state, home.spec.availability) {
            _ if home.id == node => return None,
            (NodeState::Ready, Availability::Drain) => Objection::NotActive,
            (NodeState::Ready, _) => return None,
            _ => Objection::NotReady,
        };
        let objections = [(objection, 1)].into();
        reason = Some(Reason::NoSuitableNode { objections, volumes_on: Some(home.id) });
    }
    reason
}

/// Its template with only the database's mounts; `None` for any other service.
fn database_template(state: &State, service: &Service) -> Option<Template> {
    let is_kept = service.spec.mode.global.is_some()
        && !level3::lets_data_go(state)
        && !Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data);
    let whole = service.templates.get(&service.template).filter(|_| is_kept)?;
    let own = exclusive_mounts(&whole.task).filter(|it| !runs_only_tools(&whole.task, &it.target));
    let own = Some(Vec::from_iter(own.cloned())).filter(|it| !it.is_empty())?;
    let mut template = Template::clone(whole);
    template.task.container_spec.as_mut()?.mounts = own;
    Some(template)
}
