//! Computes the kernel changes that lead to the desired segments.

use std::collections::BTreeSet;
use std::net::IpAddr;

use model::wire::mesh::is_inside;

use super::{
    BRIDGE_PREFIX, KernelChange, LinkKind, Mac, ObservedNetwork, ObservedNetworks, Segment,
    Underlay, VXLAN_PREFIX, mac_of,
};

/// The ordered changes that turn `kernel` into `segments`.
///
/// A network that is not in `segments` is deleted once it is unused, that is, when no other link is
/// a port of its bridge.
#[must_use]
pub fn diff(
    segments: &[Segment],
    kernel: &ObservedNetworks,
    underlay: &Underlay,
) -> Vec<KernelChange> {
    let unused = obsolete(segments, kernel).filter(|(_, found)| found.other_ports == 0);
    let mut steps = delete_all(unused);
    let nothing = ObservedNetwork::default();
    for segment in segments {
        let id = &segment.bridge[BRIDGE_PREFIX.len()..];
        diff_segment(segment, kernel.get(id).unwrap_or(&nothing), underlay, &mut steps);
    }
    steps
}

/// The networks in `kernel` that are not in `segments`, by link id.
pub fn obsolete<'a>(
    segments: &[Segment],
    kernel: &'a ObservedNetworks,
) -> impl Iterator<Item = (&'a String, &'a ObservedNetwork)> {
    let wanted: BTreeSet<&str> =
        segments.iter().map(|s| &s.bridge[BRIDGE_PREFIX.len()..]).collect();
    kernel.iter().filter(move |(id, _)| !wanted.contains(id.as_str()))
}

/// The changes from one applied state to the next, without a look at the kernel. `None` unless only
/// addresses on other nodes differ.
#[must_use]
pub fn diff_remotes(old: &[Segment], new: &[Segment]) -> Option<Vec<KernelChange>> {
    if old.len() != new.len() {
        return None;
    }
    let mut steps = Vec::new();
    for (old, new) in old.iter().zip(new) {
        if old.without_remotes() != new.without_remotes() {
            return None;
        }
        let (bridge, vxlan) = (|| new.bridge.clone(), || new.vxlan.clone());
        for (&address, &node) in new.remote.iter().filter(|(a, to)| old.remote.get(a) != Some(to)) {
            steps.push(KernelChange::SetRemote { bridge: bridge(), vxlan: vxlan(), address, node });
        }
        for (&address, &node) in old.remote.iter().filter(|(a, _)| !new.remote.contains_key(a)) {
            let mac = mac_of(address);
            steps.extend([
                KernelChange::DeleteTunnel { vxlan: vxlan(), mac, node },
                KernelChange::DeleteForward { vxlan: vxlan(), mac },
                KernelChange::DeleteNeighbour { bridge: bridge(), address },
            ]);
        }
    }
    Some(steps)
}

/// The changes that delete all links of these networks.
#[must_use]
pub fn delete_all<'a>(
    networks: impl IntoIterator<Item = (&'a String, &'a ObservedNetwork)>,
) -> Vec<KernelChange> {
    let mut steps = Vec::new();
    for (id, found) in networks {
        let delete = |prefix| KernelChange::DeleteLink { name: format!("{prefix}{id}") };
        steps.extend(found.vxlan.is_some().then(|| delete(VXLAN_PREFIX)));
        steps.extend(found.bridge.is_some().then(|| delete(BRIDGE_PREFIX)));
    }
    steps
}

