//! Applies faults one by one, and checks after each what became of the databases.

use std::sync::Arc;
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};

use super::Database;
use super::faults::{Fault, Kind};
use super::stack::{HOSTS, MANAGER, Stack};
use super::starts::Directory;
use crate::clients::{Client, now_ms};

pub struct Run<'a> {
    stack: &'a Stack,
    /// One for each database and host.
    clients: Vec<(Database, &'static str, Arc<Client>)>,
    /// As they were at the end of the last step.
    directories: Vec<Directory>,
}

/// What a fault means for a server.
#[derive(PartialEq)]
enum Restart {
    Forbidden,
    Allowed,
    /// Without it, the fault has tested nothing.
    Required,
}

fn expected_restart(fault: Fault, host: &str, directory: &Directory) -> Restart {
    match fault.kind {
        Kind::PowerLoss | Kind::EngineRestart | Kind::Drain if directory.host == host => {
            Restart::Required
        }
        Kind::Update | Kind::StartFirstUpdate if directory.belongs_to(fault.database) => {
            Restart::Required
        }
        Kind::Redeploy => Restart::Required,
        Kind::DrainWorkers if directory.host != MANAGER => Restart::Allowed,
        _ => Restart::Forbidden,
    }
}

impl<'a> Run<'a> {
    /// Deploys the stack, and waits until every client writes.
    pub fn start(stack: &'a Stack) -> Result<Self> {
        stack.deploy()?;
        let clients = Database::ALL.into_iter().flat_map(|database| {
            HOSTS.map(|host| {
                let addresses = vec![stack.address(host, database)];
                (database, host, Client::start(database.protocol(), addresses))
            })
        });
        let mut run = Self { stack, clients: clients.collect(), directories: Vec::new() };
        run.wait_until_available().context("the first deploy")?;
        run.directories = stack.directories()?;
        ensure!(run.directories.len() == 5, "not every server has recorded its start");
        Ok(run)
    }

    pub fn apply_all(mut self, faults: &[Fault]) -> Result<()> {
        let began = Instant::now();
        for (number, fault) in (1..).zip(faults) {
            println!("{number:4}. at {:.0?}: {fault:?}", began.elapsed());
            self.step(*fault).with_context(|| format!("step {number}, {fault:?}"))?;
        }
        HOSTS.into_iter().try_for_each(|host| self.check_writes(host))?;
        let writes: usize =
            self.clients.iter().map(|(.., client)| client.acknowledged().len()).sum();
        println!("{writes} acknowledged writes in {:.0?}, none lost", began.elapsed());
        Ok(())
    }

    fn step(&mut self, fault: Fault) -> Result<()> {
        let host = self.host_of(fault.database);
        let apply = || {
            self.inject(fault, host)?;
            self.wait_for_restarts(fault, host)?;
            self.wait_until_available()
        };
        match fault.kind {
            Kind::Drain | Kind::DrainWorkers | Kind::Update => self.stack.with_quorum(apply)?,
            _ => apply()?,
        }
        self.check_writes(host)?;

        let now = self.stack.directories()?;
        ensure!(now.len() <= self.directories.len(), "a server started on a new volume");
        for directory in &self.directories {
            let starts = directory.new_starts(&now)?;
            ensure!(
                starts.is_empty() || expected_restart(fault, host, directory) != Restart::Forbidden,
                "the server of {} restarted without need: {starts:?}",
                directory.volume
            );
        }
        self.directories = now;
        Ok(())
    }

