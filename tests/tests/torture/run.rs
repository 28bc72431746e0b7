//! Runs a script's lines under load, and takes what happens to the judge.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, anyhow};
use cluster_tests::process::{Exit, Running};
use sample_services::timeline::Period;

use crate::advice;
use crate::clients::{Client, now_ms};
use crate::judge::data::{Backup, Ledger};
use crate::judge::exit_codes::{has_failed_harmlessly, is_refusal};
use crate::judge::{Finding, Rule, health, known};
use crate::monitor::Monitor;
use crate::script::{Expectation, Line, Script, Step};
use crate::services::Service;
use crate::shell::{LINE_TIMEOUT, Shell};

/// A service with its visitors and the account of its data.
pub struct Subject {
    pub service: Service,
    pub client: Arc<Client>,
    pub ledger: Ledger,
    /// Good backups that were not restored yet.
    /// With whether it is known what each must have: not if writes were being given up.
    pub unverified: Vec<(Backup, bool)>,
}

pub struct Run {
    pub shell: Shell,
    pub monitor: Arc<Monitor>,
    pub subjects: Vec<Subject>,
    pub findings: Vec<Finding>,
    /// The steps so far. The last one is running.
    pub steps: Vec<Period>,
    pub checked_ms: i64,
    background: Vec<(String, Running)>,
    /// The output of the last command, if it failed.
    error: String,
    is_following_advice: bool,
    /// Commands that have failed without having to. If they are many, a run has tested little.
    pub failed_commands: usize,
}

impl Run {
    pub fn start(script: &Script, bins: &Path, shared: &Path) -> Result<Self> {
        let mut shell = Shell::up(script, bins, shared)?;
        let monitor = Monitor::start(bins.join("swarmctl"), shell.manager(), &shell.own_address())?;
        shell.set("WEBHOOK", &monitor.webhook);
        let subject = |service: &Service| Subject {
            service: service.clone(),
            client: Client::start(service.protocol(), Vec::new()),
            ledger: Ledger::default(),
            unverified: Vec::new(),
        };
        let subjects = script.services.iter().map(subject).collect();
        let (findings, steps, background, error) = Default::default();
        let run = Self {
            shell,
            monitor,
            subjects,
            findings,
            steps,
            checked_ms: now_ms(),
            background,
            error,
            is_following_advice: false,
            failed_commands: 0,
        };
        run.direct_visitors();
        Ok(run)
    }

    /// Goes on after a finding, unless the cluster is stuck.
    pub fn execute(&mut self, steps: &[Step]) {
        for step in steps {
            let from_ms = now_ms();
            let second = (from_ms - self.steps.first().map_or(from_ms, |it| it.from_ms)) / 1000;
            println!("\n== {}: {}, at {second} s", self.steps.len() + 1, step.name);
            self.steps.push(Period { what: step.name.clone(), from_ms, to_ms: from_ms });
            let outcome = step.lines.iter().try_for_each(|line| self.line(line));
            self.steps.last_mut().expect("this step").to_ms = now_ms();
            if outcome.is_err() {
                self.judge(Rule::Stuck, None, outcome);
                break;
            }
        }
        for (_, command) in self.background.drain(..) {
            drop(command.wait());
        }
    }

    pub fn judge(&mut self, rule: Rule, service: Option<&Service>, outcome: Result<()>) {
        let Err(error) = outcome else { return };
        let finding = Finding {
            rule,
            step_number: self.steps.len(),
            step: self.steps.last().map(|it| it.what.clone()).unwrap_or_default(),
            service: service.cloned(),
            error,
        };
        println!("{}: {finding}", if known::cause(&finding).is_some() { "KNOWN" } else { "FOUND" });
        for line in ["swarmctl status", "swarmctl volume ls"] {
            let text = self.shell.output(&format!("timeout 20 {line} 2>&1; true"));
            println!("  $ {line}\n  | {}", text.unwrap_or_default().replace('\n', "\n  | "));
        }
        self.findings.push(finding);
    }

    fn line(&mut self, line: &str) -> Result<()> {
        let line = self.shell.expand(line);
        println!("$ {line}");
        match Line::parse(&line) {
            Line::Check => {
                self.wait_for_background()?;
                self.check()?;
            }
            Line::Rest => self.rest(),
            Line::Quiet => {
                let outcome = health::check_quiet(&self.monitor.record(), self.checked_ms);
                self.judge(Rule::Status, None, outcome);
            }
            Line::Advice => {
                for command in advice::commands(&std::mem::take(&mut self.error)) {
                    self.follow(&command)?;
                }
            }
            Line::Checkout(name) => self.shell.change_checkout(name),
            Line::Assignment { name, value } => {
                let value = self.shell.output(value).unwrap_or_else(|error| {
                    println!("  {error}");
                    String::new()
                });
                self.shell.set(name, &value);
            }
            Line::Background(text) => {
                let command = Running::start(self.shell.command(text), "&".into())?;
                self.background.push((text.to_owned(), command));
            }
            Line::Wait => self.wait_for_background()?,
            Line::Command { text, expectation } => self.command(text, expectation)?,
        }
        Ok(())
    }

