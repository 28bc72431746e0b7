//! Tests of copying the log during writes.

use std::io::Write as _;
use std::path::Path;

use super::toy::{Toy, config, leads, no_pool, node, put};
use crate::log::copy::Files;
use crate::log::seal::DATA_KEY;
use crate::log::{Log, LogConfig};

async fn open(folder: &Path) -> Log<Toy> {
    // Several snapshots in a test, and entries that are purged behind them.
    let config = LogConfig { snapshot_every: 40, ..config(node(1), folder) };
    let log = Log::open(config, no_pool(node(1))).await.expect("a log");
    leads_or_begins(&log).await;
    log
}

async fn leads_or_begins(log: &Log<Toy>) {
    if log.is_new().await {
        log.bootstrap("127.0.0.1:1").await.expect("a new cluster");
    }
    leads(log).await;
}

fn put_back(files: Files, from: &Path, into: &Path) {
    std::fs::create_dir_all(into.join("snapshots")).expect("a folder");
    std::fs::copy(from.join(DATA_KEY), into.join(DATA_KEY)).expect("the key");
    for (name, mut file) in files {
        let mut to = std::fs::File::create(into.join(name)).expect("a file");
        std::io::copy(&mut file, &mut to).expect("copied");
        to.flush().expect("written");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_has_everything_that_was_acknowledged_before_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let log = open(folder.path()).await;
    let mut copies = Vec::new();
    let mut copying = None;
    for value in 0..600 {
        log.propose(put("x", value)).await.expect("written");
        // One at a time, each beside the writes that follow.
        if value % 60 == 59 {
            copies.extend(copying.take());
            let (log, from) = (log.clone(), folder.path().to_owned());
            let copy = tokio::task::spawn_blocking(move || log.copy(&from).expect("copied"));
            copying = Some((value, copy));
        }
    }
    copies.extend(copying);
    let mut snapshots = 0;
    for (acknowledged, copy) in copies {
        let files = copy.await.expect("no panic");
        snapshots += files.len() - 1;
        let place = tempfile::tempdir().expect("a folder");
        put_back(files, folder.path(), place.path());
        let copied = open(place.path()).await;
        let read = copied.read().await.expect("a leader");
        let values = &read.state.values;
        assert!(values["x"] >= acknowledged, "{values:?} after {acknowledged}");
        assert_eq!(read.state.puts, values["x"] + 1, "none is missing or there twice");
        copied.propose(put("y", 1)).await.expect("it goes on");
        copied.stop().await;
    }
    assert!(snapshots > 8, "only {snapshots} snapshots were copied");
    log.stop().await;
    let left = std::fs::read_dir(folder.path()).expect("the folder").count();
    assert_eq!(left, 4, "both logs, key and snapshots: nothing of the copies stays");
}
