//! The lab that runs `specs/notes`, and the commands that a developer types.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::cluster::{TestCluster, text_of};
use cluster_tests::lab::program;
use cluster_tests::process::Running;

use crate::project::Project;

pub const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
/// Runs the database and the builds, so that any manager can be lost.
const WORKER: &str = "w1";
/// Long enough for any step on two overloaded cores.
pub const DEADLINE: Duration = Duration::from_secs(240);

pub struct Site {
    pub cluster: TestCluster,
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

impl Site {
    pub fn up(images: &Path) -> Self {
        let cluster = TestCluster::up("deploys", 3, 1);
        for image in ["swarm-demo-python-1.tar", "swarm-demo-postgres-1.tar"] {
            cluster.run(&["load", &images.join(image).to_string_lossy(), "--into", WORKER]);
        }
        Self { cluster }
    }

    /// Where the nodes accept HTTP.
    pub fn nodes(&self) -> Vec<String> {
        self.cluster.hosts().iter().map(|host| format!("{}:80", host.address)).collect()
    }

    pub fn lab(&self, line: &str) -> Result<String> {
        println!("$ swarmctl lab {line}");
        text_of(self.cluster.command(&words(line)))
    }

    pub fn swarmctl(&self, line: &str) -> Result<String> {
        self.cluster.swarmctl("m1", &words(line))
    }

    pub fn leader(&self) -> Result<&'static str> {
        let format = "{{.Hostname}} {{.ManagerStatus}}";
        let nodes = self.cluster.docker("m1", &["node", "ls", "--format", format])?;
        let leader = MANAGERS.into_iter().find(|name| nodes.contains(&format!("{name} Leader")));
        leader.with_context(|| format!("no leader: {nodes}"))
    }

    /// The ids of the containers that a service runs, according to the engines.
    pub fn containers(&self, service: &str) -> Result<String> {
        MANAGERS.into_iter().chain([WORKER]).map(|host| self.containers_on(host, service)).collect()
    }

    fn containers_on(&self, host: &str, service: &str) -> Result<String> {
        let filter = format!("label=com.docker.swarm.service.name=notes_{service}");
        self.cluster.engine(host, &["ps", "-q", "--filter", &filter])
    }

    /// Asks PostgreSQL without the cluster's help.
    pub fn sql(&self, query: &str) -> Result<String> {
        let container = self.containers_on(WORKER, "db")?;
        let psql = ["exec", container.trim(), "psql", "-U", "postgres", "-Atc", query];
        Ok(self.cluster.engine(WORKER, &psql)?.trim().to_owned())
    }

    /// `swarmctl …` in the project's directory, not run yet.
    pub fn command(&self, manager: &str, project: &Project, line: &str) -> Command {
        println!("$ swarmctl {line}");
        let builder = self.cluster.host(WORKER).engine_socket;
        let mut command = self.cluster.client(&program("swarmctl"), manager, &words(line));
        command
            .current_dir(project.path())
            .env("DOCKER_HOST", format!("unix://{}", builder.display()))
            .env("PYTHON_IMAGE", "swarm-demo/python:1")
            .env("POSTGRES_IMAGE", "swarm-demo/postgres:1")
            .stdin(Stdio::null());
        // The environment wins over `.env`.
        command.env_remove("DOMAIN").env_remove("BANNER");
        command
    }

    /// Starts a command that waits for the stack.
    pub fn start(&self, manager: &str, project: &Project, line: &str) -> Result<Running> {
        let mut command = self.command(manager, project, line);
        command.arg(format!("--timeout={}s", DEADLINE.as_secs()));
        Running::start(command, format!("v{}", project.release.version))
    }

    pub fn print_evidence(&self) {
        for line in [
            "status",
            "stack history notes",
            "stack ps notes",
            "explain service notes_web",
            "logs --tail 5 notes_migrate",
            "logs --tail 5 notes_web",
        ] {
            let text = self.swarmctl(line).unwrap_or_else(|error| format!("{error:#}"));
            println!("$ swarmctl {line}\n{text}");
        }
    }
}
