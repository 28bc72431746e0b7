//! Holds a start back while another task that stays uses the same exclusive data.
//!
//! The planner avoids such pairs, but an older leader does not, and only the orders have templates
//! expanded. Containers that already run together are left alone.

use std::collections::BTreeMap;

use model::exclusive::{WriteClaim, claims};
use model::wire::orders::{Orders, TaskOrder};
use model::{TaskId, TaskState};

use super::task::TaskProgress;

/// The claims of the tasks that have a container and are not due to stop.
#[derive(Debug, Default)]
pub(super) struct ExclusiveClaims(Vec<(TaskId, WriteClaim)>);

impl ExclusiveClaims {
    pub fn insert(&mut self, order: &TaskOrder) {
        self.0.extend(claims(&order.spec).map(|(_, claim)| (order.id, claim)));
    }

    /// Why the task cannot start, in words.
    pub fn conflict(
        &self,
        task: TaskId,
        tasks: &BTreeMap<TaskId, TaskProgress>,
        orders: &Orders,
    ) -> Option<String> {
        let is_retry = tasks[&task].kept.state >= TaskState::Starting;
        let is_ahead = |id: TaskId| {
            let other = &tasks[&id];
            let is_idle = other.step.is_none() && other.observed.is_created();
            // Two unanswered starts of an older agent must not wait for each other.
            id != task && other.may_have_started() && !(is_retry && is_idle && task < id)
        };
        let order = &orders.tasks[&task];
        claims(&order.spec).find_map(|(_, own)| {
            // Below feature level 4 no order marks a sidecar of release 0.1.0, so the planner decides.
            let is_paired = |id: &TaskId, other: &WriteClaim| {
                !orders.cluster.records_anonymous_volumes
                    && orders.tasks[id].service != order.service
                    && (own.is_sidecar_of(other) || other.is_sidecar_of(&own))
            };
            let (other, _) = self.0.iter().find(|(id, claim)| {
                own.conflicts_with(claim) && is_ahead(*id) && !is_paired(id, claim)
            })?;
            let name = &orders.tasks[other].name;
            Some(format!("waiting for exclusive {}: task {name} uses it", own.volume))
        })
    }
}
