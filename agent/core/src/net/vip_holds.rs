//! The virtual addresses whose callers wait instead of being refused, because tasks are being replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use model::routing::{UPSTREAM_PREFIX, Upstream};
use model::wire::orders::{Orders, ServiceOrder};
use model::{Millis, ServiceId, Timestamp};

use super::hold::MAX_EXTENDED;
use super::local::NetnsClient;

/// A hold counts from a planned change of tasks, not from the start or end of an update: that may be
/// blocked for days, or end before the new task listens.
#[derive(Debug, Default)]
pub struct VipHolds {
    services: BTreeMap<ServiceId, Arc<ServiceOrder>>,
    ends: BTreeMap<ServiceId, Timestamp>,
}

impl VipHolds {
    /// Call it for new orders, and at [`Self::next_end`].
    pub fn follow(&mut self, orders: &Orders, now: Timestamp) {
        let before = std::mem::replace(&mut self.services, orders.services.clone());
        for (id, new) in &orders.services {
            let old = before.get(id).filter(|old| !Arc::ptr_eq(old, new));
            if let Some(hold) = old.and_then(|old| hold_after(orders, old, new)) {
                self.ends.insert(*id, now + hold);
            }
        }
        self.ends.retain(|id, end| orders.services.contains_key(id) && *end > now);
    }

    #[must_use]
    pub fn next_end(&self) -> Option<Timestamp> {
        self.ends.values().min().copied()
    }

    /// Not those of the client's own service: a task that looks for peers would wait for itself.
    #[must_use]
    pub fn addresses(&self, client: &NetnsClient) -> BTreeSet<Ipv4Addr> {
        let others = self.ends.keys().filter(|id| client.service != Some(**id));
        let networks = others.filter_map(|id| self.services.get(id)).flat_map(|it| &it.networks);
        networks
            .filter(|(id, _)| client.networks.contains(id))
            .filter_map(|(_, on)| on.vip)
            .collect()
    }
}

/// The hold that a change begins. A crash begins none: nothing says that another task will serve soon.
fn hold_after(orders: &Orders, old: &ServiceOrder, new: &ServiceOrder) -> Option<Millis> {
    let is_updating = old.updating || new.updating;
    if old.backends.is_empty() || !(is_updating || new.backends.is_empty()) {
        return None;
    }
    let removed = old.backends.iter().filter(|(task, _)| !new.backends.contains_key(*task));
    let is_draining = removed.flat_map(|(_, it)| &it.addresses).any(|(network, address)| {
        orders.networks.get(network).is_some_and(|it| it.members.tasks.contains_key(address))
    });
    let has_new_task = new.backends.keys().any(|task| !old.backends.contains_key(task));
    let is_extended = is_updating && !new.routing.contains_key(&format!("{UPSTREAM_PREFIX}hold"));
    let hold = if is_extended { MAX_EXTENDED } else { Upstream::of(&new.routing).hold };
    (is_draining || has_new_task).then_some(hold)
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;
    use crate::net::names::tests::{NET_A, netns_client, orders};

    const WEB: ServiceId = ServiceId(Id(1));

    fn with_web(change: impl FnOnce(&mut ServiceOrder)) -> Orders {
        let mut orders = orders();
        change(Arc::make_mut(orders.services.get_mut(&WEB).expect("demo_web")));
        orders
    }

    /// Each step has orders, a second, and whether callers wait then.
    fn check(steps: &[(&Orders, u64, bool)]) {
        let mut holds = VipHolds::default();
        for &(orders, second, is_held) in steps {
            let (now, caller) = (Timestamp(second * 1_000), netns_client(&[NET_A]));
            holds.follow(orders, now);
            let expected = BTreeSet::from_iter(is_held.then_some(Ipv4Addr::new(10, 1, 0, 5)));
            assert_eq!(holds.addresses(&caller), expected, "at {second} s");
            assert!(holds.addresses(&NetnsClient { service: Some(WEB), ..caller }).is_empty());
            assert!(holds.next_end().is_none_or(|end| end > now));
        }
    }

    fn updating(tasks: usize) -> Orders {
        with_web(|web| {
            web.updating = true;
            web.backends = web.backends.take(tasks);
        })
    }

    #[test]
    fn callers_wait_for_a_minute_after_an_update_stops_or_adds_a_task() {
        let (calm, none, one, two) = (&orders(), &updating(0), &updating(1), &updating(2));
        check(&[(calm, 0, false), (none, 1, true), (none, 60, true), (none, 61, false)]);
        check(&[(one, 0, false), (two, 1, true), (calm, 60, true), (calm, 61, false)]);
        check(&[(two, 0, false), (one, 1, true), (&Orders::default(), 2, false)]);
    }

    #[test]
    fn nobody_waits_for_a_blocked_update_even_if_its_tasks_crash() {
        let (blocked, mut crashed) = (&updating(2), updating(0));
        crashed.networks.get_mut(&NET_A).expect("demo_default").members = Arc::default();
        check(&[
            (&orders(), 0, false),
            (blocked, 1, false),
            (&crashed, 2, false),
            (blocked, 3, false),
        ]);
    }

    #[test]
    fn nobody_waits_with_a_hold_of_zero() {
        let stopped = with_web(|web| {
            web.updating = true;
            web.backends.clear();
            web.routing.insert("swarmctl.upstream.hold".into(), "0s".into());
        });
        check(&[(&orders(), 0, false), (&stopped, 1, false)]);
    }

    #[test]
    fn callers_wait_after_a_drain_and_not_after_a_crash() {
        let (calm, mut empty) = (&orders(), with_web(|web| web.backends.clear()));
        check(&[(calm, 0, false), (&empty, 1, true), (&empty, 15, true), (&empty, 16, false)]);
        empty.networks.get_mut(&NET_A).expect("demo_default").members = Arc::default();
        check(&[(calm, 0, false), (&empty, 1, false)]);
    }
}
