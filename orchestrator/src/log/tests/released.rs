//! The logs of the releases, replayed against the snapshots that each release made of them.
//!
//! A failure here means that `apply` has changed for a released level. No Raft runs, so the
//! addresses in these logs are never contacted.

use std::io::Read as _;
use std::path::Path;
use std::sync::Arc;

use model::FeatureLevel;
use model::object::Revision;
use openraft::EntryPayload;
use orchestrator_core::state::Digester;
use orchestrator_core::{Batch, Command, Entry, State, backup};
use serde_json::Value;

use crate::log::seal::{DATA_KEY, Seal};
use crate::log::snapshot::Snapshots;
use crate::log::store::Store;

const RELEASES: [(&str, FeatureLevel); 3] =
    [("dfe08d7", FeatureLevel::V1), ("11aa27a", FeatureLevel::V2), ("a9e1dc0d", FeatureLevel::V3)];

struct Recording {
    /// As this version reads it from the disk.
    level: FeatureLevel,
    entries: Vec<(Revision, Entry)>,
    /// The release's state after them.
    snapshot: Vec<u8>,
}

impl Recording {
    async fn of(release: &str) -> Recording {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released").join(release);
        let file = std::fs::File::open(path.join("log.tar.gz")).expect("it is checked in");
        let place = tempfile::tempdir().expect("a folder");
        tar::Archive::new(flate2::read::GzDecoder::new(file)).unpack(&place).expect("unpacked");
        let folder = place.path().join("swarmctl/manager");
        let seal = Arc::new(Seal::open(&folder.join(DATA_KEY), None).expect("its key"));
        let open = || Store::open(&folder.join("log.redb"), seal.clone()).expect("its log");
        // Twice, because opening a disk must not change its level.
        open().close().await;
        let store = open();
        let snapshots = Snapshots::open(&folder.join("snapshots"), seal).expect("its snapshots");
        let (meta, file) = snapshots.current().expect("readable").expect("a snapshot");
        let mut snapshot = Vec::new();
        snapshots.reader(&file.path).expect("readable").read_to_end(&mut snapshot).expect("whole");
        let entries = store.entries(0, meta.last_log_id.expect("a position").index).await;
        let entries = entries.expect("the whole log").into_iter().filter_map(|entry| {
            let EntryPayload::Normal(text) = entry.payload else { return None };
            Some((Revision(entry.log_id.index), serde_json::from_slice(&text.0).expect("an entry")))
        });
        let level = store.level();
        store.close().await;
        Recording { level, entries: entries.collect(), snapshot }
    }

    /// The state, and the number of refused commands.
    fn replay(&self, level: FeatureLevel) -> (State, usize) {
        let mut state = State::empty(level);
        let responses =
            self.entries.iter().flat_map(|(at, entry)| state.apply(*at, entry).responses);
        let refused = responses.filter(Result::is_err).count();
        (state, refused)
    }
}

/// The release finds all its fields in our snapshot, and ignores others.
fn assert_contains(ours: &Value, theirs: &Value, path: &str) {
    match (ours, theirs) {
        (Value::Object(_), Value::Object(theirs)) => {
            theirs
                .iter()
                .for_each(|(key, it)| assert_contains(&ours[key], it, &format!("{path}.{key}")));
        }
        (Value::Array(ours), Value::Array(theirs)) if ours.len() == theirs.len() => {
            ours.iter().zip(theirs).for_each(|(ours, theirs)| assert_contains(ours, theirs, path));
        }
        _ => assert_eq!(ours, theirs, "{path}"),
    }
}

#[tokio::test]
async fn released_log_replays_to_the_released_state() {
    for (release, level) in RELEASES {
        let recording = Recording::of(release).await;
        assert_eq!(recording.level, level, "{release}");
        let (state, refused) = recording.replay(level);
        // From level 3 on, invalid specs are refused before the log.
        assert!(refused > 50 || level >= FeatureLevel::V3, "{release}: only {refused} refusals");
        let json = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).expect("JSON");
        assert_contains(&json(&state.to_bytes()), &json(&recording.snapshot), release);
        let saved = State::from_bytes_at(&recording.snapshot, level).expect("a state");
        assert!(state == saved, "{release}: {:?}", state.differences(&saved));
        assert_eq!(Digester::default().digest(&state), Digester::default().digest(&saved));
    }
}

#[tokio::test]
async fn released_log_differs_under_the_other_release() {
    // The entries of later releases name their level.
    let unnamed = [RELEASES[0], RELEASES[1]];
    for (release, _) in unnamed {
        let recording = Recording::of(release).await;
        let [first, second] = unnamed.map(|(_, level)| recording.replay(level).0);
        assert!(first.differences(&second).contains("service web"), "{release}");
    }
}

#[tokio::test]
async fn finalize_keeps_all_objects_of_a_released_state() {
    for (release, level) in RELEASES {
        let (before, _) = Recording::of(release).await.replay(level);
        let commands = vec![Command::RaiseLevel { to: FeatureLevel::LATEST }];
        let entry = before.entry(before.clock(), Batch { commands, base: None });
        let mut after = before.clone();
        assert!(after.apply(before.revision(), &entry).responses[0].is_ok());
        after.verify().expect("consistent");
        let mut saved = backup::take(&after);
        if level < FeatureLevel::V3 {
            // Its backups lack the places of volumes.
            saved.volumes.clear();
        }
        assert!(saved == backup::take(&before), "{release}");
        assert!(after.tasks().eq(before.tasks()), "{release}");
        assert!(State::from_bytes(&after.to_bytes()).expect("a state") == after, "{release}");
    }
}
