//! What levels 1 to 3 do otherwise than level 4.

use std::cmp::Reverse;

use model::Timestamp;
use model::object::{DeployOutcome, Node, Service, Volume};
use model::spec::ServiceSpec;

use super::AtLevel;
use crate::command::{Command, Response};
use crate::specs::unscaled;
use crate::state::{State, Transaction};

omissions! {
    up to V3;
    /// Deploys, rotations and encryption report through no operation. So no rollout is watched past
    /// a change of scale, no removal ends a revision, and encryption that stops traffic goes on.
    omits_watched_changes;
    /// What has converged has served for good. Answers, later crashes and lost nodes do not count.
    judges_by_convergence;
    /// Health is not judged over time, and each problem gets its own notice.
    omits_incidents;
    /// Copies are told apart by name and host alone: none rivals another or is noted as given up.
    omits_generations;
    /// A returning host's empty volume passes for its data, even if that has a backup.
    trusts_emptied_volumes;
    /// Data is not followed to another mount, a nested directory or a resumed slot, and an update
    /// may leave it behind.
    lets_data_go;
    /// Anonymous volumes get no name, and the agents of these levels do not pass them on.
    drops_anonymous_volumes;
    /// A request joins a backup that has begun, two operations may enter a repository at once, and
    /// restores and withdrawn specs are not recorded.
    has_loose_backups;
    /// A rotation of the authority also waits for the nodes that have left.
    awaits_departed_nodes;
    /// A service cannot choose its virtual address, nor get that of a removed one.
    omits_static_addresses;
    /// A set-up container does not reach a service before that is healthy.
    hides_starting_tasks;
    /// The addresses of nodes are not stored.
    omits_addresses;
    /// The specs with which a takeover holds a service back can be targets of a rollback.
    rolls_back_into_takeovers;
    /// A secret, config or network without a stack's label belongs to whom its name suggests today.
    omits_owners;
}

/// Its agent opens no ingress port on a host's address.
pub(crate) fn ignores_port_addresses(node: &Node) -> bool {
    applies(&node.description)
}

/// Whether the cluster or the node's agent is too old to verify a backup.
pub(crate) fn cannot_verify(state: &State, node: &Node) -> bool {
    applies(state) || applies(&node.description)
}

/// A writer takes the copy with the newest top-level files.
pub(crate) fn rank_by_date(state: &State, copy: &Volume) -> Option<Timestamp> {
    copy.modified.filter(|_| applies(state))
}

/// Any change but scaling replaces what was deployed. `None` leaves it to today's rule.
pub(crate) fn replaces(at: &impl AtLevel, old: &Service, new: &ServiceSpec) -> Option<bool> {
    applies(at).then(|| unscaled(&old.spec, new) != *old.spec)
}

/// The operations that began last are kept, whenever they ended.
pub(crate) fn order_history(at: &impl AtLevel, ended: &mut [(Timestamp, u64)]) {
    if applies(at) {
        ended.sort_unstable_by_key(|(_, number)| Reverse(*number));
    }
}

impl Transaction<'_> {
    /// No failure is noted of a revision that has served.
    pub(super) fn apply_level_3(&self, command: &Command) -> Option<Response> {
        let Command::RecordOutcome { stack, number, .. } = command else { return None };
        let recorded = self.state.stack(stack)?.revision(*number)?.outcome;
        (applies(self) && recorded == Some(DeployOutcome::Served)).then_some(Response::Done)
    }
}
