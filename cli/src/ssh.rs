//! `ssh://[USER@]HOST[:PORT][/SOCKET]`: the agent's socket on another host, forwarded by the user's `ssh`.
//!
//! One `ssh` process serves all requests of a command, so a password is asked for once. Its remote command
//! reads standard input, so it ends with this process, however that ends.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::connect_help::NEEDS_USER;
use crate::endpoint::DEFAULT_HOST;

const PATIENT: &[&str] = &["-oServerAliveInterval=15"];
/// For one of several managers, which is given up after about eight seconds of silence.
const IMPATIENT: &[&str] = &["-oServerAliveInterval=2", "-oServerAliveCountMax=3"];

/// A host that is reached over ssh.
#[derive(Clone, Debug)]
pub struct SshHost {
    /// `ssh://[USER@]HOST[:PORT]`, which `ssh` reads itself.
    pub destination: String,
    socket: String,
    /// The user has not named it, so its key must be known, whatever the user's settings accept.
    is_learned: bool,
}

/// A running `ssh`, which ends when this is dropped.
#[derive(Debug)]
pub struct Tunnel {
    _process: Child,
    /// Private; holds the local socket.
    folder: tempfile::TempDir,
}

impl SshHost {
    /// `None` if the address has another form.
    pub fn parse(url: &str) -> Option<SshHost> {
        let rest = url.strip_prefix("ssh://")?.trim_end_matches('/');
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let socket = if path.is_empty() { DEFAULT_HOST.strip_prefix("unix://")? } else { path };
        // Both reach a shell: the remote one, or that of a `ProxyCommand`.
        let is_plain = |text: &str, others: &str| {
            !text.is_empty()
                && text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
        };
        let is_valid = is_plain(authority, "@:[]._-")
            && !authority.starts_with('-')
            && is_plain(socket, "/._-");
        is_valid.then(|| SshHost {
            destination: format!("ssh://{authority}"),
            socket: socket.to_owned(),
            is_learned: false,
        })
    }

    /// The same user, port and socket on another host.
    pub fn on(&self, host: &str) -> Option<SshHost> {
        let authority = self.destination.strip_prefix("ssh://")?;
        let (user, own) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        let port = own.rfind(':').filter(|_| !own.ends_with(']')).map_or("", |at| &own[at..]);
        let other = SshHost::parse(&format!("ssh://{user}{host}{port}{}", self.socket))?;
        Some(SshHost { is_learned: true, ..other })
    }

    /// Logs in. Unless it `may_ask`, `ssh` stays off the terminal, and its last line is the error.
    pub async fn open(&self, may_ask: bool, may_give_up: bool) -> io::Result<Tunnel> {
        // `ssh` creates the socket with mode 0600.
        let folder = tempfile::Builder::new().prefix("swarmctl-").tempdir()?;
        let socket = &self.socket;
        let script = format!(
            "sh -c 'if test -w {socket}; then echo swarmctl:ready; exec cat; \
             elif test -e {socket}; then echo swarmctl:denied; else echo swarmctl:missing; fi'"
        );
        let log = folder.path().join("log");
        let mut process = Command::new("ssh")
            .args(if may_give_up { IMPATIENT } else { PATIENT })
            .args((!may_ask).then_some("-oBatchMode=yes"))
            .arg("-oRemoteCommand=none")
            .args(self.is_learned.then_some("-oStrictHostKeyChecking=yes"))
            .args(["-T", "-oConnectTimeout=10", "-oExitOnForwardFailure=yes", "-L"])
            .arg(format!("{}:{socket}", folder.path().join("api").display()))
            .args(["--", &self.destination, &script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(if may_ask { Stdio::inherit() } else { std::fs::File::create(&log)?.into() })
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot run ssh: {}", error.kind())))?;
        // A login script may print lines of its own.
        let mut verdict = None;
        if let Some(output) = &mut process.stdout {
            let mut lines = BufReader::new(output).split(b'\n');
            while verdict.is_none()
                && let Some(line) = lines.next_segment().await?
            {
                verdict = String::from_utf8_lossy(&line)
                    .rsplit_once("swarmctl:")
                    .map(|it| it.1.to_owned());
            }
        }
        Err(match verdict.as_deref() {
            Some("ready") => return Ok(Tunnel { _process: process, folder }),
            Some("denied") => io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("no permission for {socket}"),
            ),
            Some(_) => {
                io::Error::new(io::ErrorKind::NotFound, format!("{socket} does not exist there"))
            }
            None => failure(&std::fs::read_to_string(log).unwrap_or_default()),
        })
    }
}

fn failure(log: &str) -> io::Error {
    let needs_user =
        ["Permission denied", "Host key verification"].iter().any(|it| log.contains(it));
    let kind = if needs_user { NEEDS_USER } else { io::ErrorKind::Other };
    io::Error::new(kind, log.trim().lines().next_back().unwrap_or("ssh failed"))
}

impl Tunnel {
    /// The local end.
    pub fn socket(&self) -> PathBuf {
        self.folder.path().join("api")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learned_host_keeps_the_user_and_the_port() {
        let on = |url, host| Some(SshHost::parse(url)?.on(host)?.destination);
        assert_eq!(on("ssh://ann@a:2222", "[::1]").as_deref(), Some("ssh://ann@[::1]:2222"));
        assert_eq!(on("ssh://[::1]", "b").as_deref(), Some("ssh://b"));
        assert_eq!(on("ssh://a", "-v"), None);
    }

    #[test]
    fn an_address_names_a_destination_and_a_socket_and_no_command() {
        let parts =
            |url| SshHost::parse(url).map(|host| format!("{} {}", host.destination, host.socket));
        assert_eq!(parts("ssh://m1/").as_deref(), Some("ssh://m1 /run/swarmctl/docker.sock"));
        assert_eq!(
            parts("ssh://ann@[::1]:22/tmp/a.sock").as_deref(),
            Some("ssh://ann@[::1]:22 /tmp/a.sock")
        );
        for invalid in
            ["ssh://", "ssh://-v", "ssh://m1/a;b", "ssh://m1/a'b", "ssh://$(x)", "tcp://m1:1"]
        {
            assert_eq!(parts(invalid), None, "{invalid}");
        }
    }
}
