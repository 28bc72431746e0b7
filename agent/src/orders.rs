//! This host's orders: received from the session, persisted, and passed to the worker and the data plane.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_core::acceptance::{self, Acceptance};
use model::wire::orders::{Fence, Orders, OrdersDelta};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::local_store::LocalStore;
use crate::traces::Causes;

/// How long after a change the file is written again that older agents read.
const COMPACT_DELAY: Duration = Duration::from_secs(5);

/// Where orders come in and go out.
pub struct OrderStore {
    latest: watch::Sender<Option<Arc<Orders>>>,
    durable: watch::Sender<Option<Arc<Orders>>>,
    /// The orders loaded at startup; all later ones come from a manager or from this agent.
    kept: Option<Arc<Orders>>,
    local_store: LocalStore,
    /// The node is leaving: orders from managers are ignored.
    closed: AtomicBool,
    /// The trace contexts of task orders, if tracing is enabled.
    pub(crate) causes: Causes,
}

impl OrderStore {
    /// Starts with the orders in the local store.
    #[must_use]
    pub fn open(local_store: LocalStore) -> Arc<OrderStore> {
        let kept = local_store.orders().map(Arc::new);
        Arc::new(OrderStore {
            latest: watch::Sender::new(kept.clone()),
            durable: watch::Sender::new(kept.clone()),
            kept,
            local_store,
            closed: AtomicBool::new(false),
            causes: Causes::default(),
        })
    }

    /// The newest.
    #[must_use]
    pub fn latest(&self) -> watch::Receiver<Option<Arc<Orders>>> {
        self.latest.subscribe()
    }

    /// The newest that would survive a crash.
    #[must_use]
    pub fn durable(&self) -> watch::Receiver<Option<Arc<Orders>>> {
        self.durable.subscribe()
    }

    /// Whether these are still the orders from disk.
    pub(crate) fn are_kept(&self, orders: &Arc<Orders>) -> bool {
        self.kept.as_ref().is_some_and(|kept| Arc::ptr_eq(kept, orders))
    }

    /// Accepts full orders. Returns false if they are stale.
    pub fn accept_snapshot(&self, orders: Orders) -> bool {
        let have = self.latest.borrow().as_ref().map(|it| it.fence);
        self.enter(acceptance::snapshot(have, orders.fence), orders.fence, || Some(orders))
    }

    /// Takes a delta in. False when it does not follow: the full orders are needed.
    pub fn delta(&self, delta: OrdersDelta) -> bool {
        // First, because consumers of the orders read it.
        self.causes.take(&delta);
        let have = self.latest.borrow().clone();
        self.enter(acceptance::delta(have.as_ref().map(|it| it.fence), &delta), delta.to, || {
            let mut orders = Arc::unwrap_or_clone(have?);
            orders.take(delta).is_ok().then_some(orders)
        })
    }

