//! Prints task logs: `logs`, `service logs`.
//!
//! Lines are always requested with timestamps, so that following can resume after a broken
//! connection, such as when a manager fails or the local agent is replaced.

mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anstyle::{AnsiColor, Style};
use bytes::{Bytes, BytesMut};
use futures_util::future::try_join_all;
use http::{Method, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use model::api::{Moment, Node, Service, Task};
use serde_json::Value;

use crate::backoff::BACKOFF;
use crate::client::{Client, encoded};
use crate::commands::service_name::{SHORT_ID, current_stack, resolve_among};
use crate::stream::next_frame;
use crate::tasks::{is_over, name_of, service_names};

/// `swarmctl logs`
#[derive(Debug, Default, clap::Args)]
pub struct LogsArgs {
    /// Services, tasks or stacks [default: the current project's stack; for a search or a range of
    /// time, the whole cluster]
    #[arg(value_name = "SERVICE", add = crate::names::of(crate::names::NameKind::Task))]
    services: Vec<String>,
    /// Follow log output
    #[arg(short, long)]
    follow: bool,
    /// Number of lines to show from the end, per task (in total for a search)
    #[arg(short = 'n', long, default_value = "all")]
    tail: String,
    /// Show logs since a time (20:26, '2026-01-31 20:26', RFC 3339) or a duration ago (10m, 1d); a
    /// bare number means seconds
    #[arg(long)]
    since: Option<String>,
    /// Show logs before a time or a duration ago
    #[arg(long, conflicts_with_all = ["follow", "tail"])]
    until: Option<String>,
    /// Show timestamps
    #[arg(short, long)]
    timestamps: bool,
    /// Do not prefix lines with task names
    #[arg(long, alias = "no-log-prefix")]
    raw: bool,
    /// Do not colour task names
    #[arg(long)]
    no_color: bool,
    #[command(flatten)]
    search: search::SearchArgs,
}

/// Prints the output of a job; if `raw`, without the names of its tasks.
pub(super) async fn of_job(
    client: &Client,
    id: &str,
    since: Option<Moment>,
    raw: bool,
) -> anyhow::Result<()> {
    let (services, since) = (vec![id.to_owned()], since.map(|it| it.to_string()));
    run(client, &LogsArgs { services, since, raw, tail: "all".into(), ..Default::default() }).await
}

/// Runs `logs`.
///
/// # Errors
/// When an API call fails, or the stream breaks.
pub async fn run(client: &Client, args: &LogsArgs) -> anyhow::Result<()> {
    let has_range = args.since.is_some() || args.until.is_some();
    if (args.services.is_empty() && has_range) || args.search != search::SearchArgs::default() {
        return search::run(client, args).await;
    }
    let mut sources = BTreeSet::new();
    if args.services.is_empty() {
        sources.insert(("stacks", encoded(&current_stack(client).await?)));
    }
    for name in &args.services {
        let Some(source) = find(client, name).await? else {
            anyhow::bail!(
                "no service or task is named {name}, nor a stack (swarmctl service ls, swarmctl ps); for a removed one, add --all"
            )
        };
        sources.insert(source);
    }
    let width = AtomicUsize::new(0);
    try_join_all(sources.iter().map(|(kind, id)| print_log(client, args, kind, id, &width)))
        .await?;
    Ok(())
}

/// Prints the log of one service, task or stack.
async fn print_log(
    client: &Client,
    args: &LogsArgs,
    kind: &str,
    id: &str,
    width: &AtomicUsize,
) -> anyhow::Result<()> {
    let (since, until) = crate::time_flag::range(
        args.since.as_deref(),
        args.until.as_deref(),
        &jiff::ZonedDateTime::now(),
    )?;
    let since = since.map(|time| time.as_second().max(0).to_string());
    let (names, positions) = (BTreeMap::new(), LogPositions::default());
    let has_colour = !args.no_color && std::io::stdout().is_terminal();
    let mut printer = Printer { client, names, width, has_colour, positions, until, args };
    let path = |since: Option<&str>, tail: &str| {
        let since = since.map(|at| format!("&since={}", encoded(at))).unwrap_or_default();
        format!(
            "/{kind}/{id}/logs?stdout=1&stderr=1&details=1&timestamps=1&follow={}&tail={}{since}",
            u8::from(args.follow),
            encoded(tail)
        )
    };
    let mut next = path(since.as_deref(), &args.tail);
    let mut broken_since: Option<Instant> = None;
    let mut backoff = BACKOFF;
    loop {
        let trouble = match client.open(Method::GET, &next).await {
            Ok(response) => {
                (broken_since, backoff) = (None, BACKOFF);
                match printer.print_all(response).await {
                    Ok(()) if !args.follow || ended(client, kind, id).await => return Ok(()),
                    Ok(()) => "the manager ended the connection".to_owned(),
                    Err(error) if !args.follow || !error.is::<hyper::Error>() => return Err(error),
                    Err(_) => "the connection broke".to_owned(),
                }
            }
            Err(error) if broken_since.is_some() && error.is_transient() => {
                error.to_string().lines().next().unwrap_or_default().to_owned()
            }
            Err(error) => return Err(error.into()),
        };
        let since = broken_since.get_or_insert_with(|| {
            eprintln!("swarmctl: {trouble}; resuming where it stopped");
            Instant::now()
        });
        anyhow::ensure!(since.elapsed() < RETRY_TIMEOUT, "{trouble}");
        backoff.pause().await;
        printer.positions.rewind();
        if let Some(at) = printer.positions.since() {
            next = path(Some(&at), "all");
        }
    }
}

/// How long an unresponsive cluster is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

/// Resolves a name to its first API path segment and its id.
async fn find(client: &Client, name: &str) -> anyhow::Result<Option<(&'static str, String)>> {
    let name = resolve_among(client, &["service", "task", "stack"], name).await?;
    let id = encoded(&name);
    // A stack's name goes before the beginning of an id.
    let mut by_prefix = None;
    for kind in ["services", "tasks", "stacks"] {
        let Some(found) = client.find::<Value>(&object_path(kind, &id)).await? else { continue };
        let full = found["ID"].as_str().unwrap_or(&id).to_owned();
        if name.len() >= SHORT_ID
            || full == id
            || found["Spec"]["Name"] == name
            || !full.starts_with(&name)
        {
            return Ok(Some((kind, full)));
        }
        by_prefix = by_prefix.or(Some((kind, full)));
    }
    Ok(by_prefix)
}

fn object_path(kind: &str, id: &str) -> String {
    format!("/{kind}/{id}{}", if kind == "stacks" { "/services" } else { "" })
}

/// Whether the log is complete: the task has ended, or the service or stack was removed.
async fn ended(client: &Client, kind: &str, id: &str) -> bool {
    if kind != "tasks" {
        let object = client.get::<Value>(&object_path(kind, id)).await;
        return matches!(object, Err(error) if error.is_not_found());
    }
    match client.get::<Task>(&format!("/tasks/{id}")).await {
        Ok(task) => is_over(&task.status.state),
        Err(error) => error.is_not_found(),
    }
}

/// Prints lines without duplicates.
struct Printer<'a> {
    client: &'a Client,
    /// The names of tasks that were looked up, by id.
    names: BTreeMap<String, String>,
    /// Of the longest name so far, in all logs that are printed together.
    width: &'a AtomicUsize,
    has_colour: bool,
    positions: LogPositions,
    /// Applied here, because the API for the logs of services has no such parameter.
    until: Option<jiff::Timestamp>,
    args: &'a LogsArgs,
}

