//! `/rebalance`: moves tasks so that services are spread evenly again.
//!
//! The planner (`orchestrator_core::plan::rebalance`) chooses the tasks; this module marks and
//! reports them. Each service sets its own pace: a marked task is replaced like one on a drained
//! node.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use model::api::{LeftService, RebalanceReply, TaskMove};
use model::object::Slot;
use model::{NodeId, ServiceId};
use orchestrator_core::command::Command;
use orchestrator_core::diagnosis::describe::slot_name;
use orchestrator_core::plan::{Left, Rebalance, rebalance};
use orchestrator_core::{state, volumes};

use super::error::{ApiError, json};
use super::request::Params;
use super::{Api, image_volumes, lookup};

const NOTHING_MOVED: &str =
    "nothing was moved; with --accept-data-loss the tasks move and start without their data";

/// `services=` is a comma-separated list; the default is all services.
pub(super) async fn run(State(api): State<Api>, params: Params) -> Result<Response, ApiError> {
    let state = api.read().await?;
    let mut only = BTreeSet::new();
    for name in params.text("services").split(',').map(str::trim).filter(|n| !n.is_empty()) {
        only.insert(lookup::service(&state, name)?.id);
    }
    let mut with_data = BTreeSet::new();
    let found = loop {
        let found = rebalance(&state, &only, &with_data);
        if !only.is_empty() && params.flag("acceptDataLoss") {
            break found;
        }
        let losses = losses(&api, &state, &found).await;
        if losses.is_empty() {
            break found;
        }
        if !only.is_empty() {
            let lines = Vec::from_iter(losses.into_values()).join("\n");
            return Err(ApiError::new(StatusCode::CONFLICT, format!("{lines}\n{NOTHING_MOVED}")));
        }
        with_data.extend(losses.into_keys());
    };
    let dry_run = params.flag("dryRun");
    if !dry_run && !found.moves.is_empty() {
        let tasks = found.moves.iter().map(|m| m.task).collect();
        api.propose(Command::MoveTasks { tasks }).await?;
    }
    Ok(json(StatusCode::OK, &shown(&state, &found, dry_run)))
}

/// The services that the moves would part from their data, each with the harmless way.
async fn losses(api: &Api, state: &state::State, found: &Rebalance) -> BTreeMap<ServiceId, String> {
    let mut losses = BTreeMap::new();
    for planned in &found.moves {
        let task = state.task(planned.task).filter(|it| !losses.contains_key(&it.service));
        let Some(task) = task else { continue };
        let loss = match volumes::needed_by(state, task).first() {
            Some(name) => Some(format!(
                "{} stays with its {name}. To move it with its data: swarmctl volume move {} {} --from {}",
                slot_name(state, task),
                name.0,
                host(state, planned.to),
                host(state, planned.from)
            )),
            None => image_volumes::check(&*api.0.cluster, state, &[task])
                .await
                .err()
                .map(|it| it.message),
        };
        losses.extend(loss.map(|it| (task.service, it)));
    }
    losses
}

fn host(state: &state::State, id: NodeId) -> String {
    state.node(id).map(|n| n.description.hostname.clone()).unwrap_or_else(|| id.to_string())
}

fn shown(state: &state::State, found: &Rebalance, dry_run: bool) -> RebalanceReply {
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
    });
    RebalanceReply { dry_run, moves: moves.collect(), left: left.collect() }
}
