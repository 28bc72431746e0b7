//! Tasks that can never start are retried with growing pauses, and say why.
//!
//! `WATCHED` sets for how many seconds the attempts are counted (25).

use std::collections::BTreeSet;
use std::iter::successors;
use std::thread;
use std::time::{Duration, Instant};

use cluster_tests::cluster::TestCluster;
use cluster_tests::lab::PROBE;

/// Each service's name, what `service create` is given, and a part of the engine's error.
const MISTAKES: [(&str, &[&str], &str); 3] = [
    ("image", &["127.0.0.1:1/missing:1"], "127.0.0.1:1"),
    ("directory", &["--mount", "type=bind,src=/missing,dst=/data", PROBE, "sleep"], "/missing"),
    ("option", &["--log-driver=json-file", "--log-opt=missing=1", PROBE, "sleep"], "missing"),
];

/// The attempts that fit into `time` if the pauses double from 5 s to a minute.
fn max_attempts(time: Duration) -> usize {
    let attempts = successors(Some((0, 5)), |(at, pause)| Some((at + pause, 60.min(pause * 2))));
    attempts.take_while(|(at, _)| *at <= time.as_secs()).count()
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn a_task_that_cannot_start_is_tried_a_few_times() {
        let seconds = std::env::var("WATCHED").map_or(25, |text| text.parse().expect("seconds"));
        let cluster = TestCluster::up("backoff", 1, 1);
        cluster.load_probe();
        let began = Instant::now();
        for (name, arguments, _) in MISTAKES {
            let create = ["service", "create", "--detach", "--no-resolve-image", "--name", name];
            cluster.docker("m1", &[&create, arguments].concat()).expect("create");
        }
        // The history keeps only the last tasks, so they are collected as they fail.
        let mut failed = MISTAKES.map(|_| BTreeSet::new());
        let until = began + Duration::from_secs(seconds);
        while Instant::now() < until || failed.iter().any(|tasks| tasks.len() < 2) {
            assert!(Instant::now() < until + Duration::from_secs(90), "no retry: {failed:?}");
            for ((name, _, error), failed) in MISTAKES.iter().zip(&mut failed) {
                let ps = [
                    "service",
                    "ps",
                    "--no-trunc",
                    "--format",
                    "{{.ID}} {{.CurrentState}} {{.Error}}",
                    name,
                ];
                let tasks = cluster.docker("m1", &ps).expect("ps");
                for (id, rest) in tasks.lines().filter_map(|line| line.split_once(" Rejected ")) {
                    assert!(rest.contains(error), "{name}: {rest}");
                    failed.insert(id.to_owned());
                }
            }
            // The poll interval: far shorter than a task stays in the history.
            thread::sleep(Duration::from_secs(1));
        }
        for ((name, ..), failed) in MISTAKES.iter().zip(&failed) {
            println!("{name}: {} attempts in {} s", failed.len(), began.elapsed().as_secs());
            assert!(failed.len() <= max_attempts(began.elapsed()), "{name}: {failed:?}");
        }
    }
}
