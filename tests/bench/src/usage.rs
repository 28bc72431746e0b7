//! CPU time and memory of lab hosts, from their control groups and processes.

use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

/// The control group of a lab, or of `LAB/HOST`: engines, orchestrator and containers together.
pub struct ControlGroup {
    name: String,
    /// The file that counts its CPU time.
    counter: PathBuf,
}

impl ControlGroup {
    pub fn of(lab: &str) -> Result<ControlGroup> {
        let name = format!("/swarmctl-lab/{lab}");
        // A new process joins the hierarchies of cgroup v1 one by one, so not every member will do.
        let counter = members(&name)?.iter().find_map(|(_, groups)| cpu_counter(groups, &name));
        Ok(ControlGroup {
            counter: counter.with_context(|| format!("no process in {name}"))?,
            name,
        })
    }

    pub fn cpu_seconds(&self) -> Result<f64> {
        let text = read_to_string(&self.counter)?;
        Ok(match field(&text, "usage_usec") {
            Some(microseconds) => microseconds / 1e6,
            None => text.trim().parse::<f64>()? / 1e9,
        })
    }

    /// Resident memory in MiB.
    pub fn memory(&self) -> Result<f64> {
        let all = members(&self.name)?.into_iter().map(|(path, _)| path);
        Ok(Processes(all.collect()).memory("VmRSS:"))
    }

    /// The processes of one program.
    pub fn program(&self, name: &str) -> Result<Processes> {
        let runs =
            |path: &PathBuf| path.join("exe").read_link().is_ok_and(|exe| exe.ends_with(name));
        let found: Vec<_> =
            members(&self.name)?.into_iter().map(|(path, _)| path).filter(runs).collect();
        ensure!(!found.is_empty(), "{name} does not run in {}", self.name);
        Ok(Processes(found))
    }
}

/// Directories below `/proc`.
pub struct Processes(Vec<PathBuf>);

impl Processes {
    /// A line of their `status`, in MiB. Pages that processes share count for each of them.
    pub fn memory(&self, line: &str) -> f64 {
        let statuses = self.0.iter().filter_map(|path| read_to_string(path.join("status")).ok());
        statuses.filter_map(|status| field(&status, line)).sum::<f64>() / 1024.0
    }

    pub fn descriptors(&self) -> usize {
        self.0.iter().flat_map(|path| read_dir(path.join("fd"))).flatten().count()
    }

    /// Nanoseconds of CPU time by thread. A process's own counter is too coarse for an idle one.
    pub fn thread_times(&self) -> BTreeMap<PathBuf, f64> {
        let threads =
            self.0.iter().flat_map(|path| read_dir(path.join("task"))).flatten().flatten();
        let time = |path: PathBuf| {
            let nanoseconds = field(&read_to_string(path.join("schedstat")).ok()?, "")?;
            Some((path, nanoseconds))
        };
        threads.filter_map(|thread| time(thread.path())).collect()
    }

    pub fn cpu_seconds_since(&self, before: &BTreeMap<PathBuf, f64>) -> f64 {
        let times = self.thread_times().into_iter();
        times.map(|(thread, time)| time - before.get(&thread).unwrap_or(&0.0)).sum::<f64>() / 1e9
    }
}

/// The file with the CPU time of group `name`, if the process with these groups is counted there.
fn cpu_counter(groups: &str, name: &str) -> Option<PathBuf> {
    let (line, mount, file) = match groups.lines().find(|line| line.contains("cpuacct")) {
        Some(line) => (line, "/sys/fs/cgroup/cpuacct", "cpuacct.usage"),
        None => (groups.trim(), "/sys/fs/cgroup", "cpu.stat"),
    };
    let (parent, _) = line.splitn(3, ':').nth(2)?.split_once(name)?;
    Some(format!("{mount}{parent}{name}/{file}").into())
}

/// The processes in and below a group, each with its list of groups.
fn members(name: &str) -> Result<Vec<(PathBuf, String)>> {
    let below = format!("{name}/");
    let member = |path: PathBuf| {
        let groups = read_to_string(path.join("cgroup")).ok()?;
        let is_member = groups.lines().any(|line| line.ends_with(name) || line.contains(&below));
        is_member.then_some((path, groups))
    };
    Ok(read_dir("/proc")?.flatten().filter_map(|entry| member(entry.path())).collect())
}

/// The number after `name` at the start of a line.
pub fn field(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_has_no_counter_before_it_has_joined_cpuacct() {
        assert_eq!(cpu_counter("3:memory:/lab/m1\n2:cpuacct:/\n", "/lab"), None);
        let counter = cpu_counter("3:memory:/lab/m1\n2:cpuacct:/a/lab/m1\n", "/lab");
        assert_eq!(counter, Some("/sys/fs/cgroup/cpuacct/a/lab/cpuacct.usage".into()));
    }
}
