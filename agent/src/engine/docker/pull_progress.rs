//! Tells a dead pull from a queued one by the engine's progress lines. No I/O, no clock.
//!
//! An engine downloads a few layers at a time for all its pulls together. The classic image store
//! says `Waiting` of a queued layer, and nothing of a stalled one. The containerd store says nothing
//! of a queued layer, and repeats the last line of a stalled one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::Value;

use crate::engine::{EngineError, EngineResult};

/// For a download that has begun.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// For a pull that may be queued. Longer, so that it outlasts a dead pull ahead of it.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(150);
/// Older containerd stores unpack layers without a word.
const UNPACK_TIMEOUT: Duration = Duration::from_secs(900);

/// When any of this agent's pulls last received bytes.
#[derive(Default)]
pub(super) struct Downloads(Mutex<Option<Instant>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum LayerPhase {
    Announced,
    Waiting,
    Downloading,
    Unpacking,
    /// Also for lines that are not about a layer.
    Other,
}

/// How far one pull has come.
pub(super) struct PullProgress {
    image: String,
    /// Each with its count of bytes or seconds.
    layers: BTreeMap<String, (LayerPhase, u64)>,
    advanced_at: Instant,
    downloads: Arc<Downloads>,
}

impl PullProgress {
    pub(super) fn new(image: &str, downloads: Arc<Downloads>, now: Instant) -> PullProgress {
        PullProgress {
            image: image.to_owned(),
            layers: BTreeMap::new(),
            advanced_at: now,
            downloads,
        }
    }

    /// Handles a progress line; an error in it ends the pull.
    pub(super) fn read(&mut self, line: &[u8], now: Instant) -> EngineResult<()> {
        let Ok(line) = serde_json::from_slice::<Value>(line) else { return Ok(()) };
        // `error` is the older form of the same.
        let error = line["errorDetail"]["message"].as_str().or(line["error"].as_str());
        if let Some(message) = error {
            return Err(EngineError::Refused { status: 500, message: message.to_owned() });
        }
        let Some((id, status)) = line["id"].as_str().zip(line["status"].as_str()) else {
            return Ok(());
        };
        let current = line["progressDetail"]["current"].as_u64().unwrap_or(0);
        let phase = match status {
            "Downloading" if current > 0 => LayerPhase::Downloading,
            "Downloading" | "Pulling fs layer" => LayerPhase::Announced,
            retry if retry.starts_with("Retrying") => LayerPhase::Announced,
            "Waiting" => LayerPhase::Waiting,
            "Download complete" | "Extracting" => LayerPhase::Unpacking,
            _ => LayerPhase::Other,
        };
        if self.layers.insert(id.to_owned(), (phase, current)) != Some((phase, current)) {
            self.advanced_at = now;
            if phase == LayerPhase::Downloading {
                *self.downloads.0.lock() = Some(now);
            }
        }
        Ok(())
    }

    /// Fails if the pull is dead. That is a refusal, so the task shows it and another node is tried.
    pub(super) fn check(&self, now: Instant) -> EngineResult<()> {
        let has = |wanted: LayerPhase| self.layers.values().any(|(phase, _)| *phase == wanted);
        let own = self.advanced_at;
        let any = self.downloads.0.lock().unwrap_or(own).max(own);
        let (since, limit) = if has(LayerPhase::Downloading) {
            (own, STALL_TIMEOUT)
        } else if has(LayerPhase::Announced) {
            (any, QUEUE_TIMEOUT)
        } else if has(LayerPhase::Waiting) {
            // Perhaps behind a pull that is not ours.
            return Ok(());
        } else if has(LayerPhase::Unpacking) {
            (own, UNPACK_TIMEOUT)
        } else {
            (any, QUEUE_TIMEOUT)
        };
        if now.duration_since(since) < limit {
            return Ok(());
        }
        let message = format!(
            "the pull of {} made no progress for {limit:?}; check the registry and this node's connection to it",
            self.image
        );
        Err(EngineError::Refused { status: 504, message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn say(pull: &mut PullProgress, status: &str, current: u64, now: Instant) {
        let line = serde_json::json!({"id": "a", "status": status, "progressDetail": {"current": current}});
        pull.read(line.to_string().as_bytes(), now).expect("no error");
    }

    /// The second in which a pull that repeats one line ends, while another advances for `busy` seconds.
    fn end(status: &str, current: u64, busy: u64) -> Option<u64> {
        let (start, downloads) = (Instant::now(), Arc::<Downloads>::default());
        let [mut pull, mut other] =
            ["web", "db"].map(|image| PullProgress::new(image, downloads.clone(), start));
        (0..1_000).find(|second: &u64| {
            let now = start + Duration::from_secs(*second);
            say(&mut pull, status, current, now);
            say(&mut other, "Downloading", busy.min(*second), now);
            pull.check(now).is_err()
        })
    }

    #[test]
    fn download_that_repeats_its_count_ends() {
        assert_eq!(end("Downloading", 3, 500), Some(120));
    }

    #[test]
    fn queued_pull_waits_while_another_advances() {
        assert_eq!(end("Pulling fs layer", 0, 0), Some(150));
        assert_eq!(end("Pulling fs layer", 0, 500), Some(650));
        assert_eq!(end("Waiting", 0, 0), None);
    }

    #[test]
    fn silent_unpacking_gets_more_time() {
        assert_eq!(end("Download complete", 0, 0), Some(900));
    }

    #[test]
    fn error_in_either_form_ends_the_pull() {
        for line in
            [r#"{"errorDetail":{"message":"no space left"}}"#, r#"{"error":"no space left"}"#]
        {
            let mut pull = PullProgress::new("web", Arc::default(), Instant::now());
            let error = pull.read(line.as_bytes(), Instant::now()).expect_err("an error");
            assert_eq!(error.to_string(), "no space left");
        }
    }
}
