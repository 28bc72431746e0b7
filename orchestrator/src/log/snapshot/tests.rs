//! Tests that snapshots are atomic, encrypted and verified.

use zeroize::Zeroizing;

use super::*;

fn open(folder: &Path) -> Snapshots {
    let seal = Seal::new(&Zeroizing::new([3; 32])).expect("random bytes");
    Snapshots::open(folder, Arc::new(seal)).expect("a folder of snapshots")
}

fn meta(index: u64) -> SnapshotMeta {
    let leader_id = crate::log::types::CommittedLeader { term: 1, node_id: 7.into() };
    SnapshotMeta {
        last_log_id: Some(crate::log::types::LogId { leader_id, index }),
        ..SnapshotMeta::default()
    }
}

fn add(snapshots: &Snapshots, index: u64, content: &[u8]) {
    let file = snapshots.write(&meta(index), |out| out.write_all(content)).expect("written");
    snapshots.keep(&meta(index), file).expect("kept");
}

fn content(snapshots: &Snapshots) -> Option<Vec<u8>> {
    let (_, file) = snapshots.current().expect("a readable folder")?;
    let mut content = Vec::new();
    snapshots.reader(&file.path).ok()?.read_to_end(&mut content).ok()?;
    Some(content)
}

#[test]
fn the_newest_snapshot_reads_back() {
    let folder = tempfile::tempdir().expect("a folder");
    let snapshots = open(folder.path());
    let long = vec![5; PIECE_BYTES * 2 + 17];
    add(&snapshots, 9, b"old");
    add(&snapshots, 10, &long);
    assert_eq!(content(&snapshots), Some(long.clone()));
    assert_eq!(content(&open(folder.path())), Some(long));
}

#[test]
fn a_torn_snapshot_is_set_aside_for_the_one_before() {
    for cut in [0, 1, 40, 300, PIECE_BYTES + 200, 2 * PIECE_BYTES + 300] {
        let folder = tempfile::tempdir().expect("a folder");
        let snapshots = open(folder.path());
        add(&snapshots, 1, b"old");
        add(&snapshots, 2, &vec![5; PIECE_BYTES * 2 + 17]);
        let (_, newest) = snapshots.current().expect("readable").expect("a snapshot");
        let file = File::options().write(true).open(&newest.path).expect("the file");
        let length = file.metadata().expect("its length").len();
        assert!((cut as u64) < length);
        file.set_len(cut as u64).expect("cut");
        assert_eq!(content(&open(folder.path())), Some(b"old".to_vec()), "cut at {cut}");
    }
}

#[test]
fn closing_waits_for_the_snapshot_that_is_being_made() {
    let folder = tempfile::tempdir().expect("a folder");
    let snapshots = Arc::new(open(folder.path()));
    let held = snapshots.hold().expect("open");
    let closing = std::thread::spawn({
        let snapshots = snapshots.clone();
        move || {
            snapshots.close();
            fs::read_dir(&snapshots.folder).expect("the folder").count()
        }
    });
    add(&snapshots, 1, b"x");
    drop(held);
    assert_eq!(closing.join().expect("closed"), 1);
    assert!(snapshots.hold().is_err());
}

#[test]
fn no_more_than_two_snapshots_stay() {
    let folder = tempfile::tempdir().expect("a folder");
    let snapshots = open(folder.path());
    for index in 0..5 {
        add(&snapshots, index, b"x");
    }
    drop(snapshots.write(&meta(6), |out| out.write_all(b"never kept")).expect("written"));
    assert_eq!(fs::read_dir(folder.path()).expect("the folder").count(), RETAINED_SNAPSHOTS);
}

#[test]
fn a_snapshot_of_a_newer_version_is_refused_and_stays() {
    let folder = tempfile::tempdir().expect("a folder");
    add(&open(folder.path()), 1, b"old");
    let newer = folder.path().join("00000000000000000002-00000000000000000001.snapshot");
    let text = format!("{{\"format\":\"{FORMAT}\",\"version\":2,\"meta\":[]}}\nwhatever");
    fs::write(&newer, &text).expect("written");
    let seal = Seal::new(&Zeroizing::new([3; 32])).expect("random bytes");
    let refused = Snapshots::open(folder.path(), Arc::new(seal)).err().expect("refused");
    assert!(refused.to_string().contains("has format 2, this program reads 1"), "{refused}");
    assert_eq!(fs::read_to_string(&newer).expect("still there"), text);
}
