//! Runs restic against a repository, and words its errors.

use std::path::{Path, PathBuf};
use std::time::Duration;

use model::object::RepositoryAccess;
use nix::sys::signal::Signal;

use super::error::{Result, permanent, transient};
use super::program::{Exit, MemoryFile, Priority, Program, summary};

/// restic retries an unreachable server for minutes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);
pub(super) const LOCKED: &str = "the repository is locked. The lock of a program that has died expires after 30 minutes; if nothing else uses the repository, `swarmctl repository unlock` removes it now";

pub(super) struct Restic {
    access: RepositoryAccess,
    cache: PathBuf,
    ssh_key: MemoryFile,
    known_hosts: MemoryFile,
    ca_cert: MemoryFile,
}

impl Restic {
    pub(super) fn new(access: &RepositoryAccess, cache: &Path) -> Result<Restic> {
        let file = |text: &str| MemoryFile::new(&format!("{}\n", text.trim().replace('\r', "")));
        Ok(Restic {
            access: access.clone(),
            cache: cache.to_owned(),
            ssh_key: file(&access.ssh_key)?,
            known_hosts: file(&access.known_hosts)?,
            ca_cert: file(&access.ca_cert)?,
        })
    }

    pub(super) fn program(&self, arguments: &[&str]) -> Result<Program> {
        // On this signal it removes its lock.
        let mut program = Program::new("restic", Signal::SIGINT)?;
        let command = program
            .command
            .envs(&self.access.env)
            .env("RESTIC_CACHE_DIR", &self.cache)
            .env("RESTIC_PROGRESS_FPS", "1");
        command
            .env("RESTIC_REPOSITORY", &self.access.url)
            .env("RESTIC_PASSWORD", &self.access.password);
        if let Some((destination, port)) = self.access.ssh_destination() {
            let options = "-F /dev/null -oBatchMode=yes -oIdentitiesOnly=yes -oStrictHostKeyChecking=yes -oUpdateHostKeys=no -oConnectTimeout=20 -oServerAliveInterval=20";
            let (key, hosts) = (self.ssh_key.path(), self.known_hosts.path());
            command.arg(format!("--option=sftp.command=ssh {options} -oUserKnownHostsFile={hosts} -i {key} -p {port} {destination} -s sftp"));
        }
        if !self.access.ca_cert.is_empty() {
            command.args(["--cacert", &self.ca_cert.path()]);
        }
        command.args(arguments);
        Ok(program)
    }

    /// Runs a command that may take long.
    pub(super) async fn run(&self, arguments: &[&str], priority: Priority) -> Result<()> {
        self.judge(&self.program(arguments)?.spawn_with(priority)?.finish(|_| ()).await?)
    }

    /// Runs a quick command, and returns its output.
    pub(super) async fn ask(&self, arguments: &[&str]) -> Result<String> {
        let (exit, output) = self.attempt(arguments).await?;
        self.judge(&exit).map(|()| output)
    }

    async fn attempt(&self, arguments: &[&str]) -> Result<(Exit, String)> {
        let mut output = String::new();
        let running = self.program(arguments)?.spawn()?;
        let exit = running.finish_within(RESPONSE_TIMEOUT, |line| output.push_str(line)).await?;
        // Since 0.18 it retries for minutes whatever the server has said.
        if exit.code.is_none() && exit.errors.trim().is_empty() {
            return Err(permanent(format!(
                "{} does not respond within {} s; check the address, and that this host reaches it",
                self.access.url,
                RESPONSE_TIMEOUT.as_secs()
            )));
        }
        Ok((exit, output))
    }

    /// restic before 0.17 has one exit code for all of these.
    pub(super) fn judge(&self, exit: &Exit) -> Result<()> {
        let url = &self.access.url;
        let errors = exit.errors.split("Is there a repository").next().unwrap_or_default();
        Err(permanent(match exit.code {
            Some(0) => return Ok(()),
            _ if errors.contains("wrong password") => format!("wrong password for {url}"),
            // Another cluster, or a user's own restic, may be about to release it.
            _ if errors.contains("already locked") => return Err(transient(LOCKED)),
            _ if is_absent(exit) && url.starts_with('/') => format!(
                "there is no repository at {url}; a directory must be mounted on the managers and on each node with data"
            ),
            _ if is_absent(exit) => format!("there is no repository at {url}"),
            _ => format!(
                "restic on {url}: {}",
                summary(errors)
                    .replace("Fatal: ", "")
                    .replace("unable to open config file: Stat", "cannot open the repository")
            ),
        }))
    }