impl Printer<'_> {
    async fn print_all(&mut self, response: Response<Incoming>) -> anyhow::Result<()> {
        // A terminal's output comes without frames.
        let kind = response.headers().get(http::header::CONTENT_TYPE);
        let raw = kind.is_some_and(|kind| kind == "application/vnd.docker.raw-stream");
        let mut body = response.into_body();
        let mut buffer = BytesMut::new();
        while let Some(frame) = body.frame().await {
            buffer.extend_from_slice(&frame?.into_data().unwrap_or_default());
            let next = if raw { raw_line } else { next_frame };
            while let Some((stream, line)) = next(&mut buffer) {
                self.print(stream, &line).await?;
            }
        }
        Ok(())
    }

    async fn print(&mut self, stream: u8, line: &[u8]) -> anyhow::Result<()> {
        let text = String::from_utf8_lossy(line);
        let line = LogLine::of(&text);
        if self.until.is_some_and(|until| line.is_after(until)) || !self.positions.passed(&line) {
            return Ok(());
        }
        let time = if self.args.timestamps { format!("{} ", line.time) } else { String::new() };
        let label = if self.args.raw { String::new() } else { self.label(&line).await };
        let end = if line.message.ends_with('\n') { "" } else { "\n" };
        let shown = format!("{time}{label}{}{end}", line.message);
        if stream == 2 {
            write!(std::io::stderr(), "{shown}")?;
        } else {
            crate::output::print_raw(&shown)?;
        }
        Ok(())
    }

    /// The prefix of a task's lines.
    async fn label(&mut self, &LogLine { task, node, .. }: &LogLine<'_>) -> String {
        if !self.names.contains_key(task) {
            let name = look_up(self.client, task, node).await;
            self.names.insert(task.to_owned(), name.unwrap_or_else(|| format!("{task}@{node}")));
        }
        let name = &self.names[task];
        let length = name.chars().count();
        let width = self.width.fetch_max(length, Ordering::Relaxed).max(length);
        let style = if self.has_colour { colour_of(name) } else { Style::new() };
        format!("{style}{name:<width$} |{style:#} ")
    }
}

