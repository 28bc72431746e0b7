//! `events --since`: the managers' history of all hosts.

use std::collections::BTreeSet;

use anstyle::AnsiColor;
use model::api::{HISTORY_KINDS, HistoryLevel, HistoryRecord};

use super::common::needs_newer_managers;
use crate::backoff::BACKOFF;
use crate::client::{Client, encoded};
use crate::names::{self, NameKind};
use crate::output::print_raw;
use crate::screen::{coloured, paragraph};
use crate::stream::JsonLines;

/// The flags of `events` that select the history.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
#[group(conflicts_with = "filter")]
#[command(next_help_heading = "History of all hosts")]
pub struct HistoryFilter {
    /// Show the cluster's history instead of Docker's event stream; implied by the flags below
    #[arg(long)]
    history: bool,
    /// Keep printing new events
    #[arg(long)]
    follow: bool,
    /// Number of events to show from the end
    #[arg(short = 'n', long, value_name = "NUMBER")]
    tail: Option<u64>,
    /// Minimum severity to show
    #[arg(long, value_parser = ["info", "warning", "error"])]
    level: Option<String>,
    /// Filter by object kind
    #[arg(long, value_delimiter = ',', value_parser = HISTORY_KINDS)]
    kind: Vec<String>,
    /// Filter by service, including its tasks
    #[arg(long, value_name = "NAME", add = names::of(NameKind::Service))]
    service: Vec<String>,
    /// Filter by stack
    #[arg(long, value_name = "NAME", add = names::of(NameKind::Stack))]
    stack: Vec<String>,
    /// Filter by node, including its tasks
    #[arg(long, value_name = "NAME", add = names::of(NameKind::Node))]
    node: Vec<String>,
}

impl HistoryFilter {
    fn path(&self, since: &str, until: &str, tail: Option<u64>) -> String {
        let query = [
            ("since", since),
            ("until", until),
            ("limit", &tail.map(|number| number.to_string()).unwrap_or_default()),
            ("level", self.level.as_deref().unwrap_or("")),
            ("kinds", &self.kind.join(",")),
            ("service", &self.service.join(",")),
            ("stack", &self.stack.join(",")),
            ("node", &self.node.join(",")),
        ]
        .map(|(name, value)| format!("&{name}={}", encoded(value)));
        format!("/history?follow={}{}", self.follow, query.concat())
    }
}

/// Prints records. Following resumes after a broken connection, such as that to a lost leader.
pub(super) async fn run(
    client: &Client,
    filter: &HistoryFilter,
    [mut since, until]: [String; 2],
    show: impl Fn(&HistoryRecord) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    // The name as given stays: it may be that of a removed service.
    let mut filter = filter.clone();
    for name in filter.service.clone() {
        let full = crate::commands::service_name::resolve(client, &name).await;
        filter.service.extend(full.ok().filter(|full| *full != name));
    }
    // Like `tail -f`.
    let mut tail = filter.tail.or((filter.follow && since.is_empty()).then_some(10));
    let first = JsonLines::open(client, &filter.path(&since, &until, tail)).await;
    let mut lines = first.map_err(needs_newer_managers)?;
    // The printed records of the time `since`, which a resumed stream repeats.
    let mut seen = BTreeSet::new();
    let mut backoff = BACKOFF;
    loop {
        match lines.next::<HistoryRecord>().await {
            Ok(Some(record)) => {
                if since != record.time.to_string() {
                    (since, tail, backoff) = (record.time.to_string(), None, BACKOFF);
                    seen.clear();
                }
                if seen.insert((record.revision, record.id.clone(), record.action.clone())) {
                    print_raw(&(show(&record)? + "\n"))?;
                }
            }
            Ok(None) if !filter.follow || !until.is_empty() => break,
            Err(error) if !filter.follow => return Err(error.context("the history is incomplete")),
            Ok(None) | Err(_) => {
                eprintln!("swarmctl: the connection broke; resuming");
                lines = loop {
                    backoff.pause().await;
                    match JsonLines::open(client, &filter.path(&since, &until, tail)).await {
                        Err(error) if error.is_transient() => {}
                        opened => break opened?,
                    }
                };
            }
        }
    }
    if seen.is_empty() {
        eprintln!("No events.");
    }
    Ok(())
}

/// A record for people, in local time.
pub(super) fn line(record: &HistoryRecord) -> anyhow::Result<String> {
    let time = jiff::Timestamp::from_millisecond(record.time.0.0.try_into()?)?;
    let time =
        time.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%b %d %H:%M:%S").to_string();
    let (level, colour) = match record.level {
        HistoryLevel::Info => ("info ", None),
        HistoryLevel::Warning => ("WARN ", Some(AnsiColor::Yellow)),
        HistoryLevel::Error => ("ERROR", Some(AnsiColor::Red)),
    };
    let by = if record.by.is_empty() { String::new() } else { format!(" (by {})", record.by) };
    let subject = format!("{} {}", record.kind, record.name);
    let text = format!("{} {}{by}", subject.trim_end(), record.message);
    Ok(format!(
        "{time} {} {}",
        coloured(level, colour),
        paragraph(&text, time.len() + level.len() + 2)
    ))
}
