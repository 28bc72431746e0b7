//! The page of a chaos run: errors and latency over time, with the faults behind them.
//!
//! It is one file without scripts, so a pipeline can keep it as an artifact.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

use super::load::{Sample, Target, read_lines};

/// The time that one point stands for: some requests, but less than a fault.
const BUCKET_MS: i64 = 3000;

#[derive(clap::Args)]
pub struct Options {
    /// The run's seed, for the title
    #[arg(long)]
    seed: u64,
    /// Has requests.jsonl, faults.jsonl and audit.txt; gets report.html
    directory: PathBuf,
}

#[derive(serde::Deserialize)]
struct Fault {
    what: String,
    from_ms: i64,
    to_ms: i64,
}

struct Run {
    start_ms: i64,
    length_ms: i64,
    faults: Vec<Fault>,
    /// By their class in the style sheet.
    series: [(&'static str, Vec<Sample>); 2],
}

pub fn run(Options { seed, directory }: &Options) -> Result<()> {
    let mut samples: Vec<Sample> = read_lines(&directory.join("requests.jsonl"))?;
    samples.sort_by_key(|sample| sample.at_ms);
    let (first, last) = samples.first().zip(samples.last()).context("there were no requests")?;
    let (start_ms, length_ms) = (first.at_ms, last.at_ms - first.at_ms + BUCKET_MS);
    let (orders, catalogue) = samples
        .into_iter()
        .partition(|sample| matches!(sample.target, Target::Order { .. } | Target::History));
    let faults = read_lines(&directory.join("faults.jsonl"))?;
    let run =
        Run { start_ms, length_ms, faults, series: [("catalogue", catalogue), ("orders", orders)] };

    let page = format!(
        include_str!("report.html"),
        style = include_str!("report.css"),
        seed = seed,
        audit = escape(&fs::read_to_string(directory.join("audit.txt"))?),
        errors = run.chart("Failed requests", &["0%", "25%", "50%", "75%", "100%"], |samples| {
            failures(samples) as f64 / samples.len() as f64
        }),
        latency = run.chart(
            "Latency, 95th percentile",
            &["1 ms", "10 ms", "100 ms", "1 s", "10 s"],
            |samples| { (p95_ms(samples).max(1) as f64).log10() / 4.0 }
        ),
        rows = run.rows(),
    );
    Ok(fs::write(directory.join("report.html"), page)?)
}

impl Run {
    /// `height` places a bucket between the first label, at 0, and the last, at 1.
    fn chart(&self, title: &str, labels: &[&str], height: fn(&[&Sample]) -> f64) -> String {
        let mut svg = format!(r#"<h2>{title}</h2><svg role="img" aria-label="{title}">"#);
        for (number, fault) in (1..).zip(&self.faults) {
            let x = self.x(fault.from_ms);
            let width = (self.x(fault.to_ms) - x).max(0.3);
            // In two rows, or they would overlap on a phone.
            let above = 4 + 11 * (number % 2);
            let what = escape(&fault.what);
            svg += &format!(
                r#"<rect x="{x:.1}%" width="{width:.1}%" height="100%"><title>{what}</title></rect>
                <text x="{x:.1}%" y="-{above}">{number}</text>"#
            );
        }
        for (index, label) in labels.iter().enumerate() {
            let y = 100 - 100 * index / (labels.len() - 1);
            svg += &format!(
                r#"<line x2="100%" y1="{y}%" y2="{y}%"/>
                <text x="-6" y="{y}%" dy="4" text-anchor="end">{label}</text>"#
            );
        }
        let tick_s = (self.length_ms as usize / 6000).max(1).next_multiple_of(10);
        for second in (0..=self.length_ms / 1000).step_by(tick_s) {
            let x = self.x(self.start_ms + second * 1000);
            svg += &format!(
                r#"<text x="{x:.1}%" y="100%" dy="18" text-anchor="middle">{second} s</text>"#
            );
        }
        svg += r#"<svg viewBox="0 0 100 100" preserveAspectRatio="none">"#;
        for (class, samples) in &self.series {
            svg += &format!(
                r#"<polyline class="{class}" points="{}"/>"#,
                self.points(samples, height)
            );
        }
        svg + "</svg></svg>"
    }

    fn points(&self, samples: &[Sample], height: fn(&[&Sample]) -> f64) -> String {
        let mut buckets = BTreeMap::<_, Vec<_>>::new();
        for sample in samples {
            buckets.entry((sample.at_ms - self.start_ms) / BUCKET_MS).or_default().push(sample);
        }
        let point = |(index, samples): (i64, Vec<_>)| {
            let x = self.x(self.start_ms + index * BUCKET_MS + BUCKET_MS / 2);
            format!("{x:.1},{:.1} ", 100.0 * (1.0 - height(&samples).min(1.0)))
        };
        buckets.into_iter().map(point).collect()
    }

    /// A fault's row counts the requests until the next fault, so it includes the recovery.
    fn rows(&self) -> String {
        let mut rows = String::new();
        for (number, fault) in (1..).zip(&self.faults) {
            let until_ms = self.faults.get(number).map_or(i64::MAX, |next| next.from_ms);
            rows += &self.row(&format!("{number}. {}", fault.what), fault.from_ms..until_ms);
        }
        rows + &self.row("The whole run", self.start_ms..i64::MAX)
    }

    fn row(&self, title: &str, period_ms: std::ops::Range<i64>) -> String {
        let cells = self.series.each_ref().map(|(_, samples)| {
            let samples: Vec<_> =
                samples.iter().filter(|sample| period_ms.contains(&sample.at_ms)).collect();
            format!("<td>{} of {}<td>{} ms", failures(&samples), samples.len(), p95_ms(&samples))
        });
        format!("<tr><td>{}{}\n", escape(title), cells.concat())
    }

    /// In percent of the width.
    fn x(&self, at_ms: i64) -> f64 {
        (100.0 * (at_ms - self.start_ms) as f64 / self.length_ms as f64).clamp(0.0, 100.0)
    }
}

fn failures(samples: &[&Sample]) -> usize {
    samples.iter().filter(|sample| !sample.succeeded()).count()
}

fn p95_ms(samples: &[&Sample]) -> u64 {
    let mut times: Vec<_> = samples.iter().map(|sample| sample.took_ms).collect();
    times.sort_unstable();
    times.get(times.len() * 95 / 100).copied().unwrap_or(0)
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
