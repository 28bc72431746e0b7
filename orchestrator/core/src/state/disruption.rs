//! Counts the members of a disruption budget, and decides whether one of them may be stopped.
//!
//! The planner asks first. `apply` asks again, because a member may fail, or an earlier plan whose
//! fate was unknown may be written, before the plan is.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::disruption::DisruptionBudget;
use model::object::{Node, Service, Slot, Task};
use model::reason::Reason;
use model::spec::{Availability, ModeKind};
use model::{Desired, TaskId};

use super::State;
use super::node_filter::TaskRequirements;
use super::read::with_any_id;
use super::transaction::Transaction;
use crate::command::{CommandError, CommandResult, Response};
use crate::released::level2;

/// Identifies services that are counted together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BudgetGroup {
    stack: Option<String>,
    name: String,
}

impl BudgetGroup {
    pub(super) fn of(service: &Service) -> Option<BudgetGroup> {
        let name = DisruptionBudget::of(&service.spec.labels)?.group?;
        Some(BudgetGroup { stack: service.spec.stack().map(str::to_owned), name })
    }
}

impl State {
    /// The budget that is in force for the service.
    #[must_use]
    pub fn disruption_budget(&self, service: &Service) -> Option<DisruptionBudget> {
        DisruptionBudget::of(&service.spec.labels).filter(|_| !level2::ignores_safeguards(self))
    }

    /// The services whose slots the service's budget counts, itself included.
    #[must_use]
    pub fn budget_group<'a>(&'a self, service: &'a Service) -> Vec<&'a Service> {
        let Some(group) = BudgetGroup::of(service) else { return vec![service] };
        let keys = self.index.budget_groups.range(with_any_id(group));
        keys.filter_map(|key| self.service(key.1)).map(Arc::as_ref).collect()
    }

    /// The task is ready, meant to stay, and on a node that answers.
    #[must_use]
    pub fn is_available(&self, task: &Task) -> bool {
        task.desired <= Desired::Running && task.status.serves() && !self.is_unreachable(task)
    }

    /// Whether stopping the task after those in `stopped` takes its slot out of service.
    pub(crate) fn is_disruption(&self, task: &Task, stopped: &BTreeSet<TaskId>) -> bool {
        let mut others = self.tasks_in(task.service, task.slot).filter(|t| t.id != task.id);
        self.is_available(task) && !others.any(|t| self.is_available(t) && !stopped.contains(&t.id))
    }

    /// Why the task must not be stopped after those in `stopped`, if its budget forbids that.
    #[must_use]
    pub fn budget_objection(&self, task: &Task, stopped: &BTreeSet<TaskId>) -> Option<Reason> {
        let service = self.service(task.service)?;
        let budget =
            self.disruption_budget(service).filter(|_| self.is_disruption(task, stopped))?;
        // A member that fails its health check is not relied on. Nor is it free to stop: all of a
        // quorum fail together while they elect a leader.
        let remains = |other: &Task| {
            let is_failing = other.status.container.as_ref().is_some_and(|c| c.failing);
            other.id != task.id
                && self.is_available(other)
                && !is_failing
                && !stopped.contains(&other.id)
        };
        let (mut members, mut remaining) = (0, 0);
        for member in self.budget_group(service) {
            let slots: BTreeSet<Slot> =
                self.tasks_of(member.id).filter(|t| remains(t)).map(|t| t.slot).collect();
            let expected = self.expected_members(member);
            members += expected;
            // Further slots are about to be removed.
            remaining += expected.min(slots.len() as u64);
        }
        let required = budget.required(members);
        (remaining < required).then_some(Reason::DisruptionBudget { remaining, required })
    }

    /// A drained or lost node stays a member of a global service while it has a task on record.
    /// Otherwise each drain would shrink the quorum and so allow the next.
    fn expected_members(&self, service: &Service) -> u64 {
        if let ModeKind::Replicated { replicas } = service.spec.mode.kind() {
            return replicas;
        }
        let Some(template) = service.templates.get(&service.template) else { return 0 };
        let requirements = TaskRequirements::of(self, template);
        let may_return = |node: &Arc<Node>| {
            node.spec.availability == Availability::Drain || requirements.still_suits(node)
        };
        let members = self.tasks_of(service.id).filter(|task| {
            !task.status.state.is_terminal() || self.node_of(task).is_some_and(may_return)
        });
        members.map(|task| task.slot).collect::<BTreeSet<Slot>>().len() as u64
    }
}

impl Transaction<'_> {
    pub(super) fn check_disruption_budget(&self, id: TaskId) -> CommandResult {
        match self.state.task(id).and_then(|it| self.state.budget_objection(it, &BTreeSet::new())) {
            Some(_) => Err(CommandError::outdated(format!("the disruption budget of task {id}"))),
            None => Ok(Response::Done),
        }
    }
}
