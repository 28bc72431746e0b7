//! The paths of a lab's files on the machine.

use std::fs;
use std::path::PathBuf;

use super::names::{HostName, LabName};

/// Runtime files, lost when a lab goes down or the machine stops: sockets, the switch's namespace.
///
/// Fixed and short, because the path of a Unix socket has at most 107 bytes.
const RUN: &str = "/run/swarmctl-lab";

/// The search path for the machine's programs.
pub(super) const PROGRAM_PATH: &str =
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The API socket of a manager in a lab that runs on this machine.
#[must_use]
pub fn manager_socket() -> Option<PathBuf> {
    let entries = |folder: PathBuf| {
        fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    let managers = entries(RUN.into())
        .flat_map(entries)
        .filter(|run| run.join("swarmctl/manager.sock").exists());
    let sockets = managers.map(|run| HostPaths { disk: PathBuf::new(), run }.cluster_socket());
    sockets.filter(|socket| std::os::unix::net::UnixStream::connect(socket).is_ok()).min()
}

/// The two roots.
#[derive(Clone, Debug)]
pub(super) struct Paths {
    /// Hosts' disks and the labs' own files.
    pub state: PathBuf,
    /// Runtime directories.
    pub run: PathBuf,
}

impl Paths {
    pub(super) fn new(state: PathBuf) -> Self {
        Self { state, run: RUN.into() }
    }

    /// The labs of which there is a trace, sorted.
    pub(super) fn labs(&self) -> Vec<LabName> {
        let mut names: Vec<LabName> = [&self.state, &self.run]
            .into_iter()
            .filter_map(|root| fs::read_dir(root).ok())
            .flatten()
            .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
            .collect();
        names.retain(|name| self.has_lab_file(name) || self.lab_run(name).exists());
        names.sort();
        names.dedup();
        names
    }

    /// The file is the first that a lab writes and the last that it removes.
    fn has_lab_file(&self, lab: &LabName) -> bool {
        let file = self.lab_file(lab);
        file.exists() || file.with_extension("json.new").exists()
    }

    /// Refuses a directory that has the lab's name and other files: `--state-dir` can be any.
    pub(super) fn ensure_own(&self, lab: &LabName) -> anyhow::Result<()> {
        let state = self.lab_state(lab);
        let is_empty = fs::read_dir(&state).is_ok_and(|mut entries| entries.next().is_none());
        anyhow::ensure!(
            !state.exists() || is_empty || self.has_lab_file(lab),
            "{} is not a lab and is left as it is; choose another --name or --state-dir",
            state.display()
        );
        Ok(())
    }

    pub(super) fn lab_state(&self, lab: &LabName) -> PathBuf {
        self.state.join(lab.as_str())
    }

    pub(super) fn lab_run(&self, lab: &LabName) -> PathBuf {
        self.run.join(lab.as_str())
    }

    pub(super) fn lab_file(&self, lab: &LabName) -> PathBuf {
        self.lab_state(lab).join("lab.json")
    }

    /// The file over which the switch's network namespace is mounted.
    pub(super) fn switch(&self, lab: &LabName) -> PathBuf {
        self.lab_run(lab).join("switch")
    }

    pub(super) fn host(&self, lab: &LabName, host: &HostName) -> HostPaths {
        HostPaths {
            disk: self.lab_state(lab).join(host.as_str()),
            run: self.lab_run(lab).join(host.as_str()),
        }
    }
}

/// The paths of one host, seen from outside.
#[derive(Clone, Debug)]
pub(super) struct HostPaths {
    /// Files that survive a power-off.
    pub disk: PathBuf,
    /// The host's `/run`.
    pub run: PathBuf,
}

impl HostPaths {
    pub(super) fn etc(&self) -> PathBuf {
        self.disk.join("etc")
    }

    pub(super) fn var(&self) -> PathBuf {
        self.disk.join("var")
    }

    pub(super) fn log(&self, of: &str) -> PathBuf {
        let logs = Some(self.logs_beside_image()).filter(|logs| logs.exists());
        logs.unwrap_or_else(|| self.var().join("log")).join(of).with_extension("log")
    }

    /// The file system that is mounted at [`Self::disk`], in a lab with `--disk-size`.
    pub(super) fn image(&self) -> PathBuf {
        self.disk.with_extension("img")
    }

    /// The `/var/log` of a host that has an image.
    pub(super) fn logs_beside_image(&self) -> PathBuf {
        self.disk.with_extension("logs")
    }

    /// The engine's own API.
    pub(super) fn engine_socket(&self) -> PathBuf {
        self.run.join("docker.sock")
    }

    /// The API of the cluster, served by the agent.
    pub(super) fn cluster_socket(&self) -> PathBuf {
        self.run.join("swarmctl/docker.sock")
    }

    /// Where the host's init takes requests.
    pub(super) fn init_socket(&self) -> PathBuf {
        self.run.join("lab/init.sock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_socket_path_fits_an_address() {
        let longest: String = "x".repeat(32);
        let host = Paths::new("/nowhere".into())
            .host(&longest.parse().expect("a name"), &longest.parse().expect("a name"));
        assert!(host.cluster_socket().as_os_str().len() <= 107);
    }

    #[test]
    fn directory_without_a_lab_file_is_no_lab() {
        let home = tempfile::tempdir().expect("a directory");
        let paths = Paths { state: home.path().join("state"), run: home.path().join("run") };
        let name: LabName = "photos".parse().expect("a name");
        assert!(paths.ensure_own(&name).is_ok());
        fs::create_dir_all(paths.lab_state(&name).join("mine")).expect("created");
        assert!(paths.labs().is_empty() && paths.ensure_own(&name).is_err());
        fs::write(paths.lab_file(&name), "{").expect("written");
        assert!(paths.labs().len() == 1 && paths.ensure_own(&name).is_ok());
    }
}
