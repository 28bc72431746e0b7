//! `logs --all`, `--grep`, `--regexp` and `--field`: the logs that the nodes have stored.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::time::Duration;

use anstyle::Style;
use anyhow::ensure;
use model::api::{LOG_PAGE, LogEntry, LogPage, Service};

use super::{LogsArgs, colour_of, find};
use crate::UsageError;
use crate::client::{Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::names::{self, NameKind};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Following stays this far behind, so that a line that is stored late is not passed over.
const FOLLOW_DELAY: &str = "2s";

/// The flags that turn `logs` into a search.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub(super) struct SearchArgs {
    /// Search the stored logs, which include removed containers; the flags below imply it
    #[arg(short, long)]
    all: bool,
    /// Only lines that contain this text
    #[arg(short, long, value_name = "TEXT", allow_hyphen_values = true)]
    grep: Option<String>,
    /// Only lines that match this regular expression
    #[arg(short = 'e', long, value_name = "PATTERN", allow_hyphen_values = true)]
    regexp: Option<String>,
    /// Only JSON lines with this value, such as level=error or http.status=500
    #[arg(long, value_name = "KEY=VALUE", value_parser = field)]
    field: Vec<String>,
    /// Ignore case in the text, the pattern and the values
    #[arg(short, long)]
    ignore_case: bool,
    /// Only lines from this node
    #[arg(long, value_name = "NAME", add = names::of(NameKind::Node))]
    node: Vec<String>,
    /// Print each line as a JSON object, with its time, task and node
    #[arg(long)]
    json: bool,
}

fn field(text: &str) -> Result<String, &'static str> {
    let is_valid = text.find('=').is_some_and(|at| at > 0) && !text.contains('\n');
    is_valid.then(|| text.to_owned()).ok_or("expected KEY=VALUE")
}

