//! `audit`: who did what.

use std::time::Duration;

use model::access::{AuditPage, AuditRecord};
use transport::backoff::Backoff;

use crate::client::{Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::output::{Format, Table, print, printed};
use crate::screen::printable;
use crate::time_flag;

const DEFAULT_TAIL: u64 = 50;

/// The first pause is also that between two polls of `--follow`.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));

/// `swarmctl audit`
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  swarmctl audit --since 1d --outcome denied\n  swarmctl audit --all --follow --format json"
)]
pub struct AuditArgs {
    /// Show records since a time or duration, such as 09:30 or 2h
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Show records before a time or duration
    #[arg(long, value_name = "TIME", conflicts_with = "follow")]
    until: Option<String>,
    /// Filter by user or token name
    #[arg(long, value_name = "NAME")]
    user: Vec<String>,
    /// Filter by stack
    #[arg(long, value_name = "NAME")]
    stack: Vec<String>,
    /// Filter by outcome
    #[arg(long, value_delimiter = ',', value_parser = ["ok", "denied", "failed", "unknown"])]
    outcome: Vec<String>,
    /// Number of records to show from the end [default: 50, or all with --since or --after]
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<u64>,
    /// Show all stored records
    #[arg(short, long, conflicts_with = "tail")]
    all: bool,
    /// Continue an export after the record with this Sequence
    #[arg(long, value_name = "N")]
    after: Option<u64>,
    /// Keep printing new records
    #[arg(short, long)]
    follow: bool,
    /// Output format: table, json (one record a line), yaml, or a template such as '{{.User}}
    /// {{.Action}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

/// Prints records, oldest first.
///
/// # Errors
/// Those of the call. With `--follow`, an outage of the cluster is waited out.
pub async fn run(client: &Client, args: &AuditArgs) -> anyhow::Result<()> {
    let path = path(args)?;
    let is_open = args.all || args.since.is_some() || args.after.is_some();
    let tail = args.tail.or((!is_open).then_some(DEFAULT_TAIL));
    let tail = tail.map(|it| it.to_string()).unwrap_or_default();
    let first = format!("{path}&after={}&tail={tail}", args.after.unwrap_or(0));
    let mut page: AuditPage = client.get(&first).await.map_err(needs_newer_managers)?;
    let (mut records, mut backoff, mut has_heading) = (Vec::new(), BACKOFF, true);
    loop {
        records.append(&mut page.records);
        if !page.more {
            if has_heading || !records.is_empty() {
                print(&render(&records, &args.format, has_heading)?)?;
                (records, has_heading) = (Vec::new(), false);
            }
            if !args.follow {
                return Ok(());
            }
            backoff.pause().await;
        }
        match client.get(&format!("{path}&after={}", page.next)).await {
            Ok(next) => (page, backoff) = (next, BACKOFF),
            Err(error) if args.follow && error.is_transient() => {
                eprintln!("warning: {error}");
                page.more = false;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn path(args: &AuditArgs) -> anyhow::Result<String> {
    let (since, until) = time_flag::range(
        args.since.as_deref(),
        args.until.as_deref(),
        &jiff::ZonedDateTime::now(),
    )?;
    let [user, stack, outcome] =
        [&args.user, &args.stack, &args.outcome].map(|it| encoded(&it.join(",")));
    let [since, until] =
        [since, until].map(|it| it.map(|time| time.to_string()).unwrap_or_default());
    Ok(format!("/audit?user={user}&stack={stack}&outcome={outcome}&since={since}&until={until}"))
}

fn render(records: &[AuditRecord], format: &Format, has_heading: bool) -> anyhow::Result<String> {
    if matches!(format, Format::Json) {
        return records.iter().map(|it| Ok(serde_json::to_string(it)? + "\n")).collect();
    }
    let mut table = Table::new(&["TIME", "USER", "FROM", "ACTION", "OBJECT", "OUTCOME", "DETAIL"]);
    for it in records {
        let time = jiff::Timestamp::from_millisecond(it.time.0.0.cast_signed())?
            .to_zoned_datetime(jiff::tz::TimeZone::system());
        let (time, outcome) = (time.strftime("%F %T").to_string(), it.outcome.to_string());
        let cells = [&time, &it.user, &it.source, &it.action, &it.object, &outcome]
            .map(|it| if it.is_empty() { "-" } else { it });
        let detail = it.detail.trim_start_matches("permission denied: ");
        table.row(cells.into_iter().chain([detail]).map(printable));
    }
    let skipped = usize::from(matches!(format, Format::Table) && !has_heading);
    Ok(printed(format, records, &table)?.split_inclusive('\n').skip(skipped).collect())
}
