//! The lab that runs `specs/databases.yml`, as an operator sees it.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::cluster::{TestCluster, text_of};
use cluster_tests::lab::program;
use serde_json::Value;

use super::Database;
use super::starts::{self, Directory};
use crate::protocols::is_etcd_stopped;

pub const MANAGER: &str = "m1";
pub const HOSTS: [&str; 3] = [MANAGER, "w1", "w2"];

const SPEC: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../specs/databases.yml");
/// Long enough for a host and its databases to start on two overloaded cores.
const DEADLINE: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(300);

pub struct Stack {
    cluster: TestCluster,
}

impl Stack {
    /// Starts the hosts and loads the images of a directory.
    pub fn up(images: &Path) -> Self {
        let cluster = TestCluster::up("db", 1, 2);
        // The default, which test clusters turn off.
        cluster.swarmctl(MANAGER, &["rebalance", "--auto", "on"]).expect("rebalancing is on");
        for image in images.read_dir().expect("the images") {
            cluster.run(&["load", &image.expect("an image").path().to_string_lossy()]);
        }
        Self { cluster }
    }

    pub fn address(&self, host: &str, database: Database) -> String {
        self.cluster.address(host, database.port())
    }

    pub fn lab(&self, arguments: &[&str]) -> Result<()> {
        println!("      swarmctl lab {}", arguments.join(" "));
        text_of(self.cluster.command(arguments)).map(drop)
    }

    pub fn swarmctl(&self, arguments: &[&str]) -> Result<()> {
        println!("      swarmctl {}", arguments.join(" "));
        self.cluster.swarmctl(MANAGER, arguments).map(drop)
    }

    pub fn deploy(&self) -> Result<()> {
        self.swarmctl(&["deploy", "db", "--detach", "--resolve-image", "never", "-c", SPEC])
    }

    pub fn directories(&self) -> Result<Vec<Directory>> {
        let mut directories = Vec::new();
        for host in HOSTS {
            directories.extend(starts::read(host, &self.cluster.disks().join(host))?);
        }
        Ok(directories)
    }

    /// Polls until `attempt` succeeds. An unsafe start ends the wait at once.
    pub fn wait<T>(&self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let began = Instant::now();
        loop {
            let outcome = attempt();
            starts::check(&self.directories()?)?;
            if outcome.is_ok() || began.elapsed() > DEADLINE {
                return outcome.with_context(|| format!("after {DEADLINE:?}"));
            }
            thread::sleep(POLL);
        }
    }

    /// Every node and service is well. Warnings about the machine, such as a full disk, and about
    /// the crashes that this test has caused do not count.
    pub fn check_healthy(&self) -> Result<()> {
        let status = self.status()?;
        let is_whole = |kind, count| status[kind]["Good"] == count && status[kind]["All"] == count;
        ensure!(
            is_whole("Nodes", 3)
                && is_whole("Tasks", 5)
                && problems(&status)
                    .all(|problem| problem["Kind"] != "service" || problem["Since"].is_string()),
            "status is not healthy: {status}"
        );
        Ok(())
    }

    /// `status` asks for attention, names the database, and gives its host as the reason.
    pub fn check_reported_down(&self, database: Database, host: &str) -> Result<()> {
        let (status, service) = (self.status()?, database.service());
        let is_reported = problems(&status).any(|problem| {
            let summary = problem["Summary"].as_str().unwrap_or_default();
            matches!(problem["Severity"].as_str(), Some("warning" | "critical"))
                && summary.contains(service)
                && summary.split(|c: char| !c.is_alphanumeric()).any(|word| word == host)
        });
        ensure!(is_reported, "status does not say that {service} waits for {host}: {status}");
        Ok(())
    }

    /// Runs `change`, and fails if two members of etcd are stopped at once meanwhile.
    pub fn with_quorum(&self, change: impl FnOnce() -> Result<()> + Send) -> Result<()> {
        let is_stopped = |host: &&str| is_etcd_stopped(&self.address(host, Database::Etcd));
        thread::scope(|scope| {
            let change = scope.spawn(change);
            while !change.is_finished() {
                let mut stopped: Vec<_> = HOSTS.into_iter().filter(is_stopped).collect();
                // Again, because one may have started before the next was asked.
                stopped.retain(is_stopped);
                ensure!(stopped.len() < 2, "etcd lost its quorum: it is stopped on {stopped:?}");
                thread::sleep(POLL);
            }
            change.join().expect("the change does not panic")
        })
    }

    /// Prints the starts and the cluster's own account. The lab adds the hosts' logs.
    pub fn print_evidence(&self) {
        println!("-- starts\n{:#?}", self.directories());
        let show = |arguments: &[&str]| {
            let text = self.cluster.swarmctl(MANAGER, arguments);
            let text = text.unwrap_or_else(|error| error.to_string());
            println!("-- swarmctl {}\n{text}", arguments.join(" "));
        };
        show(&["status"]);
        show(&["node", "ls"]);
        for service in Database::ALL.map(Database::service) {
            show(&["service", "ps", "--no-trunc", service]);
            show(&["explain", service]);
            // The logs of a silent node may never come.
            let logs = format!("timeout 20 swarmctl logs --tail 20 {service} 2>&1");
            let logs = self.cluster.output(&["exec", MANAGER, "sh", "-c", &logs]).stdout;
            println!("-- logs of {service}\n{}", String::from_utf8_lossy(&logs));
        }
    }

    fn status(&self) -> Result<Value> {
        let arguments = ["status", "--format", "json"];
        // Its exit code is 1 while there are problems.
        let output = self.cluster.client(&program("swarmctl"), MANAGER, &arguments).output()?;
        let [status]: [Value; 1] = serde_json::from_slice(&output.stdout)
            .with_context(|| format!("status: {}", String::from_utf8_lossy(&output.stderr)))?;
        Ok(status)
    }
}

fn problems(status: &Value) -> impl Iterator<Item = &Value> {
    status["Problems"].as_array().into_iter().flatten()
}
