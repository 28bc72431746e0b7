//! Makes the node's reservations follow its engine, through whichever socket that was changed.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use agent_core::attachments::{Endpoint, plan};
use agent_core::net::local::{parse_mac, reservations};
use http::{Method, Request};
use http_body_util::BodyExt as _;
use model::NetworkId;
use model::object::Reservation;
use model::wire::attachments::{AttachmentReport, REPORT, ReserveRequest, Reserved};
use model::wire::orders::{NetworkOrder, Orders};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transport::client::{encoded, full};

use super::inventory::{Found, Inventory, text};
use super::{AttachError, Attachments, BACKOFF, SETTLE_TIMEOUT, TIMEOUT, placeholders};
use crate::engine::EngineResult;

/// The engine has no event for some changes of stopped containers.
const RESYNC_INTERVAL: Duration = Duration::from_secs(30);
/// Events come in bursts, and some before the engine's list shows their change.
const DEBOUNCE: Duration = Duration::from_millis(200);
const EVENTS: &str = r#"{"type":["container","network"],"event":["start","die","destroy","rename","connect","disconnect"]}"#;
/// Keeps a request of the largest reports below the leader's limit.
const MAX_REPORTS: usize = 32;

/// What one pass leaves for the next.
#[derive(Default)]
struct Memory {
    inventory: Inventory,
    /// Containers for which the leader has refused an address since the last resync.
    refused: BTreeSet<(String, NetworkId)>,
}

impl Attachments {
    /// Runs until it is dropped.
    pub async fn run(self: Arc<Self>) {
        let _ = self.orders.clone().wait_for(Option::is_some).await;
        let (sender, events) = watch::channel(());
        let watching = async {
            let (mut orders, mut backoff) = (self.orders.clone(), BACKOFF);
            loop {
                let _ = orders.wait_for(|it| it.as_deref().is_some_and(has_attachable)).await;
                let _ = self.watch_engine(&sender).await;
                backoff.pause().await;
            }
        };
        tokio::join!(self.reconcile(events), watching);
    }

    /// Disconnects every standalone container, for a node that leaves, after [`Self::run`] has
    /// ended. They keep running.
    pub async fn detach_all(&self) -> Result<(), AttachError> {
        let orders = self.orders();
        let mut inventory = Inventory::default().next(&self.engine, &orders, &[]).await?;
        let mut all = std::mem::take(&mut inventory.found);
        all.retain(|it| orders.networks.contains_key(&it.endpoint.network));
        let mut outcome = placeholders::reconcile(&self.engine, &orders, &inventory).await;
        for found in &all {
            outcome = outcome.and(self.disconnect(found).await);
        }
        outcome?;
        self.gate_file.write(Arc::default).map_err(AttachError::unavailable)?;
        let release = |(network, address, it): (&NetworkOrder, Ipv4Addr, &Reservation)| {
            let reserved = Reserved { network: network.id, address, revision: it.revision };
            AttachmentReport { reserved, container: None }
        };
        let reports: Vec<_> = reservations(&orders).map(release).collect();
        if !reports.is_empty() {
            // Otherwise the removal of the node releases them.
            let _ = timeout(SETTLE_TIMEOUT, self.ask::<()>(REPORT, &reports)).await;
        }
        Ok(())
    }

    async fn reconcile(&self, mut events: watch::Receiver<()>) {
        let (mut requested, mut memory, mut backoff) =
            (self.requested.subscribe(), Memory::default(), BACKOFF);
        let mut is_clean = false;
        loop {
            let (count, orders) = (*requested.borrow_and_update(), self.orders());
            let mut pause = RESYNC_INTERVAL;
            // Most nodes have no attachable network, and their engines are left alone.
            if !is_clean || has_attachable(&orders) {
                let outcome = self.pass(&orders, &mut memory).await;
                is_clean = outcome.is_ok()
                    && !has_attachable(&orders)
                    && memory.inventory.found.is_empty();
                match outcome {
                    Ok(()) => backoff.reset(),
                    Err(error) => {
                        tracing::debug!(%error, "cannot reconcile standalone containers yet");
                        pause = backoff.next_delay();
                    }
                }
            }
            self.completed.send_replace(count);
            tokio::select! {
                _ = requested.changed() => {}
                () = self.reservations_changed(&orders) => {}
                _ = events.changed() => sleep(DEBOUNCE).await,
                () = sleep(pause) => memory.refused.clear(),
            }
        }
    }

