//! Tests of backing up and restoring a running manager's disk.

use axum::body::Body;
use axum::http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use model::api::{DISK_PATH, LOG_INDEX_HEADER};
use tower::ServiceExt as _;

use super::{Manager, Running, SOON, settings};
use crate::log::Log;

/// Waits until a manager that was alone leads again.
pub(super) async fn leads(log: &Log<orchestrator_core::State>) {
    let mut leadership = log.watch_leadership();
    let leading = leadership.wait_for(|now| now.is_leading);
    tokio::time::timeout(SOON, leading).await.expect("in time").expect("a running log");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_goes_on_from_an_archive_that_was_taken_while_it_ran() {
    let running = Running::first_as(Running::whole).await;
    let ledger = running.folder.path().join("ledger");
    std::fs::create_dir(&ledger).expect("a folder");
    std::fs::write(ledger.join("node.json"), "{}").expect("written");
    std::fs::write(ledger.join("node.json.new"), "{").expect("half written");
    let asked = Request::get(DISK_PATH).body(Body::empty()).expect("a request");
    let answer = running.local.clone().oneshot(asked).await.expect("an answer");
    assert_eq!(answer.status(), StatusCode::OK);
    let index = answer.headers()[LOG_INDEX_HEADER].to_str().expect("text").parse::<u64>();
    let archive = answer.into_body().collect().await.expect("all of it").to_bytes();
    let before = running.log.state();
    assert!(index.expect("a number") <= before.position);
    let (listen, old) = (running.listen, running.stop().await);

    let place = tempfile::tempdir().expect("a folder");
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(&archive[..]));
    archive.unpack(place.path()).expect("a whole archive");
    let data_dir = place.path().join(old.path().file_name().expect("a name"));
    assert!(data_dir.join("ledger/node.json").exists());
    assert!(!data_dir.join("ledger/node.json.new").exists());
    let manager = Manager::open(settings(&data_dir, listen)).await.expect("it goes on");
    leads(&manager.log).await;
    let after = manager.log.read().await.expect("a leader");
    let cluster = |state: &orchestrator_core::State| state.cluster().expect("a cluster").clone();
    assert!(cluster(&after.state).tokens == cluster(&before.state).tokens);
    assert!(cluster(&after.state).ca == cluster(&before.state).ca);
    manager.log.stop().await;
}
