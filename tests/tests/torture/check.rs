//! The line `check`: waits for the cluster to settle, then reads every service and new backup.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::cluster::wait;
use serde_json::Value;

use crate::advice;
use crate::clients::now_ms;
use crate::judge::data::Backup;
use crate::judge::{Rule, health};
use crate::protocols::Connection;
use crate::run::{Run, Subject};

/// How long an operator waits before following the advice of `status`.
const PATIENCE: Duration = Duration::from_secs(100);
const ADVICE_ROUNDS: usize = 3;
/// Long enough for a move or restore, or a server's start, on two overloaded cores.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(300);
const READ_TIMEOUT: Duration = Duration::from_secs(60);

impl Run {
    /// Fails if a service does not come back.
    pub fn check(&mut self) -> Result<()> {
        let settled = self.settle();
        let (record, since_ms) = (self.monitor.record(), self.checked_ms);
        for index in 0..self.subjects.len() {
            let Subject { service, client, .. } = &self.subjects[index];
            let outcome =
                health::check_outages(&service.name(), &client.writes(), &record, since_ms);
            self.judge(Rule::Status, Some(&service.clone()), outcome);
        }
        for index in 0..self.subjects.len() {
            let Subject { service, client, .. } = &self.subjects[index];
            if service.has_data() && (settled.is_ok() || client.read_all().is_ok()) {
                self.check_data(index)?;
            }
        }
        self.checked_ms = now_ms();
        settled
    }

    fn settle(&mut self) -> Result<()> {
        let mut followed = BTreeSet::new();
        for _ in 0..ADVICE_ROUNDS {
            if self.wait_until_served().is_ok() {
                return Ok(());
            }
            let remedies = self.monitor.status().remedies.join("\n");
            println!("  status advises: {}", remedies.replace('\n', "\n  | "));
            // All hosts are on by now.
            let applicable = remedies.lines().filter_map(|it| it.split("gone for good").next());
            let commands = advice::commands(&applicable.collect::<Vec<_>>().join("\n"));
            let new: Vec<_> = commands.iter().filter(|it| followed.insert((*it).clone())).collect();
            if new.is_empty() {
                break;
            }
            new.into_iter().try_for_each(|command| self.follow(command))?;
        }
        self.wait_until_served()
    }

    fn wait_until_served(&mut self) -> Result<()> {
        wait(OPERATION_TIMEOUT, || self.collect_backups())?;
        let since_ms = now_ms();
        wait(PATIENCE, || {
            self.subjects.iter().try_for_each(|it| {
                it.client.check_wrote_since(since_ms).with_context(|| it.service.name())
            })
        })?;
        // A task that is about to be replaced answers too, so the data is read only afterwards.
        drop(wait(PATIENCE, || {
            ensure!(self.monitor.status().health.is_some_and(|it| it != "changing"));
            Ok(())
        }));
        Ok(())
    }

    /// Notes the backups that the cluster reports as good. Fails while data is being worked on.
    fn collect_backups(&mut self) -> Result<()> {
        let operations = self.shell.output("swarmctl volume operations --format json")?;
        for operation in serde_json::from_str::<Vec<Value>>(&operations)? {
            let text =
                |pointer| operation.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
            let (what, phase) = (text("/Description"), text("/Phase"));
            let has_ended = ["done", "failed", "cancelled"].contains(&phase);
            ensure!(has_ended || what.starts_with("backup of the cluster"), "{what}: {phase}");
            let is_its_backup = |it: &&mut Subject| {
                phase == "done" && what.starts_with(&format!("backup of {}.", it.service.name()))
            };
            let Some(subject) = self.subjects.iter_mut().find(is_its_backup) else { continue };
            let snapshot = text("/Outcome/Snapshot").to_owned();
            if subject.ledger.backups.iter().all(|it| it.snapshot != snapshot) {
                let began_ms = text("/CreatedAt").parse::<jiff::Timestamp>()?.as_millisecond();
                let backup = Backup { snapshot, began_ms, seen_ms: now_ms() };
                subject.unverified.push((backup.clone(), !subject.ledger.has_consent()));
                subject.ledger.backups.push(backup);
            }
        }
        Ok(())
    }

    fn check_data(&mut self, index: usize) -> Result<()> {
        let Subject { service, client, ledger, unverified } = &mut self.subjects[index];
        let (service, unverified) = (service.clone(), std::mem::take(unverified));
        let former_host = ledger.host.clone();
        let (read_ms, acknowledged, stored) = wait(READ_TIMEOUT, || {
            let read = (now_ms(), client.acknowledged(), client.read_all()?);
            ledger.host = self.shell.output(&format!("host_of {}", service.name()))?;
            ensure!(!ledger.host.is_empty(), "it has no container");
            Ok(read)
        })
        .with_context(|| format!("reading {}", service.name()))?;
        let mut outcome = ledger.check_service(read_ms, &acknowledged, &stored);
        if ledger.host != former_host {
            outcome = outcome.context(format!("it now runs on {}", ledger.host));
        }
        println!("  {} on {} has {} rows", service.name(), ledger.host, stored.len());
        let undone = ledger.check_undone(&acknowledged, &stored);
        self.judge(Rule::Writes, Some(&service), outcome);
        self.judge(Rule::ExitCodes, Some(&service), undone);

        for (backup, has_known_content) in unverified {
            let subject = &self.subjects[index];
            let snapshot = backup.snapshot.get(..8).unwrap_or(&backup.snapshot);
            let outcome = self.read_backup(subject, snapshot).and_then(|stored| {
                println!("  its snapshot {snapshot} has {} rows", stored.len());
                if has_known_content {
                    subject.ledger.check_backup(&backup, &acknowledged, &stored)
                } else {
                    Ok(())
                }
            });
            self.judge(
                Rule::Backups,
                Some(&service),
                outcome.context(format!("snapshot {snapshot}")),
            );
        }
        Ok(())
    }

    /// Restores a snapshot into a new volume, and asks a server that runs on it.
    fn read_backup(&self, subject: &Subject, snapshot: &str) -> Result<BTreeSet<u64>> {
        let (service, host) = (&subject.service, &subject.ledger.host);
        let (name, mount_point) = (service.name(), service.data_directory());
        let (image, command) = (service.image(), service.command());
        let line = format!("rehearse {host} {name} {snapshot} {mount_point} {image} {command}");
        let address = self.shell.address(host, service.target_port());
        let stored = self.shell.output(&line).and_then(|_| {
            wait(READ_TIMEOUT, || Connection::open(&service.protocol(), &address)?.read_all())
        });
        drop(self.shell.output(&format!("end_rehearsal {host} {snapshot}")));
        stored
    }
}