    pub fn follow(&mut self, advice: &str) -> Result<()> {
        println!("$ {advice} # as advised");
        self.is_following_advice = true;
        let outcome = self.command(advice, None);
        self.is_following_advice = false;
        outcome?;
        advice::with_choice(advice, &self.error).map_or(Ok(()), |it| self.follow(&it))
    }

    fn command(&mut self, text: &str, expectation: Option<Expectation>) -> Result<()> {
        let words: Vec<_> = text.split_whitespace().collect();
        let program = words.iter().copied().find(|word| !word.contains('='));
        let is_alone = self.background.is_empty() && !self.shell.has_hosts_away();
        let is_judged = is_alone && matches!(program, Some("swarmctl" | "deploy"));
        let before = is_judged.then(|| self.shell.output("specs").ok()).flatten();

        let takes_hosts_away = matches!(words[..], ["lab", "kill" | "pause", ..]);
        if takes_hosts_away {
            self.track_hosts(&words);
        }
        let began_ms = now_ms();
        let exit = Running::start(self.shell.command(text), String::new())?.wait()?;
        let done = (is_alone && exit.code == Some(0)).then(|| began_ms..now_ms());
        self.track_hosts(&words);

        let failure = |what: &str| Err(anyhow!("`{text}` {what}: {}", last_line(&exit)));
        if is_refusal(&exit)
            && before.is_some_and(|it| self.shell.output("specs").is_ok_and(|after| after != it))
        {
            self.judge(Rule::ExitCodes, None, failure("was refused, and changed the cluster"));
        }
        match (expectation, exit.code == Some(0)) {
            (Some(Expectation::Required), false) => return failure("failed"),
            // A fault that does not happen tests nothing.
            (_, false) if matches!(program, Some("lab" | "firewall" | "flap" | "fill_disk")) => {
                return failure("failed");
            }
            (Some(Expectation::Refused), _) if !is_refusal(&exit) => {
                self.judge(Rule::ExitCodes, None, failure("was not refused"));
            }
            (Some(Expectation::Postcondition(line)), true) => {
                let outcome = self.shell.output(line).map(drop);
                let outcome = outcome.map_err(|it| it.context(format!("`{text}` exited with 0")));
                self.judge(Rule::ExitCodes, None, outcome);
            }
            (None | Some(Expectation::Postcondition(_)), false) => {
                self.failed_commands += usize::from(is_judged);
            }
            _ => {}
        }
        self.ended(text, exit, done);
        Ok(())
    }

    fn ended(&mut self, text: &str, exit: Exit, done: Option<Range<i64>>) {
        if exit.output.contains("panicked at") || exit.took >= LINE_TIMEOUT {
            let error = anyhow!("`{text}` crashed or did not end: {}", last_line(&exit));
            self.judge(Rule::ExitCodes, None, Err(error));
        }
        if !is_refusal(&exit) && !has_failed_harmlessly(&exit) {
            let words: Vec<_> = text.split_whitespace().collect();
            for Subject { service, ledger, .. } in &mut self.subjects {
                if !self.is_following_advice || ledger.has_lost_data() {
                    ledger.note(service, &words, done.as_ref());
                }
            }
        }
        self.error = if exit.code == Some(0) { String::new() } else { exit.output };
    }

    fn wait_for_background(&mut self) -> Result<()> {
        while let Some((text, command)) = self.background.pop() {
            self.ended(&text, command.wait()?, None);
        }
        Ok(())
    }

    fn rest(&mut self) {
        sleep(Duration::from_millis(health::REST_MS.unsigned_abs()));
        let status = self.monitor.status();
        let writes: Vec<_> = self.subjects.iter().flat_map(|it| it.client.writes()).collect();
        self.judge(Rule::Status, None, health::check_rest(&writes, &status));
    }

    fn track_hosts(&mut self, words: &[&str]) {
        self.shell.track_hosts(words);
        self.monitor.set_manager(self.shell.manager());
        self.direct_visitors();
    }

    /// Visitors who try a host that is off are no fault of the cluster.
    fn direct_visitors(&self) {
        for (index, Subject { service, client, .. }) in self.subjects.iter().enumerate() {
            client.set_addresses(self.shell.addresses_up(service.published_port(index)));
        }
    }
}

fn last_line(exit: &Exit) -> &str {
    let mut lines = exit.output.lines();
    lines.clone().rfind(|it| it.starts_with("swarmctl: ")).or(lines.next_back()).unwrap_or_default()
}
