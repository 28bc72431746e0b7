//! The virtual addresses whose callers wait instead of being refused, because tasks are being replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use model::routing::Upstream;
use model::wire::orders::{Orders, ServiceOrder};
use model::{Millis, ServiceId, Timestamp};

use super::local::NetnsClient;

/// A service is held during its update, and for its `hold` afterwards: without a health check, an
/// update can end before the new task listens.
#[derive(Debug, Default)]
pub struct VipHolds {
    services: BTreeMap<ServiceId, Arc<ServiceOrder>>,
    /// When each hold ends; `None` during an update.
    ends: BTreeMap<ServiceId, Option<Timestamp>>,
}

impl VipHolds {
    /// Call it for new orders, and at [`Self::next_end`].
    pub fn follow(&mut self, orders: &Orders, now: Timestamp) {
        let before = std::mem::replace(&mut self.services, orders.services.clone());
        for (id, new) in &orders.services {
            let old = before.get(id);
            if new.updating || old.is_some_and(|old| old.updating || is_vacated(orders, old, new)) {
                let hold = Upstream::of(&new.routing).hold;
                self.ends.insert(*id, (!new.updating || hold == Millis(0)).then_some(now + hold));
            }
        }
        self.ends
            .retain(|id, end| orders.services.contains_key(id) && end.is_none_or(|it| it > now));
    }

    #[must_use]
    pub fn next_end(&self) -> Option<Timestamp> {
        self.ends.values().flatten().min().copied()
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

/// Whether the last task was taken out while it still runs, as in a drain. After a crash nothing says
/// that another will serve soon.
fn is_vacated(orders: &Orders, old: &ServiceOrder, new: &ServiceOrder) -> bool {
    new.backends.is_empty()
        && old.backends.values().flat_map(|it| &it.addresses).any(|(network, address)| {
            orders.networks.get(network).is_some_and(|it| it.members.tasks.contains_key(address))
        })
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

    #[test]
    fn callers_wait_during_an_update_and_for_the_hold_after_it() {
        let (calm, updating) = (&orders(), &with_web(|web| web.updating = true));
        check(&[(calm, 0, false), (updating, 1, true), (updating, 90, true)]);
        check(&[(updating, 0, true), (calm, 90, true), (calm, 104, true), (calm, 105, false)]);
        check(&[(updating, 0, true), (&Orders::default(), 1, false)]);
    }

    #[test]
    fn nobody_waits_with_a_hold_of_zero() {
        let updating = with_web(|web| {
            web.updating = true;
            web.routing.insert("swarmctl.upstream.hold".into(), "0s".into());
        });
        check(&[(&updating, 0, false)]);
    }

    #[test]
    fn callers_wait_after_a_drain_and_not_after_a_crash() {
        let (calm, mut empty) = (&orders(), with_web(|web| web.backends.clear()));
        check(&[(calm, 0, false), (&empty, 1, true), (&empty, 15, true), (&empty, 16, false)]);
        empty.networks.get_mut(&NET_A).expect("demo_default").members = Arc::default();
        check(&[(calm, 0, false), (&empty, 1, false)]);
    }
}