fn diff_segment(
    segment: &Segment,
    found: &ObservedNetwork,
    underlay: &Underlay,
    steps: &mut Vec<KernelChange>,
) {
    let Segment { vni, mtu, gateway, prefix, learning, .. } = *segment;
    let (bridge, vxlan) = (|| segment.bridge.clone(), || segment.vxlan.clone());
    let mac = mac_of(gateway);
    match &found.bridge {
        None => steps.push(KernelChange::AddBridge { bridge: bridge(), mac, mtu }),
        Some(link) if link.up && link.mac == mac && link.mtu == mtu => {}
        Some(_) => steps.push(KernelChange::SetBridge { bridge: bridge(), mac, mtu }),
    }
    let nothing = ObservedNetwork::default();
    let ObservedNetwork { addresses, routes, neighbours, .. } =
        if found.bridge.is_some() { found } else { &nothing };
    if !addresses.contains(&gateway) {
        steps.push(KernelChange::AddAddress { bridge: bridge(), address: gateway, prefix });
    }
    let wanted = segment.routes();
    for &route in wanted.difference(routes) {
        steps.push(KernelChange::AddRoute { bridge: bridge(), route, source: gateway });
    }
    for &route in routes.difference(&wanted) {
        steps.push(KernelChange::DeleteRoute { bridge: bridge(), route });
    }
    let (local, port) = (segment.mesh_source.unwrap_or(underlay.local), underlay.port);
    let kind = |local| LinkKind::Vxlan { vni, local: Some(local), port, learning };
    // A tunnel that differs is recreated, unless it only moves into the mesh or out of it.
    let mut kept = found.vxlan.as_ref().filter(|link| link.kind == kind(local));
    if let (Some(link), IpAddr::V4(new)) = (&found.vxlan, local)
        && let LinkKind::Vxlan { local: Some(old @ IpAddr::V4(_)), .. } = link.kind
        && link.kind == kind(old)
        && is_inside(old) != is_inside(local)
    {
        steps.push(KernelChange::SetSource { vxlan: vxlan(), local: new });
        kept = Some(link);
    }
    if kept.is_none() {
        if found.vxlan.is_some() {
            steps.push(KernelChange::DeleteLink { name: vxlan() });
        }
        steps.push(KernelChange::AddVxlan { vxlan: vxlan(), vni, local, port, mtu, learning });
    }
    let attached = kept.filter(|link| {
        link.master.is_some() && link.master == found.bridge.as_ref().map(|b| b.index)
    });
    if !attached.is_some_and(|link| link.up && link.mtu == mtu) {
        steps.push(KernelChange::Enslave { vxlan: vxlan(), bridge: bridge(), mtu, learning });
    }
    // A new tunnel has no entries; one that was detached from the bridge has lost the bridge's.
    let ObservedNetwork { tunnel, flood, .. } = if kept.is_some() { found } else { &nothing };
    let forward = if attached.is_some() { &found.forward } else { &nothing.forward };
    for (&address, &node) in &segment.remote {
        let mac = mac_of(address);
        let whole = tunnel.get(&mac) == Some(&node)
            && forward.contains(&mac)
            && neighbours.get(&address) == Some(&mac);
        if !whole {
            steps.push(KernelChange::SetRemote { bridge: bridge(), vxlan: vxlan(), address, node });
        }
    }
    let macs: BTreeSet<Mac> = segment.remote.keys().map(|address| mac_of(*address)).collect();
    for (mac, node) in tunnel.iter().filter(|(mac, _)| !macs.contains(*mac)) {
        steps.push(KernelChange::DeleteTunnel { vxlan: vxlan(), mac: *mac, node: *node });
    }
    for mac in forward.difference(&macs) {
        steps.push(KernelChange::DeleteForward { vxlan: vxlan(), mac: *mac });
    }
    for address in neighbours.keys().filter(|address| !segment.remote.contains_key(*address)) {
        steps.push(KernelChange::DeleteNeighbour { bridge: bridge(), address: *address });
    }
    for node in segment.flood.difference(flood) {
        steps.push(KernelChange::AddFlood { vxlan: vxlan(), node: *node });
    }
    for node in flood.difference(&segment.flood) {
        steps.push(KernelChange::DeleteFlood { vxlan: vxlan(), node: *node });
    }
}
