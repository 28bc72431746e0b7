//! A planned stop of a manager loses no request.

use orchestrator_core::command::{Batch, Entry};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_request_in_progress_can_still_write_when_the_socket_is_gone() {
    let folder = tempfile::tempdir().expect("a folder");
    let settings = settings(folder.path(), free().await);
    let socket = settings.api_socket.clone();
    let manager = Manager::bootstrap(settings, BootstrapConfig::default()).await;
    let manager = manager.expect("a cluster");
    let (log, stop) = (manager.log.clone(), manager.stop.clone());
    let write = async move || {
        stop.cancel();
        while socket.exists() {
            tokio::task::yield_now().await;
        }
        let batch = Batch { commands: Vec::new(), base: None };
        let written =
            log.propose(Entry { at: crate::host::clock(), by: None, level: None, batch }).await;
        if written.is_ok() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
    };
    let local = Router::new().route("/", axum::routing::post(write));
    let served = tokio::spawn(manager.serve(Routes { local, ..Routes::default() }));
    assert_eq!(locked::ask_socket(folder.path(), "POST", "/", "").await.0, 200);
    served.await.expect("no panic").expect("a planned stop");
}
