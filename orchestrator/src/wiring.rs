//! Puts the parts of a manager together: sessions, leader loop and API over the log.

use std::sync::Arc;

use model::Millis;
use model::spec::{DEFAULT_HEARTBEAT, HEARTBEAT_LIMIT};
use tokio::sync::watch;

use crate::api::{Api, Forwarding, guarded};
use crate::built_images::ImageExchange;
use crate::cluster::LiveCluster;
use crate::consistency::Consistency;
use crate::controllers::ControllerDriver;
use crate::disk;
use crate::forward;
use crate::leader::{Clock, LeaderLoop};
use crate::manager::{Manager, Routes};
use crate::metrics;
use crate::sessions::{self, ConfirmLeadership, LeaderInfo, SessionTiming, Sessions};
use crate::term::drive;

/// Starts the background tasks and returns the routes to serve.
///
/// # Errors
/// The leader loop's thread cannot be started.
pub fn start(manager: &Manager) -> std::io::Result<Routes> {
    let log = manager.log.clone();
    let clock = Arc::new(Clock::default());
    let (leadership, leader_info) = watch::channel(LeaderInfo::default());
    let silence = Millis(DEFAULT_HEARTBEAT.0 * HEARTBEAT_LIMIT);
    let (settings, known) = watch::channel(SessionTiming { heartbeat: DEFAULT_HEARTBEAT, silence });
    let asked = log.clone();
    let confirm_leadership: ConfirmLeadership = Box::new(move |term| {
        let log = asked.clone();
        Box::pin(async move { log.confirm_leadership(term).await })
    });
    let (sessions, events) = Sessions::new(leader_info, confirm_leadership, known);
    let consistency = Consistency::new(log.clone(), manager.pool.clone(), manager.archive());
    let cluster = LiveCluster {
        consistency: consistency.clone(),
        log: log.clone(),
        sessions: sessions.clone(),
        clock: clock.clone(),
        pool: manager.pool.clone(),
    };
    let driver =
        ControllerDriver { cluster: Arc::new(cluster), controllers: watch::Sender::default() };
    let api = Api::new(driver.cluster.clone(), manager.history(), driver.controllers.clone());
    let measured = metrics::routes(
        log.clone(),
        sessions.clone(),
        driver.cluster.clone(),
        driver.controllers.clone(),
    );
    let images = ImageExchange::new(driver.cluster.clone());
    let volumes = crate::operations::relay::routes(driver.cluster.clone());
    tokio::spawn(drive(log.clone(), clock.clone(), driver, images.clone(), consistency.clone()));
    let api = api.router();
    let forwarding = Forwarding(forward::local(log.clone(), manager.pool.clone(), api.clone()));
    let api = api.layer(axum::Extension(forwarding));
    let leader = LeaderLoop { log: log.clone(), events, leadership, settings, clock };
    leader.start()?;
    Ok(Routes {
        managers: forward::managers(log.clone(), api.clone())
            .merge(sessions::for_managers(sessions.clone())),
        replicas: consistency.routes().merge(crate::rejoin::routes(log.clone(), sessions.clone())),
        nodes: sessions::routes(sessions)
            .merge(images.routes())
            .merge(volumes)
            .merge(crate::attachments::routes(log.clone())),
        // Served by this manager, even if it is not the leader.
        local: guarded(measured.merge(disk::routes(manager.disk())))
            .fallback_service(forward::local(log, manager.pool.clone(), api)),
    })
}
