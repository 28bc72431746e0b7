//! The paths of a lab's files on the machine.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::names::{HostName, LabName};

/// Runtime files, lost when a lab goes down or the machine stops: sockets, the switch's namespace.
///
/// Fixed and short, because the path of a Unix socket has at most 107 bytes.
const RUN: &str = "/run/swarmctl-lab";

/// The search path for the machine's programs.
pub(super) const PROGRAM_PATH: &str =
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A program of the machine, whatever the caller's search path is.
pub(super) fn installed(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    command.env("PATH", PROGRAM_PATH);
    command
}

/// What is in a directory; nothing if it cannot be read.
pub(super) fn entries(directory: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The API socket of a manager in a lab that runs on this machine.
#[must_use]
pub fn manager_socket() -> Option<PathBuf> {
    let managers =
        entries(RUN).flat_map(entries).filter(|run| run.join("swarmctl/manager.sock").exists());
    let sockets = managers.map(|run| HostPaths { disk: PathBuf::new(), run }.cluster_socket());
    sockets.filter(|socket| std::os::unix::net::UnixStream::connect(socket).is_ok()).min()
}

/// The paths of one lab, below the two roots that all labs share.
#[derive(Clone, Debug)]
pub(super) struct Paths {
    pub name: LabName,
    /// Hosts' disks and the labs' own files.
    pub state: PathBuf,
    /// Runtime directories.
    pub run: PathBuf,
}

impl Paths {
    pub(super) fn new(state: PathBuf, name: LabName) -> Self {
        Self { name, state, run: RUN.into() }
    }

    /// The labs of which there is a trace, sorted.
    pub(super) fn labs(&self) -> Vec<Paths> {
        let found = entries(&self.state).chain(entries(&self.run));
        let names = found.filter_map(|path| path.file_name()?.to_str()?.parse::<LabName>().ok());
        let labs =
            BTreeSet::from_iter(names).into_iter().map(|name| Paths { name, ..self.clone() });
        labs.filter(|lab| lab.has_lab_file() || lab.lab_run().exists()).collect()
    }

    /// The file is the first that a lab writes and the last that it removes.
    fn has_lab_file(&self) -> bool {
        let file = self.lab_file();
        file.exists() || file.with_extension("json.new").exists()
    }

    /// Refuses a directory that has the lab's name and other files: `--state-dir` can be any.
    pub(super) fn ensure_own(&self) -> anyhow::Result<()> {
        let state = self.lab_state();
        let is_empty = fs::read_dir(&state).is_ok_and(|mut entries| entries.next().is_none());
        anyhow::ensure!(
            !state.exists() || is_empty || self.has_lab_file(),
            "{} is not a lab and is left as it is; choose another --name or --state-dir",
            state.display()
        );
        Ok(())
    }

    pub(super) fn lab_state(&self) -> PathBuf {
        self.state.join(self.name.as_str())
    }

    pub(super) fn lab_run(&self) -> PathBuf {
        self.run.join(self.name.as_str())
    }

    pub(super) fn lab_file(&self) -> PathBuf {
        self.lab_state().join("lab.json")
    }

    /// The file over which the switch's network namespace is mounted.
    pub(super) fn switch(&self) -> PathBuf {
        self.lab_run().join("switch")
    }

    pub(super) fn host(&self, host: &HostName) -> HostPaths {
        HostPaths {
            disk: self.lab_state().join(host.as_str()),
            run: self.lab_run().join(host.as_str()),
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
        let host = Paths::new("/nowhere".into(), longest.parse().expect("a name"))
            .host(&longest.parse().expect("a name"));
        assert!(host.cluster_socket().as_os_str().len() <= 107);
    }

    #[test]
    fn directory_without_a_lab_file_is_no_lab() {
        let home = tempfile::tempdir().expect("a directory");
        let name = "photos".parse().expect("a name");
        let paths = Paths { name, state: home.path().join("state"), run: home.path().join("run") };
        assert!(paths.ensure_own().is_ok());
        fs::create_dir_all(paths.lab_state().join("mine")).expect("created");
        assert!(paths.labs().is_empty() && paths.ensure_own().is_err());
        fs::write(paths.lab_file(), "{").expect("written");
        assert!(paths.labs().len() == 1 && paths.ensure_own().is_ok());
    }
}