/// `time details message`.
#[derive(Debug, PartialEq, Eq)]
struct LogLine<'a> {
    time: &'a str,
    task: &'a str,
    node: &'a str,
    message: &'a str,
}

impl LogLine<'_> {
    /// The notice of a missing log concerns every time.
    fn is_after(&self, until: jiff::Timestamp) -> bool {
        !self.message.starts_with(model::api::MISSING_LOG_MARKER)
            && self.time.parse::<jiff::Timestamp>().is_ok_and(|time| time > until)
    }

    fn of(text: &str) -> LogLine<'_> {
        let (time, rest) = text.split_once(' ').unwrap_or(("", text));
        let (details, message) = rest.split_once(' ').unwrap_or((rest, "\n"));
        let detail = |key: &str| {
            details
                .split(',')
                .find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
                .unwrap_or_default()
        };
        LogLine {
            time,
            task: detail("com.docker.swarm.task.id"),
            node: detail("com.docker.swarm.node.id"),
            message,
        }
    }
}

/// How far each task's log has been printed.
///
/// Each log is ordered and its nanosecond timestamps are unique, so a re-read line is a duplicate
/// unless it is later than the last printed one.
#[derive(Default)]
struct LogPositions {
    last: BTreeMap<String, String>,
    /// Positions from the previous connection, for tasks without new lines since.
    before: BTreeMap<String, String>,
}

/// How far back to re-read, because logs from different hosts arrive at different times.
const OVERLAP_S: i64 = 60;

impl LogPositions {
    /// Marks a line as printed; returns whether it is new.
    fn passed(&mut self, line: &LogLine<'_>) -> bool {
        if line.message.starts_with(model::api::MISSING_LOG_MARKER) {
            return true;
        }
        if let Some(before) = self.before.get(line.task) {
            if line.time <= before.as_str() {
                return false;
            }
            self.before.remove(line.task);
        }
        match self.last.get_mut(line.task) {
            Some(last) => line.time.clone_into(last),
            None => drop(self.last.insert(line.task.to_owned(), line.time.to_owned())),
        }
        true
    }

    /// Prepares for lines to be repeated after a reconnect.
    fn rewind(&mut self) {
        self.before.clone_from(&self.last);
    }