    /// Issues local orders to stop everything, without involving a manager.
    pub fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        let mut orders = self.latest.borrow().as_deref().cloned().unwrap_or_default();
        orders.tasks.clear();
        orders.networks.clear();
        orders.services.clear();
        orders.secrets.clear();
        orders.configs.clear();
        let orders = Some(Arc::new(orders));
        self.latest.send_replace(orders.clone());
        self.durable.send_replace(orders);
    }

    fn enter(&self, check: Acceptance, came: Fence, new: impl FnOnce() -> Option<Orders>) -> bool {
        if self.closed.load(Ordering::SeqCst) {
            return true;
        }
        if check == Acceptance::Old {
            let have = self.latest.borrow().as_ref().map(|it| it.fence).unwrap_or_default();
            tracing::warn!(?have, ?came, "refused stale orders");
            return false;
        }
        let Some(orders) = new() else { return false };
        self.latest.send_replace(Some(Arc::new(orders)));
        true
    }

    /// Persists the latest orders until `stop`. Changes that arrive during a write are coalesced
    /// into the next.
    pub async fn save(self: Arc<Self>, stop: CancellationToken) {
        let mut latest = self.latest.subscribe();
        let mut compact_at: Option<Instant> = None;
        while !stop.is_cancelled() {
            // Orders may have come before this began.
            let newest = latest.borrow_and_update().clone();
            let written = self.durable.borrow().clone();
            let is_new =
                |newest: &Arc<Orders>| written.as_ref().is_none_or(|w| !Arc::ptr_eq(newest, w));
            let Some(orders) = newest.filter(is_new) else {
                tokio::select! {
                    () = stop.cancelled() => break,
                    changed = latest.changed() => if changed.is_err() { break },
                    () = sleep_until(compact_at.unwrap_or_else(Instant::now)), if compact_at.is_some() => {
                        compact_at = None;
                        self.on_disk(LocalStore::compact_orders).await;
                    }
                }
                continue;
            };
            let writing = orders.clone();
            self.on_disk(move |local_store| local_store.save_orders(&writing)).await;
            compact_at.get_or_insert_with(|| Instant::now() + COMPACT_DELAY);
            if !stop.is_cancelled() {
                self.durable.send_replace(Some(orders));
            }
        }
        self.on_disk(LocalStore::compact_orders).await;
    }

    async fn on_disk(&self, work: impl FnOnce(&LocalStore) -> io::Result<()> + Send + 'static) {
        let local_store = self.local_store.clone();
        let done = tokio::task::spawn_blocking(move || work(&local_store)).await;
        // Executing orders matters more than persisting them.
        if let Err(error) = done.map_err(io::Error::other).flatten() {
            tracing::error!(%error, "cannot write the orders to disk");
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::net::Ipv4Addr;

    use model::object::{Revision, Subnet};
    use model::spec::Labels;
    use model::wire::orders::{FileOrder, NetworkOrder, PeerOrder};
    use model::{Id, NetworkId, NodeId, SecretId};
    use proptest::prelude::*;

    use super::*;

    /// Orders as they change, one thing at a time.
    pub(crate) fn history() -> impl Strategy<Value = Vec<Arc<Orders>>> {
        let change = (0u8..4, 1u8..4, any::<bool>());
        prop::collection::vec(change, 1..12).prop_map(|changes| {
            let mut orders = Orders::default();
            let steps = changes.into_iter().zip(2u64..);
            let changed = steps.map(|((what, which, there), step)| {
                // Full orders may come again at the same position.
                orders.fence = Fence { term: 1, revision: Revision(step / 2) };
                change_one(&mut orders, what, which, there.then(|| step.to_string()));
                Arc::new(orders.clone())
            });
            changed.collect()
        })
    }

    /// The `what` of [`change_one`] that changes a network.
    pub(crate) const NETWORK: u8 = 2;

    pub(crate) fn change_one(orders: &mut Orders, what: u8, which: u8, text: Option<String>) {
        fn set<K: Ord, V>(map: &mut std::collections::BTreeMap<K, V>, key: K, value: Option<V>) {
            match value {
                Some(value) => drop(map.insert(key, value)),
                None => drop(map.remove(&key)),
            }
        }
        let id = Id(u128::from(which));
        match what {
            0 => {
                let peer = |hostname| PeerOrder { hostname, address: String::new(), alive: true };
                set(&mut orders.peers, NodeId(id), text.map(peer));
            }
            1 => {
                let secret = |data| FileOrder {
                    name: "key".into(),
                    data,
                    templating: None,
                    ingress: None,
                    issuer: None,
                };
                set(&mut orders.secrets, SecretId(id), text.map(secret));
            }
            NETWORK => {
                let network = |name| NetworkOrder {
                    id: NetworkId(id),
                    name,
                    vni: 1,
                    subnet: Subnet { address: Ipv4Addr::UNSPECIFIED, prefix: 24 },
                    gateway: Ipv4Addr::UNSPECIFIED,
                    internal: false,
                    attachable: false,
                    encrypted: false,
                    options: Labels::new(),
                    labels: Labels::new(),
                    members: Arc::default(),
                };
                set(&mut orders.networks, NetworkId(id), text.map(network));
            }
            _ => {
                for network in orders.networks.values_mut() {
                    let tasks = &mut Arc::make_mut(&mut network.members).tasks;
                    let address = Ipv4Addr::new(10, 0, 0, which);
                    match text {
                        Some(_) => tasks.insert(address, NodeId(id)),
                        None => tasks.remove(&address),
                    };
                }
            }
        }
    }

    #[test]
    fn older_orders_are_refused_and_a_gap_is_noticed() {
        let home = tempfile::tempdir().expect("a directory");
        let at = |term, revision| Orders {
            fence: Fence { term, revision: Revision(revision) },
            ..Orders::default()
        };
        let store = OrderStore::open(LocalStore::below(home.path()));
        let follows = at(3, 10).delta_to(&at(3, 11));
        assert!(!store.delta(follows.clone()));
        assert!(store.accept_snapshot(at(0, 0)));
        assert!(store.accept_snapshot(at(3, 8)));
        assert!(!store.delta(follows.clone()));
        assert!(store.accept_snapshot(at(3, 10)));
        assert!(!store.accept_snapshot(at(3, 9)));
        assert!(!store.accept_snapshot(at(2, 99)));
        assert!(store.accept_snapshot(at(3, 10)));
        assert!(store.delta(follows));
        assert!(store.accept_snapshot(at(4, 1)));
    }

    #[tokio::test]
    async fn orders_are_durable_once_they_are_on_disk_and_older_ones_are_refused() {
        let home = tempfile::tempdir().expect("a directory");
        let local_store = LocalStore::below(home.path());
        let order_store = OrderStore::open(local_store.clone());
        let stop = CancellationToken::new();
        let saving = tokio::spawn(order_store.clone().save(stop.clone()));
        let at = |revision| Orders {
            fence: Fence { term: 1, revision: Revision(revision) },
            ..Orders::default()
        };
        let mut durable = order_store.durable();
        assert!(order_store.accept_snapshot(at(5)));
        durable
            .wait_for(|o| o.as_ref().is_some_and(|o| o.fence == at(5).fence))
            .await
            .expect("saved");
        assert_eq!(local_store.orders(), Some(at(5)));
        assert!(!order_store.accept_snapshot(at(4)));
        assert!(order_store.delta(at(5).delta_to(&at(6))));
        assert!(!order_store.delta(at(5).delta_to(&at(7))));
        assert_eq!(order_store.latest().borrow().as_deref(), Some(&at(6)));
        stop.cancel();
        saving.await.expect("ends");
        let whole = std::fs::read(home.path().join("ledger/orders.json")).expect("bytes");
        let whole: Orders = serde_json::from_slice(&whole).expect("orders");
        assert_eq!(Some(whole.fence), durable.borrow().as_ref().map(|orders| orders.fence));
    }
}
