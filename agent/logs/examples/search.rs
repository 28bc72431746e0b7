//! Measures a search of 1 GiB of logs beside `zstd -dc | grep`. Run it with `--release`.

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use log_store::{Line, LogSource, LogStore, TaskWriter};
use model::wire::logs::LogSearch;

const ROUNDS: usize = 3;

fn main() -> std::io::Result<()> {
    let home = tempfile::tempdir()?;
    let store = Arc::new(LogStore::new(home.path().to_owned()));
    let mut writer = TaskWriter::resume(store.clone(), LogSource::default(), 0);
    let (mut numbers, mut bytes) = (1_u64.., 0);
    while bytes < 1 << 30 {
        let lines = Vec::from_iter(numbers.by_ref().take(1_000).map(line));
        bytes += lines.iter().map(|line| line.text.len() + 1).sum::<usize>();
        writer.append(&lines)?;
    }
    writer.seal()?;
    let all = LogSearch { limit: 5_000, max_bytes: 1 << 20, ..LogSearch::default() };
    for (grep, search) in [
        ("-F error", LogSearch { text: "error".into(), ..all.clone() }),
        (
            "-E 'err(or)?.*ms.:[0-9]+'",
            LogSearch { pattern: "err(or)?.*ms.:[0-9]+".into(), ..all.clone() },
        ),
        (
            r#"-F '"level":"error"'"#,
            LogSearch { fields: vec![("level".into(), "error".into())], ..all },
        ),
    ] {
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            let began = Instant::now();
            let found = store.search(&search, began + Duration::from_secs(600))?.lines.len();
            times[0].push(began.elapsed());
            let (script, began) =
                (format!("zstd -dc */*.zst | LC_ALL=C grep -c {grep}"), Instant::now());
            let peer = Command::new("sh").args(["-c", &script]).current_dir(&home).output()?;
            times[1].push(began.elapsed());
            assert_eq!(String::from_utf8_lossy(&peer.stdout).trim(), found.to_string());
        }
        times.iter_mut().for_each(|times| times.sort());
        let [ours, theirs] = times.map(|times| times[ROUNDS / 2].as_secs_f64());
        println!("grep {grep}: {ours:.2} s, peer {theirs:.2} s, ratio {:.2}", ours / theirs);
    }
    let status = std::fs::read_to_string("/proc/self/status")?;
    println!("{}", status.lines().find(|line| line.starts_with("VmHWM")).unwrap_or_default());
    Ok(())
}

fn line(number: u64) -> Line {
    let id = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let level = if number.is_multiple_of(50_000) { "error" } else { "info" };
    let (order, ms) = (id % 100_000, id % 997);
    let text = format!(
        r#"{{"level":"{level}","message":"request served","path":"/orders/{order}","ms":{ms},"trace":"{id:016x}"}}"#
    );
    Line { nanos: number * 1_000_003, stderr: false, text: text.into() }
}
