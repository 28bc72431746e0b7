//! A manager applies the cluster's `Raft.HeartbeatTick`.

use orchestrator_core::command::{Batch, Command, Entry};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_stops_for_another_heartbeat_tick_and_starts_with_its_times() {
    let Running { folder, listen, log, served, .. } = Running::first().await;
    let state = log.read().await.expect("a leader").state.clone();
    let cluster = state.cluster().expect("a cluster");
    let mut spec = cluster.spec.clone();
    spec.raft.heartbeat_tick = 2;
    let commands = vec![Command::update_cluster(cluster.meta.version, spec)];
    let entry = Entry {
        at: crate::host::clock(),
        by: None,
        level: None,
        batch: Batch { commands, base: None },
    };
    log.propose(entry).await.expect("written");
    timeout(SOON, served).await.expect("in time").expect("no panic").expect("a planned stop");

    let manager = Manager::open(settings(folder.path(), listen)).await.expect("it starts");
    assert_eq!(manager.log.timing().heartbeat, RaftTiming::default().heartbeat * 2);
    Running::serve(folder, listen, manager).stop().await;
}
