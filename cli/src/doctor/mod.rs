//! `doctor`: reports this host's problems, each with a remedy.
//!
//! Each group of checks has a file: its facts, how they are gathered, and a pure function that
//! evaluates them. [`host`] finds the engine, the agent and the agent's stored state; a group that
//! needs none of them works on a host outside any cluster. Nothing is changed.

mod addresses;
mod certificate;
mod clock;
mod disk;
mod engine;
mod firewall;
mod host;
mod kernel;
mod mesh;
mod mtu;
mod names;
mod ports;
mod programs;
mod traffic;

use std::process::ExitCode;

use clap::Args;
use serde::Serialize;

pub(crate) use host::agent_setting;

use crate::UsageError;
use crate::client::Client;
use crate::endpoint::{ApiEndpoint, EndpointArgs, environment};
use crate::output::{Format, Table, print, printed};
use host::HostFacts;

/// `swarmctl doctor`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl doctor                    this host, before `init` or as a member\n  \
    swarmctl doctor 192.0.2.10         before `join`: also test the connection to a manager\n  \
    swarmctl doctor --format json      for support\n\n\
    Run it as root on the host itself. Exit code: 0 without problems and warnings, 1 otherwise.")]
pub struct DoctorArgs {
    /// Managers to test the connection to: ADDRESS or ADDRESS:PORT
    managers: Vec<String>,
    /// Output format: table, json, yaml, or a template such as '{{.Check}} {{.State}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

/// What a check found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckState {
    Ok,
    /// Something may not work as expected.
    Warning,
    /// Something does not work.
    Problem,
    /// It could not be checked; the text says why.
    Unknown,
}

/// One check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Check {
    pub check: &'static str,
    pub state: CheckState,
    pub text: String,
    /// What to do about it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cure: String,
}

