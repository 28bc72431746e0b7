//! Collects samples, and prints their medians and ratios as a Markdown table.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Result;
use serde::Serialize;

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
        writeln!(out, "| what | swarmctl | peer | swarmctl / peer |\n|---|---|---|---|")?;
        for Measure { name, samples } in &self.measures {
            let Some(ours) = samples.get(SWARMCTL).map(|ours| median(ours)) else { continue };
            let (peers, ratios): (Vec<_>, Vec<_>) = samples
                .iter()
                .filter(|(system, _)| **system != SWARMCTL)
                .map(|(system, samples)| (system, median(samples)))
                .map(|(system, peer)| {
                    let ratio = if peer > 0.0 { format!("{:.2}", ours / peer) } else { "-".into() };
                    (format!("{system} {}", rounded(peer)), ratio)
                })
                .unzip();
            writeln!(
                out,
                "| {name} | {} | {} | {} |",
                rounded(ours),
                peers.join("; "),
                ratios.join("; ")
            )?;
        }
        Ok(())
    }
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
        assert!(
            report.to_string().ends_with("| Start: s | 2.0 | Swarm 4.0 | 0.50 |\n"),
            "{report}"
        );
    }
}
