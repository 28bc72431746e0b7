//! The addresses of standalone containers on attachable networks.
//!
//! A reservation has no expiry: its container may run, or start at boot, while its node is out of
//! reach. It ends when that node releases it or is removed.

#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;
use std::sync::Arc;

use model::object::{Network, Reservation};
use model::wire::attachments::{AttachmentReport, Reserved};
use model::{NetworkId, NodeId};

use super::State;
use super::read::with_any_id;
use super::transaction::Transaction;
use crate::command::{CommandError, CommandResult, ObjectKind, Response};
use crate::english::few;
use crate::refusal::found;

impl State {
    /// The networks on which the node has standalone containers.
    pub fn attached_networks(&self, node: NodeId) -> impl Iterator<Item = NetworkId> {
        self.index.attached.range(with_any_id(node)).map(|(_, network)| *network)
    }

    /// Names a network's standalone containers, if it has any.
    pub(crate) fn attached_containers(&self, network: &Network) -> Option<String> {
        let describe = |it: &Reservation| {
            let host = self.node(it.node).map_or("", |node| &node.description.hostname);
            match &it.container {
                Some(container) => format!("container {} on {host}", container.name),
                None => format!("a new container on {host}"),
            }
        };
        let all: Vec<String> = network.containers.values().map(describe).collect();
        (!all.is_empty()).then(|| few(&all))
    }
}

impl Transaction<'_> {
    pub(super) fn reserve_address(
        &mut self,
        node: NodeId,
        id: NetworkId,
        requested: Option<Ipv4Addr>,
        mac: Option<[u8; 6]>,
    ) -> CommandResult {
        found(ObjectKind::Node, node, self.state.node(node))?;
        let missing = || CommandError::not_found(ObjectKind::Network, id);
        let network = self.state.network(id).filter(|it| it.removed.is_none());
        let network = network.ok_or_else(missing)?.clone();
        if !network.spec.attachable {
            let message = format!("network {} not manually attachable", network.spec.name);
            return Err(CommandError::precondition(message));
        }
        let full = || CommandError::Precondition {
            message: format!(
                "no address of {} is free; stopped containers keep theirs until they are removed",
                network.subnet
            ),
        };
        self.or_undo(|step| {
            let address = match requested {
                Some(address) => step.take_requested(&network, node, address)?,
                None => step.take_address(id, Some(node)).ok_or_else(full)?,
            };
            step.ensure_gateway(id, node).ok_or_else(full)?;
            let mut network = Network::clone(step.state.network(id).ok_or_else(missing)?);
            let container = network.containers.remove(&address).and_then(|old| old.container);
            let revision = step.revision;
            network.containers.insert(address, Reservation { node, revision, mac, container });
            step.put_network(network);
            Ok(Response::Reserved(Reserved { network: id, address, revision }))
        })
    }

    fn take_requested(
        &mut self,
        network: &Network,
        node: NodeId,
        address: Ipv4Addr,
    ) -> Result<Ipv4Addr, CommandError> {
        let subnet = network.subnet;
        if !subnet.has_host(address) {
            let problems = vec![format!("{address} is not a host address of its subnet {subnet}")];
            return Err(CommandError::Invalid { problems });
        }
        let is_own = network.containers.get(&address).is_some_and(|it| it.node == node);
        let pool = self.state.pools.get_mut(&network.id);
        if is_own || pool.is_some_and(|pool| Arc::make_mut(pool).take_exact(address)) {
            return Ok(address);
        }
        let message = format!("address {address} is already in use; choose another, or omit it");
        Err(CommandError::Exists { message })
    }

    /// Ignores reports about another node's reservation, or about an earlier one.
    pub(super) fn report_attachments(
        &mut self,
        node: NodeId,
        reports: &[AttachmentReport],
    ) -> Response {
        for AttachmentReport { reserved, container } in reports {
            let Some(network) = self.state.network(reserved.network) else { continue };
            let mut network = Network::clone(network);
            let known = network.containers.get_mut(&reserved.address);
            let Some(known) =
                known.filter(|it| it.node == node && it.revision == reserved.revision)
            else {
                continue;
            };
            match container {
                Some(container) => known.container = Some(container.clone()),
                None => self.release_reservation(&mut network, reserved.address),
            }
            self.put_network(network);
        }
        Response::Done
    }

    /// The node is gone permanently.
    pub(super) fn drop_reservations(&mut self, node: NodeId) {
        let networks = self.state.attached_networks(node).filter_map(|id| self.state.network(id));
        for old in networks.cloned().collect::<Vec<_>>() {
            let mut network = Network::clone(&old);
            for (address, _) in old.containers.iter().filter(|(_, it)| it.node == node) {
                self.release_reservation(&mut network, *address);
            }
            self.put_network(network);
        }
    }

    fn release_reservation(&mut self, network: &mut Network, address: Ipv4Addr) {
        network.containers.remove(&address);
        if let Some(pool) = self.state.pools.get_mut(&network.id) {
            Arc::make_mut(pool).give_back_exact(address, self.now);
        }
    }
}
