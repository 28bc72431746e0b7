//! Decides how a node's reserved addresses follow the standalone containers in its engine.
//!
//! The engine's containers are the only local record, so a crash leaves nothing to recover. The
//! caller reads the orders, then [`InFlight`], then the engine. In that order, a reservation in
//! the orders belongs to a request that is still in flight, or whose container is listed.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use model::NetworkId;
use model::object::AttachedContainer;
use model::wire::attachments::{AttachmentReport, Reserved};
use model::wire::orders::Orders;

use crate::net::local::reservations;

/// A container's place on a network of the cluster, as the engine has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub network: NetworkId,
    pub address: Ipv4Addr,
    pub container: AttachedContainer,
    pub is_running: bool,
    /// It has a task's labels, so an address without a reservation is the task's.
    pub is_task: bool,
    /// The engine's network was removed while the container was stopped.
    pub is_dangling: bool,
}

/// Requests whose containers the engine may not list yet.
#[derive(Clone, Debug, Default)]
pub struct InFlight {
    /// One of them does not know its address yet.
    pub is_reserving: bool,
    pub addresses: BTreeSet<(NetworkId, Ipv4Addr)>,
    /// The engine may still be working on a request that nobody waits for.
    pub has_abandoned: bool,
}

/// What to do.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan<'a> {
    pub reports: Vec<AttachmentReport>,
    /// Their addresses need a reservation.
    pub adopt: Vec<&'a Endpoint>,
    /// They cannot start until they are connected again.
    pub reconnect: Vec<&'a Endpoint>,
}

/// Compares the reservations in `orders` with all endpoints of the engine.
#[must_use]
pub fn plan<'a>(orders: &Orders, in_flight: &InFlight, endpoints: &'a [Endpoint]) -> Plan<'a> {
    let mut plan = Plan::default();
    let mut held = in_flight.addresses.clone();
    for (network, address, reservation) in reservations(orders) {
        let place = (network.id, address);
        held.insert(place);
        let users = endpoints.iter().filter(|it| (it.network, it.address) == place);
        plan.reconnect.extend(users.clone().filter(|it| it.is_dangling));
        let user = users
            .max_by_key(|it| (it.is_running, !it.container.dns_names.is_empty(), &it.container.id));
        let container = user.map(|it| it.container.clone());
        let is_awaited = in_flight.is_reserving
            || in_flight.addresses.contains(&place)
            || (in_flight.has_abandoned && reservation.container.is_none());
        let is_due = if user.is_some() { container != reservation.container } else { !is_awaited };
        if is_due {
            let reserved =
                Reserved { network: network.id, address, revision: reservation.revision };
            plan.reports.push(AttachmentReport { reserved, container });
        }
    }
    plan.adopt.extend(
        endpoints.iter().filter(|it| !it.is_task && !held.contains(&(it.network, it.address))),
    );
    plan
}