    /// Removes stale locks, and fails if others remain.
    pub(super) async fn probe(&self) -> Result<()> {
        let is_free = async || {
            self.ask(&["list", "locks", "--no-lock", "--quiet"])
                .await
                .map(|it| it.trim().is_empty())
        };
        if is_free().await? {
            return Ok(());
        }
        self.ask(&["unlock"]).await?;
        // That of a backup which was just cancelled is about to go.
        is_free().await?.then_some(()).ok_or_else(|| transient(LOCKED))
    }

    /// Only a sound repository is pruned.
    pub(super) async fn check(&self, round: Option<u64>) -> Result<()> {
        self.probe().await?;
        // Less than all of it in a month, beyond which some providers bill downloads.
        let part = round.map_or("2%".to_owned(), |it| format!("{}/50", it % 50 + 1));
        self.run(&["check", &format!("--read-data-subset={part}")], Priority::Low).await?;
        self.run(&["prune", "--cleanup-cache"], Priority::Low).await
    }
}

fn is_absent(exit: &Exit) -> bool {
    (exit.errors.contains("config file") || exit.errors.contains("<config/"))
        // S3 says of a mistyped key, too, that it does not exist.
        && !exit.errors.to_lowercase().contains("access key")
        && ["no such file", "not exist"].iter().any(|it| exit.errors.contains(it))
}

/// Returns whether the repository was created.
pub(super) async fn initialize(
    access: &RepositoryAccess,
    node_password: String,
    cache: &Path,
) -> Result<bool> {
    let (owner, open) = (Restic::new(access, cache)?, ["cat", "config", "--no-lock"]);
    let (exit, _) = owner.attempt(&open).await?;
    let is_new = is_absent(&exit);
    if is_new {
        owner.ask(&["init"]).await?;
    } else {
        owner.judge(&exit)?;
    }
    let file = MemoryFile::new(&node_password)?;
    let node = Restic::new(&RepositoryAccess { password: node_password, ..access.clone() }, cache)?;
    if is_new || node.ask(&open).await.is_err() {
        owner
            .ask(&["key", "add", "--user", "swarmctl-nodes", "--new-password-file", &file.path()])
            .await?;
    }
    Ok(is_new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_of_another_program_is_waited_for() {
        let restic = Restic::new(&RepositoryAccess::default(), Path::new("")).expect("in memory");
        let errors = "unable to create lock in backend: repository is already locked by PID 7";
        let exit = Exit { code: Some(1), errors: errors.to_owned() };
        assert!(restic.judge(&exit).expect_err("it has failed").0.is_transient);
    }

    #[test]
    fn refused_credentials_do_not_pass_for_a_missing_repository() {
        let access = RepositoryAccess { url: "s3:s3.test/b".into(), ..RepositoryAccess::default() };
        let restic = Restic::new(&access, Path::new("")).expect("files in memory");
        for (cause, is_missing) in [
            ("The AWS Access Key Id you provided does not exist", false),
            ("The access key ID you provided does not exist", false),
            ("Access Denied", false),
            ("The specified bucket does not exist", true),
            ("The specified key does not exist", true),
        ] {
            // 0.14 gives up, and 0.18 retries until it is stopped.
            for (code, start) in [
                (Some(1), "Fatal: unable to open config file"),
                (None, "Stat(<config/>) returned error, retrying after 1s"),
            ] {
                let exit = Exit { code, errors: format!("{start}: Stat: {cause}.\n") };
                let message = restic.judge(&exit).expect_err("it has failed").0.message;
                let expected = if is_missing { "there is no repository" } else { cause };
                assert!(message.contains(expected), "{message}");
            }
        }
    }
}
