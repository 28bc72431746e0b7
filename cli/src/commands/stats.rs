//! `stats`: CPU, memory, network and disk of nodes, services and tasks, now and in the past.

use clap::Args;
use model::api::{ClusterUsage, UsageHistory, UsagePoint, UsageRange, UsageRow, UsageSample};
use serde::Serialize;
use serde_json::Value;

use super::common::{find_object, needs_newer_managers};
use super::watch::WatchArgs;
use crate::client::Client;
use crate::names;
use crate::output::{Format, Table, bytes, printed};

/// Characters of a chart; with its figures it fits 80 columns.
const CHART_WIDTH: u64 = 30;

/// `swarmctl stats`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl stats                  all nodes and services, now\n  \
    swarmctl stats shop_web         its tasks, and charts of the last hour\n  \
    swarmctl stats w1 --range day\n\n\
    CPU is in cores. CPU and MEMORY are used/reserved/available; for a service, available is its limit.\n\
    NET and I/O are bytes per second, received/sent and read/written. Nodes measure every 15 seconds.")]
pub struct StatsArgs {
    /// A service, task or node
    #[arg(add = names::of(names::NameKind::Task))]
    name: Option<String>,
    /// Time range of the charts
    #[arg(long, value_parser = ["hour", "day"], default_value = "hour", requires = "name")]
    range: String,
    /// List every task too
    #[arg(long)]
    tasks: bool,
    /// Output format: table, json or yaml
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
    #[command(flatten)]
    watch: WatchArgs,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct UsageReport {
    #[serde(flatten)]
    current: ClusterUsage,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<UsageHistory>,
}

/// Prints the figures.
///
/// # Errors
/// Those of the calls, and when nothing has the name.
pub async fn run(client: &Client, args: &StatsArgs) -> anyhow::Result<()> {
    let report = match &args.name {
        Some(name) => of_object(client, name, &args.range).await?,
        None => {
            let current = client.get(&format!("/usage?tasks={}", args.tasks)).await;
            UsageReport { current: current.map_err(needs_newer_managers)?, history: None }
        }
    };
    let text = match args.format {
        Format::Table => text(&report, &args.range),
        _ => printed(&args.format, std::slice::from_ref(&report), &Table::default())?,
    };
    args.watch.print(&report, &text)
}

async fn of_object(client: &Client, name: &str, range: &str) -> anyhow::Result<UsageReport> {
    let (kind, object) = find_object(client, &["service", "task", "node"], name).await?;
    let field = |key: &str| object.get(key).and_then(Value::as_str).unwrap_or("");
    let id = field("ID");
    let selection = match kind {
        "task" => format!("services={}&nodes={}", field("ServiceID"), field("NodeID")),
        kind => format!("{kind}s={id}"),
    };
    let current = client.get(&format!("/usage?tasks=1&{selection}")).await;
    let mut current: ClusterUsage = current.map_err(needs_newer_managers)?;
    current.nodes.retain(|row| row.id == id);
    current.services.retain(|row| row.id == id);
    current.tasks.retain(|row| kind != "task" || row.id == id);
    Ok(UsageReport {
        current,
        history: Some(client.get(&format!("/usage/{kind}/{id}?range={range}")).await?),
    })
}

fn text(report: &UsageReport, range: &str) -> String {
    let ClusterUsage { nodes, services, tasks, missing } = &report.current;
    let disk = |row: &UsageRow| {
        format!("{}/{}", bytes(row.used.disk.into()), bytes(row.capacity.disk as f64))
    };
    let mut parts = Vec::new();
    parts.extend(table(nodes, "NODE", "DISK", disk));
    parts.extend(table(services, "SERVICE", "", |_| String::new()));
    parts.extend(table(tasks, "TASK", "NODE", |row| row.node.clone()));
    parts.push(match parts.len() {
        0 => "No current figures. Nodes measure running tasks every 15 seconds.\n".to_owned(),
        _ => "CPU (cores) and MEMORY are used/reserved/available.\n".to_owned(),
    });
    let history = report.history.as_ref().filter(|history| !history.points.is_empty());
    parts.extend(history.map(|history| charts(&history.points, range)));
    let missing = report.history.as_ref().map_or(missing, |history| &history.missing);
    if !missing.is_empty() {
        let lines =
            missing.iter().map(|it| format!("No figures from {}: {}.\n", it.name, it.error));
        parts.push(lines.collect());
    }
    parts.join("\n")
}

fn table(
    rows: &[UsageRow],
    first: &str,
    last: &str,
    last_cell: impl Fn(&UsageRow) -> String,
) -> Option<String> {
    let mut table = Table::new(&[first, "CPU", "MEMORY", "NET IN/OUT", "I/O R/W", last]);
    let pair = |one: f32, other: f32| format!("{}/{}", bytes(one.into()), bytes(other.into()));
    for row in rows {
        let net = pair(row.used.network_in, row.used.network_out);
        let io = pair(row.used.disk_read, row.used.disk_write);
        table.row([&row.name, &cpu(row), &memory(row), &net, &io, &last_cell(row)]);
    }
    (!rows.is_empty()).then(|| table.render())
}

/// Used, reserved and available cores.
pub(super) fn cpu(row: &UsageRow) -> String {
    let amount = |cores: f64| {
        if cores == 0.0 { "-".to_owned() } else { ((cores * 1e3).round() / 1e3).to_string() }
    };
    format!("{:.2}/{}/{}", row.used.cpu, amount(row.reserved.cpu), amount(row.capacity.cpu))
}

/// Used, reserved and available memory.
pub(super) fn memory(row: &UsageRow) -> String {
    let amount = |number: u64| if number == 0 { "-".to_owned() } else { bytes(number as f64) };
    format!(
        "{}/{}/{}",
        bytes(row.used.memory.into()),
        amount(row.reserved.memory),
        amount(row.capacity.memory)
    )
}

fn charts(points: &[UsagePoint], range: &str) -> String {
    type Figure = (&'static str, fn(&UsageSample) -> f32, fn(f64) -> String);
    let rate = |number| bytes(number) + "/s";
    let figures: [Figure; 7] = [
        ("CPU", |s| s.cpu, |cores| format!("{cores:.2}")),
        ("Memory", |s| s.memory, bytes),
        ("Network in", |s| s.network_in, rate),
        ("Network out", |s| s.network_out, rate),
        ("Disk read", |s| s.disk_read, rate),
        ("Disk write", |s| s.disk_write, rate),
        ("Disk space", |s| s.disk, bytes),
    ];
    // Only nodes have the last one.
    let count = figures.len() - usize::from(points.iter().all(|point| point.used.disk == 0.0));
    let span = if range == "day" { UsageRange::Day } else { UsageRange::Hour }.seconds();
    let now = jiff::Timestamp::now().as_second().unsigned_abs();
    let mut table = Table::new(&["", &format!("LAST {}", range.to_uppercase()), "AVERAGE", "PEAK"]);
    for (name, value, show) in &figures[..count] {
        let values: Vec<(u64, f32)> =
            points.iter().map(|p| (now.saturating_sub(p.time), value(&p.used))).collect();
        let peak = values.iter().map(|(_, value)| *value).fold(0.0, f32::max);
        let average = values.iter().map(|(_, value)| value).sum::<f32>() / values.len() as f32;
        table.row([
            *name,
            &sparkline(&values, span, peak),
            &show(average.into()),
            &show(peak.into()),
        ]);
    }
    table.render()
}

/// Values by their age in seconds, the newest on the right. A dot marks a time without a value.
fn sparkline(values: &[(u64, f32)], span: u64, peak: f32) -> String {
    const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let bar = |column: u64| {
        let within = values.iter().filter(|(age, _)| age * CHART_WIDTH / span == column);
        let highest = within.map(|(_, value)| *value).reduce(f32::max);
        highest.map_or('·', |value| BARS[((value / peak * 7.0).round() as usize).min(7)])
    };
    (0..CHART_WIDTH).rev().map(bar).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_tells_zero_from_unknown() {
        assert!(sparkline(&[(400, 0.0), (130, 4.0), (0, 7.0)], 3_600, 7.0).ends_with("··▁·▅█"));
        assert!(sparkline(&[(0, 0.0)], 3_600, 0.0).ends_with("·▁"));
    }
}