    async fn watch_engine(&self, events: &watch::Sender<()>) -> Option<()> {
        let request = Request::get(format!("/events?filters={}", encoded(EVENTS)));
        let request = request.header("host", "engine").body(full("")).ok()?;
        let mut body = self.engine.send(request).await.ok()?.into_body();
        loop {
            events.send_replace(());
            body.frame().await?.ok()?;
        }
    }

    async fn reservations_changed(&self, old: &Orders) {
        let differs = |new: &Orders| own(new).ne(own(old));
        if self.orders.clone().wait_for(|it| it.as_deref().is_some_and(differs)).await.is_err() {
            std::future::pending().await
        }
    }

    async fn pass(&self, orders: &Orders, memory: &mut Memory) -> Result<(), AttachError> {
        let (in_flight, starting) = self.in_flight();
        memory.inventory = memory.inventory.next(&self.engine, orders, &starting).await?;
        let Memory { inventory, refused } = memory;
        let endpoints: Vec<Endpoint> =
            inventory.found.iter().map(|it| it.endpoint.clone()).collect();
        let plan = plan(orders, &in_flight, &endpoints);
        let mut outcome = placeholders::reconcile(&self.engine, orders, inventory)
            .await
            .map_err(AttachError::from);
        for reports in plan.reports.chunks(MAX_REPORTS) {
            self.ask::<()>(REPORT, &reports).await?;
            let _ = timeout(SETTLE_TIMEOUT, self.reservations_changed(orders)).await;
        }
        for found in &inventory.found {
            let endpoint = &found.endpoint;
            let key = (endpoint.container.id.clone(), endpoint.network);
            let is_due = plan.adopt.contains(&endpoint) || plan.reconnect.contains(&endpoint);
            if !is_due || refused.contains(&key) {
                continue;
            }
            let Err(error) = self.repair(found).await else { continue };
            let (container, network) = (&endpoint.container.name, &found.key);
            tracing::warn!(container, network, %error, "cannot attach a container");
            if error.status < 500 {
                refused.insert(key);
            } else {
                outcome = Err(error);
            }
        }
        outcome.and(self.write_gate_file().await)
    }

    /// Reserves the address that a container has, or gives it another if that one is taken.
    async fn repair(&self, found: &Found) -> Result<(), AttachError> {
        let Found { endpoint, settings, .. } = found;
        let mut request = ReserveRequest {
            network: endpoint.network.to_string(),
            address: Some(endpoint.address),
            mac: parse_mac(text(&settings["MacAddress"])),
        };
        let attachment = match self.attach(&request).await {
            Ok(_) if !endpoint.is_dangling => return Ok(()),
            Err(error) if error.status == 409 => {
                let (container, address) = (&endpoint.container.name, endpoint.address);
                tracing::warn!(container, %address, "a container's address is in use; it gets another");
                request.address = None;
                self.attach(&request).await?
            }
            attachment => attachment?,
        };
        self.disconnect(found).await?;
        let kept = ["Aliases", "Links", "DriverOpts", "GwPriority"];
        let kept = kept.into_iter().map(|key| (key, settings[key].clone())).collect();
        let body = json!({"Container": endpoint.container.id, "EndpointConfig": attachment.settings(&kept)});
        let path = format!("/networks/{}/connect", attachment.id);
        self.engine.call(Method::POST, &path, Some(&body), TIMEOUT).await?;
        Ok(())
    }

    async fn disconnect(&self, found: &Found) -> EngineResult<()> {
        let path = format!("/networks/{}/disconnect", encoded(&found.key));
        let body = json!({"Container": found.endpoint.container.id, "Force": true});
        self.engine.call(Method::POST, &path, Some(&body), TIMEOUT).await.map(drop)
    }
}

fn has_attachable(orders: &Orders) -> bool {
    orders.networks.values().any(|network| network.attachable)
}

fn own(orders: &Orders) -> impl Iterator<Item = (Ipv4Addr, &Reservation)> {
    reservations(orders).map(|(_, address, reservation)| (address, reservation))
}
