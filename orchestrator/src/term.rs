//! The one driver of the leader's background work: controllers, operations, copies of images, and the
//! comparison of the managers' states.
//!
//! All of it is dropped when a term ends, and starts from the state in the next. The planner's loop
//! ([`crate::leader`]) has a thread of its own.

use std::sync::Arc;

use orchestrator_core::State;
use orchestrator_core::automation::Controllers;

use crate::built_images::ImageExchange;
use crate::consistency::Consistency;
use crate::controllers::ControllerDriver;
use crate::leader::Clock;
use crate::log::Log;
use crate::operations;

/// Runs until the log ends.
pub(crate) async fn drive(
    log: Log<State>,
    clock: Arc<Clock>,
    controllers: ControllerDriver,
    images: Arc<ImageExchange>,
    consistency: Arc<Consistency>,
) {
    let (mut leadership, cluster) = (log.watch_leadership(), &controllers.cluster);
    let now: operations::Now = {
        let (clock, cluster) = (clock.clone(), cluster.clone());
        Arc::new(move || clock.now().max(cluster.state().clock()))
    };
    while let Ok(term) = leadership.wait_for(|it| it.is_leading).await.map(|it| it.term) {
        let ended =
            async { leadership.wait_for(|it| !it.is_leading || it.term != term).await.is_err() };
        let work = async {
            let operations = operations::run(cluster.clone(), now.clone());
            tokio::join!(controllers.run(&clock), operations, images.run(), consistency.lead())
        };
        let has_stopped = tokio::select! {
            has_stopped = ended => has_stopped,
            _ = work => true,
        };
        controllers.controllers.send_replace(Controllers::default());
        consistency.end_term();
        if has_stopped {
            return;
        }
    }
}
