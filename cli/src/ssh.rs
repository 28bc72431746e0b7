//! `ssh://[USER@]HOST[:PORT][/SOCKET]`: the agent's socket on another host, forwarded by the user's `ssh`.
//!
//! One `ssh` process serves all requests of a command, so a password is asked for once. Its remote command
//! reads standard input, so it ends with this process, however that ends.

use std::io::{self, BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use crate::endpoint::DEFAULT_HOST;

/// A host that is reached over ssh. The tunnel opens with the first request, and again after it broke.
#[derive(Debug)]
pub struct SshHost {
    /// `ssh://[USER@]HOST[:PORT]`, which `ssh` reads itself.
    destination: String,
    socket: String,
    tunnel: Mutex<Option<Tunnel>>,
}

#[derive(Debug)]
struct Tunnel {
    process: Child,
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
            tunnel: Mutex::default(),
        })
    }

    /// The local end of the tunnel. Blocks while `ssh` logs in.
    pub fn local_socket(&self) -> io::Result<PathBuf> {
        let mut current = self.tunnel.lock().unwrap_or_else(PoisonError::into_inner);
        let alive = current.take_if(|tunnel| matches!(tunnel.process.try_wait(), Ok(None)));
        let tunnel = alive.map_or_else(|| self.open(), Ok)?;
        Ok(current.insert(tunnel).folder.path().join("api"))
    }

    fn open(&self) -> io::Result<Tunnel> {
        // `ssh` creates the socket with mode 0600.
        let folder = tempfile::Builder::new().prefix("swarmctl-").tempdir()?;
        let socket = &self.socket;
        let script = format!(
            "sh -c 'if test -w {socket}; then echo swarmctl:ready; exec cat; \
             elif test -e {socket}; then echo swarmctl:denied; else echo swarmctl:missing; fi'"
        );
        let mut process = Command::new("ssh")
            .args([
                "-T",
                "-oExitOnForwardFailure=yes",
                "-oConnectTimeout=10",
                "-oServerAliveInterval=15",
                "-L",
            ])
            .arg(format!("{}:{socket}", folder.path().join("api").display()))
            .args(["--", &self.destination, &script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(|error| io::Error::other(format!("cannot run ssh: {}", error.kind())))?;
        // A login script may print lines of its own.
        let mut lines = process
            .stdout
            .iter_mut()
            .flat_map(|out| BufReader::new(out).split(b'\n').map_while(Result::ok));
        let verdict = lines.find_map(|line| {
            Some(String::from_utf8_lossy(&line).rsplit_once("swarmctl:")?.1.to_owned())
        });
        drop(lines);
        let tunnel = Tunnel { process, folder };
        Err(match verdict.as_deref() {
            Some("ready") => return Ok(tunnel),
            Some("denied") => io::Error::new(
                io::ErrorKind::PermissionDenied,
                format!("no permission for {socket}"),
            ),
            Some(_) => {
                io::Error::new(io::ErrorKind::NotFound, format!("{socket} does not exist there"))
            }
            None => io::Error::other("ssh failed"),
        })
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
