//! Reads the host's counters from `/proc` (see proc(5)), and how full its file systems are.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use agent_core::usage::UsageCounters;

/// `USER_HZ`, the unit of `/proc/stat`, on x86-64 and ARM64.
const TICKS_PER_SECOND: f64 = 100.0;

/// How full a file system is, as `df` counts: blocks reserved for root are not available.
pub(super) struct FileSystem {
    pub path: String,
    pub device: u64,
    /// Bytes.
    pub used: u64,
    /// Bytes, used plus available.
    pub capacity: u64,
    pub space_percent: u8,
    pub inodes_percent: u8,
}

/// The file system of `path`, if it can be read.
pub(super) fn file_system(path: &Path) -> Option<FileSystem> {
    let stat = rustix::fs::statvfs(path).ok()?;
    let used = stat.f_blocks.saturating_sub(stat.f_bfree) * stat.f_frsize;
    let capacity = used + stat.f_bavail * stat.f_frsize;
    // Btrfs reports no inodes at all.
    let percent = |part: u64, all: u64| (part as f64 * 100.0 / all.max(1) as f64) as u8;
    Some(FileSystem {
        path: path.display().to_string(),
        device: path.metadata().ok()?.dev(),
        used,
        capacity,
        space_percent: percent(used, capacity),
        inodes_percent: percent(stat.f_files.saturating_sub(stat.f_ffree), stat.f_files),
    })
}

/// The host's counters, without disk space.
pub(super) fn counters() -> UsageCounters {
    let read = |name: &str| std::fs::read_to_string(format!("/proc/{name}")).unwrap_or_default();
    let (memory, paging) = (read("meminfo"), read("vmstat"));
    let kibibytes = |text: &str, key: &str| numbers(text, key).first().map_or(0.0, |n| n * 1024.0);
    let is_device = |name: &str| Path::new("/sys/class/net").join(name).join("device").exists();
    let (received, sent) = traffic(&read("net/dev"), is_device);
    UsageCounters {
        cpu_seconds: busy_seconds(&read("stat")),
        received,
        sent,
        read: kibibytes(&paging, "pgpgin "),
        written: kibibytes(&paging, "pgpgout "),
        memory: kibibytes(&memory, "MemTotal:") - kibibytes(&memory, "MemAvailable:"),
        disk: 0.0,
    }
}

/// The numbers on the first line that begins with `key`.
fn numbers(text: &str, key: &str) -> Vec<f64> {
    let line = text.lines().find_map(|line| line.strip_prefix(key)).unwrap_or("");
    line.split_whitespace().map_while(|word| word.parse().ok()).collect()
}

fn busy_seconds(stat: &str) -> f64 {
    match numbers(stat, "cpu ")[..] {
        [user, nice, system, _idle, _iowait, irq, softirq, ..] => {
            (user + nice + system + irq + softirq) / TICKS_PER_SECOND
        }
        _ => 0.0,
    }
}

/// Bytes received and sent by network cards. Bridges, tunnels and VLANs would count packets twice. A
/// host that is itself a container has no card, only a virtual `eth0`.
fn traffic(dev: &str, is_device: impl Fn(&str) -> bool) -> (f64, f64) {
    let is_uplink = |name: &str| {
        name.strip_prefix("eth").is_some_and(|n| n.parse::<u8>().is_ok()) || is_device(name)
    };
    let interfaces = dev.lines().filter_map(|line| line.trim_start().split_once(':'));
    interfaces.filter(|(name, _)| is_uplink(name)).fold(
        (0.0, 0.0),
        |(received, sent), (_, line)| {
            let fields = numbers(line, "");
            (received + fields.first().unwrap_or(&0.0), sent + fields.get(8).unwrap_or(&0.0))
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_and_virtual_interfaces_are_not_counted() {
        assert_eq!(busy_seconds("cpu  100 20 30 9000 500 40 10 7 0 0\ncpu0 1 1 1 1 1 1 1"), 2.0);
        let dev = "Inter-| Receive\n    lo: 9 0 0 0 0 0 0 0 9\n  eth0: 1 0 0 0 0 0 0 0 2\n\
                   eth0.5: 9 0 0 0 0 0 0 0 9\nenp1s0:10 0 0 0 0 0 0 0 20\n";
        assert_eq!(traffic(dev, |name| name == "enp1s0"), (11.0, 22.0));
    }
}