/// What checks are about: the name that they are shown with.
#[derive(Clone, Copy)]
struct Topic(&'static str);

impl Topic {
    fn ok(self, text: impl Into<String>) -> Check {
        Check { check: self.0, state: CheckState::Ok, text: text.into(), cure: String::new() }
    }

    fn unknown(self, text: impl Into<String>) -> Check {
        Check { state: CheckState::Unknown, ..self.ok(text) }
    }

    fn warning(self, text: impl Into<String>, cure: impl Into<String>) -> Check {
        Check { state: CheckState::Warning, cure: cure.into(), ..self.ok(text) }
    }

    fn problem(self, text: impl Into<String>, cure: impl Into<String>) -> Check {
        Check { state: CheckState::Problem, cure: cure.into(), ..self.ok(text) }
    }
}

/// What was found, or else the check that says that nothing was.
fn found_or(found: impl IntoIterator<Item = Check>, otherwise: Check) -> Vec<Check> {
    let found = Vec::from_iter(found);
    if found.is_empty() { vec![otherwise] } else { found }
}

impl Check {
    fn is_wrong(&self) -> bool {
        matches!(self.state, CheckState::Warning | CheckState::Problem)
    }
}

/// Runs every check and prints them.
///
/// # Errors
/// When a remote host is selected, or the template refers to an unknown field.
pub fn run(flags: &EndpointArgs, args: &DoctorArgs) -> anyhow::Result<ExitCode> {
    let endpoint = ApiEndpoint::choose(flags, &environment)?;
    if !endpoint.host.starts_with("unix://") {
        let text = format!("doctor looks at the host that it runs on, not at {}", endpoint.host);
        anyhow::bail!(UsageError(text));
    }
    let client = Client::at(&endpoint)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let checks = runtime.block_on(all(&client, &args.managers));
    let text = match args.format {
        Format::Table => render(&checks),
        _ => printed(&args.format, &checks, &table(&checks))?,
    };
    print(&text)?;
    let healthy = !checks.iter().any(Check::is_wrong);
    Ok(if healthy { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn all(client: &Client, managers: &[String]) -> Vec<Check> {
    let host = HostFacts::find(client, managers).await;
    let mut checks = host.judge();
    checks.extend(certificate::check(&host));
    checks.extend(engine::judge(&engine::EngineFacts::gather(&host)));
    let mut managers = host.orders.cluster.managers.values();
    let manager_port = managers.find_map(|it| it.rsplit_once(':')?.1.parse().ok());
    let firewall = firewall::FirewallFacts::gather(host.port, manager_port);
    checks.extend(kernel::judge(&kernel::KernelFacts::gather(firewall.rules.is_ok())));
    checks.push(firewall::judge(&firewall));
    let published =
        host.orders.services.values().flat_map(|it| &it.ports).filter(|it| it.is_on_all_ipv4());
    checks.extend(firewall::judge_published(&firewall, published.map(|it| it.published_port)));
    checks.extend(addresses::check(&host));
    checks.extend(disk::check(&host));
    checks.extend(programs::check());
    checks.extend(programs::lego(client).await);
    let (ports, mtu, clock, names) = tokio::join!(
        ports::PortFacts::gather(&host),
        mtu::gather(&host),
        clock::gather(&host),
        names::gather()
    );
    checks.extend(ports::judge(&ports));
    checks.extend(mesh::check(&host));
    checks.extend(traffic::check(&host));
    // WireGuard's checks include the MTU.
    if !host.orders.encrypts([]) {
        checks.extend(mtu::judge(&mtu));
    }
    checks.extend(clock::judge(&clock));
    checks.extend(names::judge(&names));
    checks
}

/// Warns of problems visible in a new node's files. Used by `init` and `join`, which have already
/// checked the engine.
pub(crate) fn warn_of_host(client: &Client) {
    if !client.host().starts_with("unix://") {
        return;
    }
    let firewall = firewall::FirewallFacts::gather(model::wire::start::DATA_PATH_PORT, None);
    let mut checks = kernel::judge(&kernel::KernelFacts::gather(firewall.rules.is_ok()));
    checks.push(firewall::judge(&firewall));
    let wrong: Vec<Check> = checks.into_iter().filter(Check::is_wrong).collect();
    for check in &wrong {
        eprintln!("warning: {}: {}\n  {}", check.check, check.text, check.cure);
    }
    if !wrong.is_empty() {
        eprintln!("`swarmctl doctor` checks the rest.");
    }
}

fn table(checks: &[Check]) -> Table {
    let mut table = Table::new(&["CHECK", "STATE", "TEXT", "CURE"]);
    for check in checks {
        table.row([check.check, check.state.word(), &check.text, &check.cure]);
    }
    table
}

impl CheckState {
    fn word(self) -> &'static str {
        match self {
            CheckState::Ok => "ok",
            CheckState::Warning => "warning",
            CheckState::Problem => "problem",
            CheckState::Unknown => "unknown",
        }
    }
}

/// Renders a line for each check, its remedy below it, and the number of problems.
fn render(checks: &[Check]) -> String {
    let mut text = String::new();
    for check in checks {
        text += &format!("{:<8} {}: {}\n", check.state.word(), check.check, check.text);
        if !check.cure.is_empty() {
            text += &format!("         -> {}\n", check.cure);
        }
    }
    let count = |state| checks.iter().filter(|check| check.state == state).count();
    let (problems, warnings) = (count(CheckState::Problem), count(CheckState::Warning));
    text + &match (problems, warnings, count(CheckState::Unknown)) {
        (0, 0, 0) => String::from("\nNo problems found.\n"),
        (0, 0, unknown) => format!("\nNo problems found; {unknown} checks could not run.\n"),
        _ => format!("\nProblems: {problems}, warnings: {warnings}.\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_check_has_its_cure_below_it_and_the_last_line_says_how_it_is() {
        let fine = [Topic("engine").ok("28.5"), Topic("clock").unknown("no manager is known")];
        let text = render(&fine);
        assert!(text.contains("unknown  clock: no manager is known\n"), "{text}");
        assert!(text.ends_with("\nNo problems found; 1 checks could not run.\n"), "{text}");
        let ill = [Topic("disk").problem("is full", "free some")];
        let expected =
            "problem  disk: is full\n         -> free some\n\nProblems: 1, warnings: 0.\n";
        assert_eq!(render(&ill), expected);
    }
}
