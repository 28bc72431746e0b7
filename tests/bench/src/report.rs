//! Collects samples, and prints their medians, ranges, ratios and missed bounds as a Markdown table.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Result;
use serde::Serialize;

use crate::bounds::{self, Bound};
use crate::cluster::SWARMCTL;
use crate::usage::field;

#[derive(Default, Serialize)]
pub struct Report {
    cores: usize,
    /// The machine's load average before the run.
    load: f64,
    measures: Vec<Measure>,
}

#[derive(Serialize)]
struct Measure {
    name: String,
    /// By system, in the order of rounds.
    samples: BTreeMap<&'static str, Vec<f64>>,
}

impl Report {
    pub fn new() -> Result<Report> {
        Ok(Report {
            cores: std::thread::available_parallelism()?.get(),
            load: field(&std::fs::read_to_string("/proc/loadavg")?, "").unwrap_or_default(),
            measures: Vec::new(),
        })
    }

    pub fn add(&mut self, name: &str, system: &'static str, value: f64) {
        eprintln!("{name}: {system} {}", rounded(value));
        match self.measures.iter_mut().find(|measure| measure.name == name) {
            Some(measure) => measure.samples.entry(system).or_default().push(value),
            None => {
                let samples = BTreeMap::from([(system, vec![value])]);
                self.measures.push(Measure { name: name.to_owned(), samples });
            }
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{} cores, load average {} before the run\n", self.cores, self.load)?;
        writeln!(
            out,
            "| what | swarmctl | peer | swarmctl / peer | bound |\n|---|---|---|---|---|"
        )?;
        for Measure { name, samples } in &self.measures {
            let Some(own) = samples.get(SWARMCTL) else { continue };
            let (peers, ratios): (Vec<_>, Vec<_>) = samples
                .iter()
                .filter(|(system, _)| **system != SWARMCTL)
                .map(|(system, samples)| {
                    let ratio = median(own) / median(samples);
                    let ratio = if ratio.is_finite() { format!("{ratio:.2}") } else { "-".into() };
                    (format!("{system} {}", summary(samples)), ratio)
                })
                .unzip();
            let verdicts = bounds::of(name).map(|bound| {
                // One lost request is a miss, even if the other rounds have none.
                let ours =
                    if matches!(bound, Bound::Zero) { own.iter().sum() } else { median(own) };
                match bound.is_met(ours, |peer| samples.get(peer).map(|it| median(it))) {
                    Some(true) => format!("met: {bound}"),
                    Some(false) => format!("**MISSED**: {bound}"),
                    None => format!("not measured: {bound}"),
                }
            });
            let cells = [peers, ratios, verdicts.collect()].map(|it| it.join("; "));
            writeln!(out, "| {name} | {} | {} |", summary(own), cells.join(" | "))?;
        }
        Ok(())
    }
}

/// The median and, of several rounds, the range.
fn summary(samples: &[f64]) -> String {
    let [least, most] = [f64::min, f64::max].map(|pick| samples.iter().copied().reduce(pick));
    let range = least.zip(most).filter(|_| samples.len() > 1);
    let range = range.map(|(least, most)| format!(" ({} to {})", rounded(least), rounded(most)));
    rounded(median(samples)) + &range.unwrap_or_default()
}

fn median(samples: &[f64]) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted[(sorted.len() - 1) / 2].midpoint(sorted[sorted.len() / 2])
}

fn rounded(value: f64) -> String {
    let decimals =
        if value == 0.0 { 0 } else { usize::from(value < 100.0) + usize::from(value < 1.0) };
    format!("{value:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_compares_medians() {
        let mut report = Report::default();
        for (system, value) in
            [(SWARMCTL, 90.0), (SWARMCTL, 1.0), (SWARMCTL, 2.0), ("Swarm", 3.0), ("Swarm", 5.0)]
        {
            report.add("Start: s", system, value);
        }
        let row = "| Start: s | 2.0 (1.0 to 90.0) | Swarm 4.0 (3.0 to 5.0) | 0.50 |  |\n";
        assert!(report.to_string().ends_with(row), "{report}");
    }

    #[test]
    fn a_row_says_which_bounds_it_meets_misses_or_lacks_a_peer_for() {
        let mut report = Report::default();
        for (system, value) in [(SWARMCTL, 1.4), ("bare engines", 1.0), ("Nomad", 15.0)] {
            report.add("Container killed, until replaced: s", system, value);
        }
        for failed in [0.0, 0.0, 1.0] {
            report.add("50 hosts, update: failed requests", SWARMCTL, failed);
        }
        let verdicts = "| **MISSED**: at most 1.3 x bare engines; met: at most 1 x Nomad; \
            not measured: at most 1 x tuned Nomad |";
        assert!(report.to_string().contains(verdicts), "{report}");
        assert!(report.to_string().ends_with("| **MISSED**: 0 |\n"), "{report}");
    }
}