    /// The `since` parameter to resume from.
    fn since(&self) -> Option<String> {
        let newest: jiff::Timestamp = self.last.values().max()?.parse().ok()?;
        Some((newest.as_second() - OVERLAP_S).to_string())
    }
}

/// A line of a terminal's output.
fn raw_line(buffer: &mut BytesMut) -> Option<(u8, Bytes)> {
    let end = buffer.iter().position(|byte| *byte == b'\n')?;
    Some((1, buffer.split_to(end + 1).freeze()))
}

/// A stable colour for a task.
fn colour_of(name: &str) -> Style {
    const COLOURS: [AnsiColor; 6] = [
        AnsiColor::Cyan,
        AnsiColor::Yellow,
        AnsiColor::Green,
        AnsiColor::Magenta,
        AnsiColor::Blue,
        AnsiColor::BrightCyan,
    ];
    let sum = name.bytes().fold(0usize, |sum, byte| sum.wrapping_mul(31) + usize::from(byte));
    Style::new().fg_color(Some(COLOURS[sum % COLOURS.len()].into()))
}

/// `web.2@w1`
async fn look_up(client: &Client, task: &str, node: &str) -> Option<String> {
    let task: Task = client.get(&format!("/tasks/{task}")).await.ok()?;
    let service: Service = client.get(&format!("/services/{}", task.service_id)).await.ok()?;
    let host = client.get::<Node>(&format!("/nodes/{node}")).await;
    let host = host.map_or_else(|_| node.to_owned(), |it| it.description.hostname);
    Some(format!("{}@{host}", name_of(&task, &service_names([&service]))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_cut_anywhere_are_whole_lines() {
        let mut buffer = BytesMut::new();
        let bytes =
            [&[1u8, 0, 0, 0, 0, 0, 0, 3][..], b"ab\n", &[2, 0, 0, 0, 0, 0, 0, 1], b"c"].concat();
        let mut lines = Vec::new();
        for byte in bytes {
            buffer.extend_from_slice(&[byte]);
            while let Some((stream, line)) = next_frame(&mut buffer) {
                lines.push((stream, line.to_vec()));
            }
        }
        assert_eq!(lines, [(1, b"ab\n".to_vec()), (2, b"c".to_vec())]);
    }

    #[test]
    fn a_line_read_a_second_time_is_not_printed_again() {
        let details = |task: &str| {
            format!(
                "com.docker.swarm.node.id=n,com.docker.swarm.service.id=s,\
                     com.docker.swarm.task.id={task}"
            )
        };
        let text = |time: &str, task: &str| {
            format!("2026-11-21T09:41:{time}Z {} hello you\n", details(task))
        };
        let mut positions = LogPositions::default();
        let first = text("14.000000001", "a");
        assert_eq!(
            LogLine::of(&first),
            LogLine {
                time: "2026-11-21T09:41:14.000000001Z",
                task: "a",
                node: "n",
                message: "hello you\n"
            }
        );
        assert!(positions.passed(&LogLine::of(&first)));
        assert!(
            positions.passed(&LogLine::of(&text("13.000000000", "a"))),
            "its clock was set back"
        );
        assert!(positions.passed(&LogLine::of(&first)));
        positions.rewind();
        assert!(!positions.passed(&LogLine::of(&first)));
        assert!(
            positions.passed(&LogLine::of(&text("13.000000000", "b"))),
            "a task of another host"
        );
        assert!(positions.passed(&LogLine::of(&text("14.000000002", "a"))));
        assert_eq!(positions.since().as_deref(), Some("1795254014"));
    }

    #[test]
    fn a_terminal_s_output_is_cut_at_its_line_feeds() {
        let mut buffer = BytesMut::from(&b"one\ntw"[..]);
        assert_eq!(raw_line(&mut buffer), Some((1, Bytes::from_static(b"one\n"))));
        assert_eq!(raw_line(&mut buffer), None);
        buffer.extend_from_slice(b"o\r\n");
        assert_eq!(raw_line(&mut buffer), Some((1, Bytes::from_static(b"two\r\n"))));
    }
}
