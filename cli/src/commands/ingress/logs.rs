//! `ingress logs`: the requests that the nodes have served.

use std::collections::BTreeSet;
use std::time::Duration;

use model::api::{ACCESS_LOG_PAGE, AccessLogEntry, AccessLogPage};

use crate::client::{Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::commands::events::moment;
use crate::names::{self, NameKind};
use crate::output::print;

const DEFAULT_TAIL: &str = "100";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// `swarmctl ingress logs`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl ingress update --access-log on\n  \
    swarmctl ingress logs -f shop_web\n  \
    swarmctl ingress logs --status 5xx --since 1h")]
pub struct LogsArgs {
    /// Only requests for this service
    #[arg(add = names::of(NameKind::Service))]
    service: Option<String>,
    /// Keep printing new requests
    #[arg(short, long)]
    follow: bool,
    /// Number of requests to show from the end: up to 1000, or "all" [default: 100; all with --since]
    #[arg(short = 'n', long, value_name = "NUMBER", value_parser = tail)]
    tail: Option<String>,
    /// Only requests since this time, such as 10m or 2030-01-02T13:00:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only requests before this time
    #[arg(long, value_name = "TIME", conflicts_with = "follow")]
    until: Option<String>,
    /// Only these status codes, such as 404, 5xx or 400-403
    #[arg(long, value_name = "CODES")]
    status: Vec<String>,
    /// Only requests for this host name
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    /// Only paths that start with this prefix
    #[arg(long, value_name = "PREFIX")]
    path: Option<String>,
    /// Only requests from this IP address
    #[arg(long, value_name = "ADDRESS")]
    client: Option<String>,
    /// Only requests with this X-Request-ID
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only requests that this node accepted
    #[arg(long, value_name = "NAME", add = names::of(NameKind::Node))]
    node: Vec<String>,
    /// Output format; json prints one object per line, with all fields
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    format: LogFormat,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

fn tail(text: &str) -> Result<String, String> {
    let is_valid = text == "all" || text.parse().is_ok_and(|n: usize| n <= ACCESS_LOG_PAGE);
    is_valid.then(|| text.to_owned()).ok_or(format!("expected 0 to {ACCESS_LOG_PAGE}, or all"))
}

pub(super) async fn run(client: &Client, args: &LogsArgs) -> anyhow::Result<()> {
    let filter = filter(client, args).await?;
    let tail = args.tail.as_deref().or(args.since.is_none().then_some(DEFAULT_TAIL));
    let tail = tail.filter(|tail| *tail != "all");
    let first = client.get(&format!("/ingress/logs?tail={}{filter}", tail.unwrap_or(""))).await;
    let mut page: AccessLogPage = first.map_err(needs_newer_managers)?;
    if !page.enabled {
        eprintln!("The access log is off. Turn it on: swarmctl ingress update --access-log on");
    } else if page.entries.is_empty() && !args.follow {
        eprintln!("No requests.");
    }
    let mut missing = BTreeSet::new();
    loop {
        for node in page.missing.iter().filter(|node| missing.insert(node.id.clone())) {
            eprintln!("warning: cannot read the log of node {}: {}", node.name, node.error);
        }
        if page.dropped > 0 {
            eprintln!("warning: {} requests were overwritten before they were read", page.dropped);
        }
        let lines = page.entries.iter().map(|entry| line(entry, args.format));
        print(&lines.collect::<anyhow::Result<String>>()?)?;
        let is_last = page.entries.len() < ACCESS_LOG_PAGE;
        if !args.follow && (is_last || tail.is_some()) {
            anyhow::ensure!(missing.is_empty(), "the access log is incomplete");
            return Ok(());
        }
        if is_last {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let next = format!("/ingress/logs?cursor={}{filter}", page.cursor);
        page = crate::stream::page(client, &next, args.follow).await?;
    }
}

/// The query parameters that all pages share.
async fn filter(client: &Client, args: &LogsArgs) -> anyhow::Result<String> {
    let service = match &args.service {
        Some(name) => Some(crate::commands::service::find(client, name).await?.spec.name.clone()),
        None => None,
    };
    let query = [
        ("service", &service),
        ("since", &args.since.as_deref().map(moment)),
        ("until", &args.until.as_deref().map(moment)),
        ("status", &Some(args.status.join(","))),
        ("host", &args.domain),
        ("path", &args.path),
        ("client", &args.client),
        ("requestId", &args.request_id),
        ("node", &Some(args.node.join(","))),
    ]
    .map(|(name, value)| format!("&{name}={}", encoded(value.as_deref().unwrap_or(""))));
    Ok(query.concat())
}

fn line(entry: &AccessLogEntry, format: LogFormat) -> anyhow::Result<String> {
    if let LogFormat::Json = format {
        return Ok(serde_json::to_string(entry)? + "\n");
    }
    let AccessLogEntry { node, client, status, method, path, bytes, duration_ms, .. } = entry;
    let time = jiff::Timestamp::from_millisecond(entry.time.0.0.try_into()?)?;
    let time = time.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%b %d %H:%M:%S");
    let scheme = if entry.tls { "https" } else { "http" };
    let [host, service, id] = [&entry.host, &entry.service, &entry.request_id]
        .map(|text| if text.is_empty() { "-" } else { text.as_str() });
    Ok(format!(
        "{time} {node} {client} {status} {method} {scheme}://{host}{path} {bytes}B {duration_ms}ms {service} {id}\n"
    ))
}