    /// Begins the fault and ends it.
    fn inject(&self, fault: Fault, host: &str) -> Result<()> {
        let (stack, service) = (self.stack, fault.database.service());
        let outage = |begin, end| {
            stack.lab(&[begin, host])?;
            sleep(fault.duration);
            // A short silence may pass unreported, and a manager that is away reports nothing.
            if host != MANAGER && !matches!(fault.kind, Kind::Freeze | Kind::Cut) {
                self.wait_until_reported(host)?;
            }
            stack.lab(&[end, host])
        };
        let activate = |host| stack.swarmctl(&["node", "update", "--availability", "active", host]);
        let update = |order| {
            let command = ["service", "update", "--detach", "--no-resolve-image", "--force"];
            stack.swarmctl(&[&command[..], &["--update-order", order, service]].concat())
        };
        match fault.kind {
            Kind::Freeze | Kind::LongFreeze => outage("pause", "resume"),
            Kind::Cut | Kind::LongCut => outage("partition", "heal"),
            Kind::PowerLoss => outage("kill", "start"),
            Kind::AgentRestart => stack.lab(&["restart", "agent", host]),
            Kind::AgentCrash => stack.lab(&["restart", "agent", "--kill", host]),
            Kind::EngineRestart => stack.lab(&["restart", "engine", host]),
            Kind::Drain => {
                stack.swarmctl(&["node", "drain", "--detach", host])?;
                self.wait_until_reported(host)?;
                self.wait_for_etcd_write()?;
                activate(host)
            }
            Kind::DrainWorkers => {
                stack.swarmctl(&["node", "drain", "--detach", "w1", "w2"])?;
                for database in [Database::Postgres, Database::Redis] {
                    stack.wait(|| stack.check_reported_down(database, self.host_of(database)))?;
                }
                sleep(fault.duration);
                self.wait_for_etcd_write()?;
                activate("w1")?;
                activate("w2")
            }
            Kind::Update => update("stop-first"),
            Kind::StartFirstUpdate => update("start-first"),
            Kind::Scale => {
                stack.swarmctl(&["scale", "--detach", &format!("{service}=2")])?;
                sleep(fault.duration);
                stack.swarmctl(&["scale", "--detach", &format!("{service}=1")])
            }
            Kind::Redeploy => {
                stack.swarmctl(&["stack", "rm", "db"])?;
                stack.deploy()
            }
        }
    }

    fn host_of(&self, database: Database) -> &'static str {
        if database == Database::Etcd {
            return MANAGER;
        }
        self.directories.iter().find(|it| it.belongs_to(database)).expect("it has started").host
    }

    fn clients_of(&self, database: Database) -> impl Iterator<Item = &Arc<Client>> {
        self.clients.iter().filter(move |it| it.0 == database).map(|(.., client)| client)
    }

    /// Waits until `status` names every database of a host.
    fn wait_until_reported(&self, host: &str) -> Result<()> {
        for database in Database::ALL {
            if self.directories.iter().any(|it| it.host == host && it.belongs_to(database)) {
                self.stack.wait(|| self.stack.check_reported_down(database, host))?;
            }
        }
        Ok(())
    }

    fn wait_for_etcd_write(&self) -> Result<()> {
        let since = now_ms();
        self.stack.wait(|| {
            let wrote =
                self.clients_of(Database::Etcd).any(|it| it.check_wrote_since(since).is_ok());
            ensure!(wrote, "no member of etcd takes writes");
            Ok(())
        })
    }

    fn wait_for_restarts(&self, fault: Fault, host: &str) -> Result<()> {
        self.stack.wait(|| {
            let now = self.stack.directories()?;
            for directory in &self.directories {
                ensure!(
                    expected_restart(fault, host, directory) != Restart::Required
                        || !directory.new_starts(&now)?.is_empty(),
                    "the server of {} has not started again",
                    directory.volume
                );
            }
            Ok(())
        })
    }

    /// Waits until every client has written again and `status` agrees.
    fn wait_until_available(&self) -> Result<()> {
        let since = now_ms();
        self.stack.wait(|| {
            self.clients.iter().try_for_each(|(.., client)| client.check_wrote_since(since))?;
            self.stack.check_healthy()
        })
    }

    /// Each database, read through this host, has every write that it has acknowledged.
    fn check_writes(&self, host: &str) -> Result<()> {
        for (database, _, reader) in self.clients.iter().filter(|it| it.1 == host) {
            // Before the read, because the clients go on writing.
            let ids: Vec<_> = self
                .clients_of(*database)
                .flat_map(|it| it.acknowledged())
                .map(|it| it.id)
                .collect();
            let stored = self.stack.wait(|| reader.read_all());
            let stored = stored.with_context(|| format!("reading {database:?} through {host}"))?;
            let lost: Vec<_> = ids.iter().filter(|id| !stored.contains(id)).collect();
            ensure!(
                lost.is_empty(),
                "{database:?} lost {} of {} acknowledged writes, among them {:?}",
                lost.len(),
                ids.len(),
                &lost[..lost.len().min(20)]
            );
        }
        Ok(())
    }
}
