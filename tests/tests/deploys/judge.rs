//! Compares what a deploy reports with what the nodes serve, and collects the failures.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_tests::cluster::wait;
use cluster_tests::process::{Exit, Running};
use serde_json::json;

use crate::load::{DOMAIN, Load, request};
use crate::project::{Project, Release};
use crate::site::{DEADLINE, Site};

// The lab has no registry to ask for digests.
pub const DEPLOY: &str = "deploy notes --resolve-image never";
pub const BUILD: &str = "deploy notes --resolve-image never --build";
pub const ROLLBACK: &str = "stack rollback notes";

/// Short, because the ingress holds requests, which would hide an exit that came too early.
const AT_ONCE: Duration = Duration::from_secs(3);
const WORKER_DELAY: Duration = Duration::from_secs(30);

pub struct Judge<'a> {
    pub site: &'a Site,
    /// What should serve. Bad changes are made on branches of it.
    pub project: Project,
    /// The addresses at which visitors arrive.
    pub nodes: Vec<String>,
    failures: Vec<String>,
}

/// Fails unless every node answers with this release now.
pub fn serves(nodes: &[String], release: &Release) -> Result<()> {
    // Often enough to meet each replica.
    for node in nodes.iter().cycle().take(3 * nodes.len()) {
        let served: Release = serde_json::from_value(request(node, None, AT_ONCE)?)?;
        ensure!(served == *release, "{node} serves {served:?}, not {release:?}");
    }
    Ok(())
}

impl<'a> Judge<'a> {
    pub fn new(site: &'a Site) -> Result<Self> {
        Ok(Self { site, project: Project::new()?, nodes: site.nodes(), failures: Vec::new() })
    }

    pub fn record(&mut self, outcome: Result<()>) {
        if let Err(error) = outcome {
            println!("FAILED: {error:#}");
            self.failures.push(format!("{error:#}"));
        }
    }

    pub fn require(&mut self, holds: bool, otherwise: &str) {
        self.record(if holds { Ok(()) } else { Err(anyhow!("{otherwise}")) });
    }

    pub fn take_failures(&mut self) -> Vec<String> {
        std::mem::take(&mut self.failures)
    }

    pub fn start(&self, line: &str) -> Result<Running> {
        self.site.start("m1", &self.project, line)
    }

    /// Deploys a good version, so that one failed case does not fail the next.
    pub fn recover(&mut self) -> Result<()> {
        self.project.change_code()?;
        self.start(BUILD)?.wait()?;
        wait(WORKER_DELAY, || serves(&self.nodes, &self.project.release))
    }

    /// No request may be lost during `action`, and the database keeps its container.
    pub fn without_loss(&mut self, action: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let started = "SELECT pg_postmaster_start_time()";
        let before = self.site.sql(started)?;
        let load = Load::start(&self.nodes)?;
        let outcome = action(self);
        self.record(load.next_event());
        self.record(load.finish());
        self.require(self.site.sql(started)? == before, "the database was restarted");
        outcome
    }

    /// The command exits with 0, and straight afterwards the project serves.
    pub fn succeeds(&mut self, command: Running) -> Result<Exit> {
        let exit = command.wait()?;
        self.expect_project("after the exit");
        self.require(exit.code == Some(0), &format!("exit code {:?}, not 0", exit.code));
        Ok(exit)
    }

    /// The command exits with 1 before its timeout, and the branch does not serve.
    pub fn fails(&mut self, command: Running, branch: &Project) -> Result<Exit> {
        let exit = command.wait()?;
        self.require(serves(&self.nodes, &branch.release).is_err(), "the wrong version serves");
        self.require(exit.code == Some(1), &format!("exit code {:?}, not 1", exit.code));
        self.require(exit.took < DEADLINE, "only the timeout ended the deploy");
        Ok(exit)
    }

    pub fn expect_output(&mut self, exit: &Exit, text: &str) {
        self.require(exit.output.contains(text), &format!("the output lacks {text:?}"));
    }

    /// The web servers and the worker run the project's version.
    pub fn expect_project(&mut self, when: &'static str) {
        let outcome = serves(&self.nodes, &self.project.release).and_then(|()| self.check_worker());
        self.record(outcome.context(when));
    }

    pub fn check_worker(&self) -> Result<()> {
        let note = request(&self.nodes[0], Some(&json!({"text": "count me"})), WORKER_DELAY)?;
        let query = format!("SELECT worker_version FROM notes WHERE id = {}", note["id"]);
        let version = wait(WORKER_DELAY, || {
            self.site.sql(&query)?.parse::<u32>().ok().context("no worker has counted the note")
        })?;
        ensure!(version == self.project.release.version, "the worker has version {version}");
        Ok(())
    }

    pub fn good_deploy(&mut self, line: &str) -> Result<()> {
        self.without_loss(|judge| {
            let exit = judge.succeeds(judge.start(line)?)?;
            judge.expect_output(&exit, &format!("http://{DOMAIN}"));
            Ok(())
        })
    }

    /// The deploy of the branch fails, and its output has the `cause`.
    pub fn bad_deploy(&mut self, branch: &Project, cause: &str) -> Result<()> {
        let exit = self.fails(self.site.start("m1", branch, BUILD)?, branch)?;
        self.expect_output(&exit, cause);
        Ok(())
    }

    pub fn roll_back(&mut self) -> Result<()> {
        self.succeeds(self.start(ROLLBACK)?).map(drop)
    }

    /// A bad deploy that may take the site down, until one command brings it back.
    pub fn outage(&mut self, branch: &Project, cause: &str) -> Result<()> {
        let load = Load::start(&self.nodes)?;
        self.bad_deploy(branch, cause)?;
        self.roll_back()?;
        self.record(load.next_event());
        if let Err(error) = load.finish() {
            println!("until the rollback, {error}");
        }
        Ok(())
    }
}