pub(super) async fn run(client: &Client, args: &LogsArgs) -> anyhow::Result<()> {
    let tail = Some(&args.tail).filter(|tail| *tail != "all").map(|tail| tail.parse::<usize>());
    let tail =
        tail.transpose().map_err(|_| UsageError("--tail must be a number, or all".to_owned()))?;
    ensure!(
        args.services.len() < 2,
        UsageError("a search takes one name: a service, a task, or their stack".to_owned())
    );
    let given = args.services.first().map_or("", String::as_str);
    let current = current_name(client, given).await?;
    let path = path(args, current.as_deref().unwrap_or(given))?;
    let mut pager = Pager { client, args, path, missing: BTreeSet::new(), width: 0 };
    // Backwards to the line before the first that is wanted.
    let (mut cursor, mut left) = (String::new(), tail.map_or(0, |tail| tail.saturating_add(1)));
    while left > 0 {
        let page =
            pager.get(&format!("newest=1&limit={}&cursor={cursor}", left.min(LOG_PAGE))).await?;
        left = left.saturating_sub(page.entries.len());
        (cursor, left) =
            if left == 0 || page.more { (page.cursor, left) } else { (String::new(), 0) };
    }
    let mut wanted = tail.filter(|_| !args.follow).unwrap_or(usize::MAX);
    let mut page = pager.get(&format!("cursor={cursor}")).await?;
    ensure!(
        page.known || current.is_some() || !page.missing.is_empty(),
        "no service, task or stack is named {given}, and no node has a log of that name"
    );
    if page.entries.is_empty() && !args.follow {
        eprintln!("No lines found.");
    }
    loop {
        page.entries.truncate(wanted);
        wanted -= page.entries.len();
        pager.print(&page.entries)?;
        if !args.follow && (!page.more || wanted == 0) {
            ensure!(pager.missing.is_empty(), "the result is incomplete");
            return Ok(());
        }
        if !page.more {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        page = pager.get(&format!("cursor={}", page.cursor)).await?;
    }
}

/// The name under which nodes store the log of an existing object.
async fn current_name(client: &Client, given: &str) -> anyhow::Result<Option<String>> {
    if given.is_empty() {
        return Ok(Some(String::new()));
    }
    // A slot has had many tasks.
    let slot = given.rfind('.').filter(|at| given[at + 1..].parse::<u64>().is_ok());
    let (name, slot) = given.split_at(slot.unwrap_or(given.len()));
    Ok(match find(client, name).await? {
        Some(("services", id)) => {
            Some(client.get::<Service>(&format!("/services/{id}")).await?.spec.name.clone() + slot)
        }
        Some(("tasks", id)) => Some(id),
        found => found.map(|_| given.to_owned()),
    })
}

/// With the parameters that all pages share.
fn path(args: &LogsArgs, name: &str) -> anyhow::Result<String> {
    let (search, now) = (&args.search, jiff::ZonedDateTime::now());
    let (since, until) =
        crate::time_flag::range(args.since.as_deref(), args.until.as_deref(), &now)?;
    let text = |time: jiff::Timestamp| time.max(jiff::Timestamp::constant(1, 0)).to_string();
    // A search must end even if a service writes faster than it is read. The margin is for clocks.
    let end = until.unwrap_or(now.timestamp() + Duration::from_secs(5));
    let query = [
        ("name", name.to_owned()),
        ("text", search.grep.clone().unwrap_or_default()),
        ("pattern", search.regexp.clone().unwrap_or_default()),
        ("fields", search.field.join("\n")),
        ("ignoreCase", search.ignore_case.to_string()),
        ("node", search.node.join(",")),
        ("since", since.map(text).unwrap_or_default()),
        ("until", if args.follow { FOLLOW_DELAY.to_owned() } else { text(end) }),
    ];
    Ok(format!(
        "/swarm/logs?{}",
        query.map(|(key, value)| format!("{key}={}", encoded(&value))).join("&")
    ))
}

/// Fetches and prints pages.
struct Pager<'a> {
    client: &'a Client,
    args: &'a LogsArgs,
    path: String,
    /// The nodes that have been reported.
    missing: BTreeSet<String>,
    /// Of the longest name so far.
    width: usize,
}

impl Pager<'_> {
    async fn get(&mut self, query: &str) -> anyhow::Result<LogPage> {
        let path = format!("{}&{query}", self.path);
        let page: LogPage = match crate::stream::page(self.client, &path, self.args.follow).await {
            Err(error) if !self.args.search.node.is_empty() => return Err(error.into()),
            page => page.map_err(needs_newer_managers)?,
        };
        for node in page.missing.iter().filter(|node| self.missing.insert(node.id.clone())) {
            eprintln!("warning: cannot search the logs of node {}: {}", node.name, node.error);
        }
        Ok(page)
    }

    fn print(&mut self, entries: &[LogEntry]) -> anyhow::Result<()> {
        // The slot of a global service is its node.
        let name_of = |it: &LogEntry| match it.slot.parse::<u64>() {
            Ok(slot) => format!("{}.{slot}@{}", it.service, it.node),
            Err(_) => format!("{}@{}", it.service, it.node),
        };
        let names = Vec::from_iter(entries.iter().map(name_of));
        self.width = names.iter().map(String::len).fold(self.width, usize::max);
        let (width, has_colour, mut text) =
            (self.width, !self.args.no_color && std::io::stdout().is_terminal(), String::new());
        for (entry, name) in entries.iter().zip(names) {
            if self.args.search.json {
                text.extend([&serde_json::to_string(entry)?, "\n"]);
                continue;
            }
            if self.args.timestamps {
                text.extend([&entry.time, " "]);
            }
            if !self.args.raw {
                let style = if has_colour { colour_of(&name) } else { Style::new() };
                text += &format!("{style}{name:<width$} |{style:#} ");
            }
            text.extend([&entry.text, "\n"]);
        }
        crate::output::print_raw(&text)
    }
}
