//! The addresses by which a manager relays WireGuard packets between nodes, without any state.
//!
//! Each manager owns a block of the mesh's addresses, with an alias for every node. What node A
//! sends to the alias of B goes on to B, from the alias of A. It stays encrypted for B.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use model::NodeId;
use model::object::Subnet;
use model::wire::mesh::SUBNET;
use model::wire::orders::Orders;

/// The first block, which holds the nodes' own addresses.
pub const NODES: Subnet = Subnet { address: SUBNET.address, prefix: 16 };

/// The block of each relay. It follows from the relay's address, so that it stays when others come.
pub(super) fn blocks(orders: &Orders) -> BTreeMap<NodeId, Subnet> {
    let mut blocks = BTreeMap::new();
    for (id, member) in orders.mesh.iter().filter(|(_, member)| member.is_relay) {
        let [first, .., last] = member.address.octets();
        let free = (0..=u8::MAX)
            .map(|step| block_of(Ipv4Addr::new(first, last.wrapping_add(step), 0, 0)))
            .find(|block| *block != NODES && !blocks.values().any(|taken| taken == block));
        blocks.extend(free.map(|block| (*id, block)));
    }
    blocks
}

/// The address that stands for `node` in a block.
pub(super) fn alias(block: Subnet, node: Ipv4Addr) -> Ipv4Addr {
    let ([a, b, ..], [.., c, d]) = (block.address.octets(), node.octets());
    Ipv4Addr::new(a, b, c, d)
}

/// The source and the destination with which a packet goes on; `None` unless a node has sent it to
/// an alias.
#[must_use]
pub fn forward(from: Ipv4Addr, to: Ipv4Addr) -> Option<(Ipv4Addr, Ipv4Addr)> {
    (NODES.contains(from) && SUBNET.contains(to) && !NODES.contains(to))
        .then(|| (alias(block_of(to), from), alias(NODES, to)))
}

fn block_of(address: Ipv4Addr) -> Subnet {
    let [a, b, ..] = address.octets();
    Subnet { address: Ipv4Addr::new(a, b, 0, 0), ..NODES }
}
