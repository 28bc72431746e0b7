//! Writes what a run leaves behind: its verdict, its timeline, and a script that ends at the failure.

use std::fs;
use std::path::Path;

use anyhow::Result;
use sample_services::timeline::{Period, Sample, Timeline};

use crate::judge::known;
use crate::run::{Run, Subject};
use crate::script::Script;

/// Returns the verdict, and whether the run passed.
pub fn write(
    run: &Run,
    mut script: Script,
    title: &str,
    directory: &Path,
) -> Result<(String, bool)> {
    let count = |of: fn(&Subject) -> usize| run.subjects.iter().map(of).sum::<usize>();
    let mut verdict = format!(
        "{title}: {} of {} steps, {} acknowledged writes, {} good backups, {} failed commands\n",
        run.steps.len(),
        script.steps.len(),
        count(|it| it.client.acknowledged().len()),
        count(|it| it.ledger.backups.len()),
        run.failed_commands,
    );
    for finding in &run.findings {
        verdict += &match known::cause(finding) {
            Some(cause) => format!("  known: step {}: {cause}\n", finding.step_number),
            None => format!("  FAILED: {finding}\n"),
        };
    }
    fs::write(directory.join("verdict.txt"), &verdict)?;

    let first_failure = run.findings.iter().find(|it| known::cause(it).is_none());
    if let Some(finding) = first_failure {
        script.steps.truncate(finding.step_number);
        let comment = finding.to_string().replace('\n', " ");
        fs::write(directory.join("failure.txt"), format!("# {comment}\n{script}"))?;
    }
    run.shell.save_logs(directory)?;
    let page = timeline(run, title, &verdict).html().unwrap_or_default();
    fs::write(directory.join("report.html"), page)?;
    Ok((verdict, first_failure.is_none()))
}

fn timeline(run: &Run, title: &str, verdict: &str) -> Timeline {
    let statuses = run.monitor.record().statuses;
    let health = statuses.windows(2).map(|pair| Period {
        what: pair[0].health.clone().unwrap_or_else(|| "silent".into()),
        from_ms: pair[0].at_ms,
        to_ms: pair[1].at_ms,
    });
    let series = run.subjects.iter().map(|subject| {
        let samples = subject.client.writes().into_iter().map(|it| Sample {
            at_ms: it.sent_ms,
            took_ms: it.ended_ms.abs_diff(it.sent_ms),
            succeeded: it.is_acknowledged,
        });
        (subject.service.name(), samples.collect())
    });
    Timeline {
        title: format!("Torture, {title}"),
        verdict: verdict.to_owned(),
        faults: run.steps.clone(),
        health: health.collect(),
        series: series.collect(),
    }
}
