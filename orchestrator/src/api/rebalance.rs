//! `/rebalance`: moves tasks so that services are spread evenly again.
//!
//! The planner (`orchestrator_core::plan::rebalance`) chooses the tasks; this module marks and
//! reports them. Each service sets its own pace: a marked task is replaced like one on a drained
//! node.

use std::collections::BTreeSet;

use model::NodeId;
use model::api::{LeftService, RebalanceReply, TaskMove};
use model::object::Slot;
use orchestrator_core::command::Command;
use orchestrator_core::diagnosis::describe::slot_name;
use orchestrator_core::plan::{Left, PlannedMove, Rebalance, rebalance};
use orchestrator_core::{State, volumes};

use super::request::Params;
use super::response::{ApiResult, ok};
use super::{Api, image_volumes, lookup};

/// `services=` is a comma-separated list; the default is all services.
pub(super) async fn run(api: Api, params: Params) -> ApiResult {
    let state = api.read().await?;
    let mut only = BTreeSet::new();
    for name in params.text("services").split(',').map(str::trim).filter(|n| !n.is_empty()) {
        only.insert(lookup::service(&state, name)?.id);
    }
    let accepts_loss = !only.is_empty() && params.flag("acceptDataLoss");
    let (mut judged, mut with_data, mut left) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    let found = loop {
        let (found, known) = (rebalance(&state, &only, &with_data), with_data.len());
        for planned in &found.moves {
            if !accepts_loss
                && judged.insert(planned.task)
                && let Some(stays) = stays_with_data(&api, &state, planned).await
            {
                with_data.insert(planned.task);
                left.push(stays);
            }
        }
        if with_data.len() == known {
            break found;
        }
    };
    let dry_run = params.flag("dryRun");
    if !dry_run && !found.moves.is_empty() {
        let tasks = found.moves.iter().map(|m| m.task).collect();
        api.propose(Command::MoveTasks { tasks }).await?;
    }
    let mut reply = shown(&state, &found, dry_run);
    reply.left.extend(left);
    ok(&reply)
}

/// Why the task stays, with the harmless way to move it, if the move would part it from its data.
async fn stays_with_data(api: &Api, state: &State, planned: &PlannedMove) -> Option<LeftService> {
    let task = state.task(planned.task)?;
    let name = slot_name(state, task);
    let reason = match volumes::needed_by(state, task).first() {
        Some(data) => format!(
            "{name} stays with its {data}. To move it with its data: swarmctl volume move {} {} --from {}",
            data.0,
            host(state, planned.to),
            host(state, planned.from)
        ),
        None => image_volumes::check(api.cluster(), state, &[task]).await.err()?.message,
    };
    let service = state.service(task.service)?.spec.name.clone();
    Some(LeftService { service, reason, task: name })
}

fn host(state: &State, id: NodeId) -> String {
    state.node(id).map(|n| n.description.hostname.clone()).unwrap_or_else(|| id.to_string())
}

fn shown(state: &State, found: &Rebalance, dry_run: bool) -> RebalanceReply {
    let name_of = |id| state.service(id).map(|s| s.spec.name.clone()).unwrap_or_default();
    let moves = found.moves.iter().map(|it| TaskMove {
        name: match it.slot {
            Slot::Replica(number) => format!("{}.{number}", name_of(it.service)),
            Slot::Node(node) => format!("{}.{node}", name_of(it.service)),
        },
        task_id: it.task.to_string(),
        service_id: it.service.to_string(),
        from: host(state, it.from),
        to: host(state, it.to),
    });
    let left = found.left.iter().map(|(id, why)| LeftService {
        service: name_of(*id),
        reason: match why {
            Left::Changing => "an update or an earlier rebalancing is not done",
            Left::HasVolumes => {
                "its tasks have data on their hosts, which would stay behind (swarmctl volume move \
                 takes it along)"
            }
        }
        .to_owned(),
        task: String::new(),
    });
    RebalanceReply { dry_run, moves: moves.collect(), left: left.collect() }
}
