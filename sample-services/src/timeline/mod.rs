//! The page of a run under faults: errors and latency over time, with the faults behind them.
//!
//! It is one file without scripts, so a pipeline can keep it as an artifact.

use std::collections::BTreeMap;

/// The time that one point stands for: some requests, but less than a fault.
const BUCKET_MS: i64 = 3000;

/// Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub at_ms: i64,
    pub took_ms: u64,
    pub succeeded: bool,
}

#[derive(Clone, Debug, serde::Deserialize)]
pub struct Period {
    pub what: String,
    pub from_ms: i64,
    pub to_ms: i64,
}

pub struct Timeline {
    pub title: String,
    pub verdict: String,
    pub faults: Vec<Period>,
    /// What `swarmctl status` said, if it was asked.
    pub health: Vec<Period>,
    /// The requests to each target, by its name.
    pub series: Vec<(String, Vec<Sample>)>,
}

struct Page<'a> {
    timeline: &'a Timeline,
    start_ms: i64,
    length_ms: i64,
}

impl Timeline {
    /// `None` if there were no requests.
    #[must_use]
    pub fn html(&self) -> Option<String> {
        let times = || self.series.iter().flat_map(|(_, samples)| samples).map(|it| it.at_ms);
        let start_ms = times().min()?;
        let page =
            Page { timeline: self, start_ms, length_ms: times().max()? - start_ms + BUCKET_MS };
        let names = |format: fn(usize, String) -> String| -> String {
            self.series.iter().enumerate().map(|(index, it)| format(index, escape(&it.0))).collect()
        };
        Some(format!(
            include_str!("page.html"),
            style = include_str!("style.css"),
            title = escape(&self.title),
            verdict = escape(&self.verdict),
            legend = names(|index, name| format!(
                r#" <b class="s{index}"><svg><line x2="100%" y1="50%" y2="50%"/></svg> {name}</b>"#
            )),
            health = page.health(),
            errors =
                page.chart("Failed requests", &["0%", "25%", "50%", "75%", "100%"], |samples| {
                    failures(samples) as f64 / samples.len() as f64
                }),
            latency = page.chart(
                "Latency, 95th percentile",
                &["1 ms", "10 ms", "100 ms", "1 s", "10 s"],
                |samples| { (p95_ms(samples).max(1) as f64).log10() / 4.0 }
            ),
            headings = names(|index, name| format!(
                r#"<th class="s{index}">{name} failed<th class="s{index}">p95"#
            )),
            rows = page.rows(),
        ))
    }
}

impl Page<'_> {
    fn health(&self) -> String {
        let bands = self.timeline.health.iter().map(|Period { what, from_ms, to_ms }| {
            let (what, x) = (escape(what), self.x(*from_ms));
            let width = self.x(*to_ms) - x;
            format!(
                r#"<rect class="{what}" x="{x:.2}%" width="{width:.2}%" height="100%"><title>{what}</title></rect>"#
            )
        });
        let bands: String = bands.collect();
        if bands.is_empty() {
            return bands;
        }
        let key = ["healthy", "changing", "warning", "critical", "silent"].map(|it| {
            format!(r#" <svg><rect class="{it}" width="100%" height="100%"/></svg> {it}"#)
        });
        format!(
            r#"<h2>Status</h2><p>{}</p><svg class="strip" role="img" aria-label="Status">{bands}</svg>"#,
            key.concat()
        )
    }

    /// `height` places a bucket between the first label, at 0, and the last, at 1.
    fn chart(&self, title: &str, labels: &[&str], height: fn(&[&Sample]) -> f64) -> String {
        let mut svg = format!(r#"<h2>{title}</h2><svg role="img" aria-label="{title}">"#);
        for (number, fault) in (1..).zip(&self.timeline.faults) {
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
        for (index, (_, samples)) in self.timeline.series.iter().enumerate() {
            svg += &format!(
                r#"<polyline class="s{index}" points="{}"/>"#,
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
        for (number, fault) in (1..).zip(&self.timeline.faults) {
            let until_ms = self.timeline.faults.get(number).map_or(i64::MAX, |next| next.from_ms);
            rows += &self.row(&format!("{number}. {}", fault.what), fault.from_ms..until_ms);
        }
        rows + &self.row("The whole run", self.start_ms..i64::MAX)
    }

    fn row(&self, title: &str, period_ms: std::ops::Range<i64>) -> String {
        let cells = self.timeline.series.iter().map(|(_, samples)| {
            let samples: Vec<_> =
                samples.iter().filter(|sample| period_ms.contains(&sample.at_ms)).collect();
            format!("<td>{} of {}<td>{} ms", failures(&samples), samples.len(), p95_ms(&samples))
        });
        format!("<tr><td>{}{}\n", escape(title), cells.collect::<String>())
    }

    /// In percent of the width.
    fn x(&self, at_ms: i64) -> f64 {
        (100.0 * (at_ms - self.start_ms) as f64 / self.length_ms as f64).clamp(0.0, 100.0)
    }
}

fn failures(samples: &[&Sample]) -> usize {
    samples.iter().filter(|sample| !sample.succeeded).count()
}

fn p95_ms(samples: &[&Sample]) -> u64 {
    let mut times: Vec<_> = samples.iter().map(|sample| sample.took_ms).collect();
    times.sort_unstable();
    times.get(times.len() * 95 / 100).copied().unwrap_or(0)
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}
