//! The only manager of a cluster, whose disk a task keeps full.

use std::time::Duration;

use anyhow::ensure;
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

mod on_real_hosts {
    use super::*;

    #[test]
    fn manager_on_a_full_disk_takes_writes_and_removes_the_culprit() {
        let cluster = TestCluster::with("full", &["--workers", "0", "--disk-size", "512M"]);
        cluster.load_probe();
        let create = ["service", "create", "--no-resolve-image", "--name", "hog", PROBE, "sleep"];
        cluster.docker("m1", &create).expect("created");
        // Whatever becomes free is taken again, as by a task that logs.
        let fill = "cat /dev/zero >/var/lib/filler
            setsid timeout 100 sh -c 'while sleep 0.05; do cat /dev/zero >>/var/lib/filler; done' >/dev/null 2>&1 &";
        cluster.exec("m1", &["sh", "-c", fill]);
        let write = |name: &str| {
            let script = format!("head -c 400000 /dev/urandom | swarmctl secret create {name} -");
            cluster.exec("m1", &["sh", "-c", &script]);
        };
        ["a", "b", "c"].into_iter().for_each(write);
        cluster.run(&["restart", "agent", "m1"]);
        let soon = Duration::from_secs(60);
        eventually("the manager answers", soon, || cluster.docker("m1", &["node", "ls"]));
        write("d");
        cluster.swarmctl("m1", &["service", "rm", "hog"]).expect("removed");
        eventually("the container has gone", soon, || {
            let running = cluster.engine("m1", &["ps", "--quiet"])?;
            ensure!(running.is_empty(), "{running}");
            Ok(())
        });
    }
}
