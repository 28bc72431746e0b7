//! Writes the timeline of a chaos run from its files.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use sample_services::timeline::{self, Timeline};

use super::load::{Sample, Target, read_lines};

#[derive(clap::Args)]
pub struct Options {
    /// The run's seed, for the title
    #[arg(long)]
    seed: u64,
    /// Has requests.jsonl, faults.jsonl and audit.txt; gets report.html
    directory: PathBuf,
}

pub fn run(Options { seed, directory }: &Options) -> Result<()> {
    let (mut catalogue, mut orders) = (Vec::new(), Vec::new());
    for sample in read_lines::<Sample>(&directory.join("requests.jsonl"))? {
        let series = match sample.target {
            Target::Catalogue | Target::Product => &mut catalogue,
            Target::Order { .. } | Target::History => &mut orders,
        };
        let Sample { at_ms, took_ms, .. } = sample;
        series.push(timeline::Sample { at_ms, took_ms, succeeded: sample.succeeded() });
    }
    let timeline = Timeline {
        title: format!("Chaos run, seed {seed}"),
        verdict: fs::read_to_string(directory.join("audit.txt"))?,
        faults: read_lines(&directory.join("faults.jsonl"))?,
        health: Vec::new(),
        series: vec![("catalogue".into(), catalogue), ("orders".into(), orders)],
    };
    let page = timeline.html().context("there were no requests")?;
    Ok(fs::write(directory.join("report.html"), page)?)
}
