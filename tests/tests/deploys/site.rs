//! The lab that runs `specs/notes`, and the commands that a developer types.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_tests::cluster::{TestCluster, text_of};
use cluster_tests::lab::program;

use crate::project::Project;

pub const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
/// Runs the database and the builds, so that any manager can be lost.
const WORKER: &str = "w1";
/// Long enough for any step on two overloaded cores.
pub const DEADLINE: Duration = Duration::from_secs(240);
const POLL: Duration = Duration::from_millis(300);

pub struct Site {
    pub cluster: TestCluster,
}

/// A command whose output is printed as it comes.
pub struct Running {
    child: Child,
    began: Instant,
    output: JoinHandle<String>,
}

pub struct Exit {
    /// `None` after a signal.
    pub code: Option<i32>,
    pub output: String,
    pub took: Duration,
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// Polls until `attempt` succeeds. Unlike `eventually`, it lets the test go on after a failure.
pub fn wait<T>(limit: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        let outcome = attempt();
        if outcome.is_ok() || began.elapsed() > limit {
            return outcome.with_context(|| format!("after {limit:?}"));
        }
        thread::sleep(POLL);
    }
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
        let (reader, writer) = std::io::pipe()?;
        let child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
        let (began, version) = (Instant::now(), project.release.version);
        let output = thread::spawn(move || {
            let mut output = String::new();
            for line in BufReader::new(reader).lines().map_while(Result::ok) {
                println!("  v{version} {:5.1} s | {line}", began.elapsed().as_secs_f64());
                output += &format!("{line}\n");
            }
            output
        });
        Ok(Running { child, began, output })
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

impl Running {
    pub fn wait(mut self) -> Result<Exit> {
        let (status, took) = (self.child.wait()?, self.began.elapsed());
        let output = self.output.join().expect("no panic");
        println!("{status} after {took:.1?}");
        Ok(Exit { code: status.code(), output, took })
    }

    /// Ends the client with no chance to help. It would ignore SIGINT if a script ran the test in
    /// the background.
    pub fn kill(mut self) -> Result<Exit> {
        self.child.kill()?;
        self.wait()
    }
}
