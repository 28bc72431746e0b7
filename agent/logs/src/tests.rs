//! Tests of the store on a real directory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::wire::logs::LogSearch;
use model::{Id, TaskId, Timestamp};

use crate::{Line, LogSource, LogStore, Retention, TaskWriter};

const SECOND: u64 = 1_000_000_000;

struct Host {
    store: Arc<LogStore>,
    _home: tempfile::TempDir,
}

impl Host {
    fn new() -> Host {
        let home = tempfile::tempdir().expect("a directory");
        Host { store: Arc::new(LogStore::new(home.path().join("logs"))), _home: home }
    }

    fn write(&self, service: &str, task: u8, lines: &[(u64, &str)]) -> TaskWriter {
        let (slot, task) = (task.to_string(), TaskId(Id(task.into())));
        let source = LogSource { stack: "../s".into(), service: service.into(), slot, task };
        let mut writer = TaskWriter::resume(self.store.clone(), source, u64::MAX);
        let line = |(at, text): &(u64, &str)| Line {
            nanos: at * SECOND,
            stderr: false,
            text: (*text).into(),
        };
        writer.append(&Vec::from_iter(lines.iter().map(line))).expect("written");
        writer
    }
}

/// All pages, as a manager merges them.
fn find(hosts: &[&Host], edit: impl FnOnce(&mut LogSearch)) -> Vec<String> {
    let (mut search, mut found) =
        (LogSearch { limit: 7, max_bytes: 400, ..LogSearch::default() }, Vec::new());
    edit(&mut search);
    loop {
        let deadline = Instant::now() + Duration::from_secs(3_600);
        let page = search.merge(
            hosts.iter().map(|it| it.store.search(&search, deadline).expect("readable")).collect(),
        );
        search.cursor = page.lines.last().map(|(position, _)| *position);
        found.extend(page.lines.into_iter().map(|(_, entry)| entry.text));
        if !page.more {
            return found;
        }
    }
}

#[test]
fn pages_of_several_hosts_have_each_line_once_and_in_order() {
    let (hosts, mut all) = ([&Host::new(), &Host::new()], Vec::new());
    for task in 1..=6_u8 {
        for part in 0..3 {
            let times = (1..9).map(|n| (part * 10 + n) * u64::from(task));
            let lines =
                Vec::from_iter(times.map(|at| {
                    (at, format!("{at:03} {task} {}", "x".repeat(at as usize * 37 % 450)))
                }));
            let borrowed = Vec::from_iter(lines.iter().map(|(at, text)| (*at, &**text)));
            let mut writer = hosts[usize::from(task % 2)].write("web", task, &borrowed);
            if part < 2 {
                writer.seal().expect("sealed");
            }
            all.extend(lines.into_iter().map(|(_, text)| text));
        }
    }
    all.sort();
    assert_eq!(find(&hosts, |_| {}), all);
    all.reverse();
    assert_eq!(find(&hosts, |it| it.newest = true), all);
}

#[test]
fn conditions_apply_to_the_text_of_single_lines() {
    let (host, json) = (Host::new(), r#"{"level":"error","http":{"status":500,"path":"\/a"}}"#);
    host.write("web", 1, &[(1, "a.b"), (2, "axb ERROR"), (3, ""), (4, json)]);
    host.write("db", 2, &[(5, "ready")]);
    let hosts = [&host];
    assert_eq!(find(&hosts, |it| it.text = "a.b".into()), ["a.b"]);
    assert_eq!(find(&hosts, |it| (it.text, it.ignore_case) = ("Error".into(), true)).len(), 2);
    for (pattern, count) in
        [("^a.b", 2), ("b$", 1), ("^$", 1), ("000", 0), (r"(?s)b.*R", 1), (r"b\s\d", 0)]
    {
        assert_eq!(find(&hosts, |it| it.pattern = pattern.into()).len(), count, "{pattern}");
    }
    for (key, value, count) in [
        ("level", "error", 1),
        ("http.status", "500", 1),
        ("http.path", "/a", 1),
        ("level", "err", 0),
    ] {
        assert_eq!(
            find(&hosts, |it| it.fields = vec![(key.into(), value.into())]).len(),
            count,
            "{key}"
        );
    }
    for (name, count) in
        [("db", 1), ("../s", 5), ("web.1", 4), ("web.2", 0), (&TaskId(Id(2)).to_string(), 1)]
    {
        assert_eq!(find(&hosts, |it| it.name = name.into()).len(), count, "{name}");
    }
    let range = (Some(Timestamp(2_000)), Some(Timestamp(3_000)));
    assert_eq!(find(&hosts, |it| (it.since, it.until) = range), ["axb ERROR", ""]);
}

#[test]
fn noisy_service_pushes_out_only_its_own_lines() {
    let host = Host::new();
    host.write("quiet", 1, &[(1, "first")]).seal().expect("sealed");
    for at in 10..30 {
        host.write("noisy", 2, &[(at, &at.to_string())]).seal().expect("sealed");
    }
    let retention = Retention { max_age: Duration::from_secs(100), max_bytes: 48 << 10 };
    host.store.prune(retention, 30 * SECOND).expect("pruned");
    assert_eq!(find(&[&host], |_| {}), ["first", "28", "29"]);
    host.store.prune(retention, 110 * SECOND).expect("pruned");
    assert_eq!(find(&[&host], |_| {}), ["28", "29"]);
}

#[test]
fn crash_loses_only_the_torn_line() -> std::io::Result<()> {
    let host = Host::new();
    host.write("web", 1, &[(1, "whole"), (2, "torn")]);
    let open = host.store.segments(&host.store.directories()?[0])?.remove(0);
    std::fs::File::options().write(true).open(open.path)?.set_len(open.bytes - 2)?;
    host.store.recover()?;
    assert_eq!(host.write("web", 1, &[]).last(), SECOND);
    assert_eq!(find(&[&host], |_| {}), ["whole"]);
    Ok(())
}

#[test]
fn long_lines_equal_times_and_a_corrected_clock_lose_nothing() {
    let (host, long) = (Host::new(), "x".repeat(3 << 20));
    host.write("web", 1, &[(900, &long), (900, "b"), (5, "a")]).seal().expect("sealed");
    assert!(find(&[&host], |_| {}).concat() == format!("a{long}b"));
}

#[test]
fn search_finds_nothing_outside_the_callers_stacks() {
    let host = Host::new();
    let _writer = host.write("web", 1, &[(1, "hello")]);
    let within = |stack: &str| {
        find(&[&host], |it| (it.name, it.stacks) = ("web".into(), Some(vec![stack.into()])))
    };
    assert_eq!(within("..*"), ["hello"]);
    assert!(within("shop").is_empty());
}
