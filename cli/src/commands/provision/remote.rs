//! Runs the steps of `host.sh` on a host, as root, over one connection of the user's `ssh`.

use std::io::IsTerminal as _;
use std::net::IpAddr;
use std::process::{Output, Stdio};
use std::str::FromStr;

use anyhow::{Context as _, anyhow, bail, ensure};
use futures_util::{StreamExt as _, stream};
use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};

/// Hosts that are worked on at once.
pub(super) const CONCURRENCY: usize = 8;
/// What a login script prints comes before this line.
pub(super) const BEGIN: &str = "swarmctl:begin\n";
/// The script is the first line of input. So it suits any login shell, and `ps` shows no token.
const SHELL: &str = r#"sh -c 'read -r script; eval "$(echo "$script" | base64 -d)"'"#;

/// `[USER@]HOST[:PORT]`, where the host may be an alias of the ssh configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Destination(String);

impl FromStr for Destination {
    type Err = String;

    fn from_str(text: &str) -> Result<Destination, String> {
        let text = text.strip_prefix("ssh://").unwrap_or(text).trim_end_matches(['/', ',']);
        let host = text.rsplit('@').next().unwrap_or(text);
        // It reaches the shell of a `ProxyCommand`.
        let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "@:[]._-".contains(c));
        if !is_plain || host.is_empty() || text.starts_with(['-', '@']) || host.starts_with('-') {
            return Err("expected [USER@]HOST[:PORT], with spaces between hosts".to_owned());
        }
        Ok(Destination(match host.parse::<std::net::Ipv6Addr>() {
            Ok(_) => text.replace(host, &format!("[{host}]")),
            Err(_) => text.to_owned(),
        }))
    }
}

impl std::fmt::Display for Destination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&self.0)
    }
}

impl Destination {
    pub fn url(&self) -> String {
        format!("ssh://{}", self.0)
    }
}

enum Privilege {
    Root,
    Sudo,
    SudoWithPassword(String),
}

/// A host that we are logged in to.
pub(super) struct Remote {
    pub destination: Destination,
    pub user: String,
    /// Where the host has accepted the connection.
    pub ssh_address: Option<IpAddr>,
    privilege: Privilege,
    /// Private; holds the socket of the shared connection.
    folder: tempfile::TempDir,
}

/// Logs in to all hosts at once, and then one by one to those that have questions.
pub(super) async fn connect_all(destinations: &[Destination]) -> Vec<anyhow::Result<Remote>> {
    let attempts = stream::iter(destinations).map(|it| Remote::connect(it, false));
    let mut remotes: Vec<_> = attempts.buffered(CONCURRENCY).collect().await;
    for (remote, destination) in remotes.iter_mut().zip(destinations) {
        if remote.is_err() && std::io::stdin().is_terminal() {
            *remote = Remote::connect(destination, true).await;
        }
    }
    remotes
}

/// Turns Ctrl-C into an error, so that the connections are closed.
pub(super) async fn interruptible<T>(
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        biased;
        () = crate::signals::interrupted() => bail!("interrupted; run the command again to continue"),
        outcome = work => outcome,
    }
}

impl Remote {
    async fn connect(destination: &Destination, may_ask: bool) -> anyhow::Result<Remote> {
        ensure!(!cfg!(windows), "this command needs Linux, macOS or WSL");
        let mut remote = Remote {
            destination: destination.clone(),
            user: String::new(),
            ssh_address: None,
            privilege: Privilege::Root,
            folder: tempfile::Builder::new().prefix("swarmctl-").tempdir()?,
        };
        let who = format!("sh -c 'echo {}; echo $(id -u) $(id -un) $SSH_CONNECTION'", BEGIN.trim());
        let login = remote.ssh(may_ask).arg(who).stdin(Stdio::null()).output().await;
        let login = text_of(&login.context("cannot run ssh")?).map_err(|error| {
            anyhow!(
                "{error}\nmake `ssh {}` work, or leave this host out for now",
                destination.url()
            )
        })?;
        let words: Vec<&str> = login.split_whitespace().collect();
        let [id, user, ..] = words[..] else { bail!("unexpected answer to the login: {login}") };
        (remote.user, remote.ssh_address) =
            (user.to_owned(), words.get(4).and_then(|it| it.parse().ok()));
        if id != "0" {
            remote.use_sudo(may_ask).await?;
        }
        Ok(remote)
    }

    async fn use_sudo(&mut self, may_ask: bool) -> anyhow::Result<()> {
        self.privilege = Privilege::Sudo;
        let Err(mut error) = self.run(&["true"]).await else { return Ok(()) };
        let attempts = if may_ask && !error.to_string().contains("not found") { 3 } else { 0 };
        for attempt in 0..attempts {
            let again = if attempt > 0 { "Sorry, try again.\n" } else { "" };
            let password = crate::prompt::secret(&format!(
                "{again}[sudo] password for {} ({}): ",
                self.user, self.destination
            ))?;
            // Without a script, which sudo would take for further passwords.
            let mut check =
                self.ssh(false).arg(format!("sudo -k -S -p '' echo {}", BEGIN.trim())).spawn()?;
            send(&mut check, format!("{password}\n").as_bytes()).await;
            drop(check.stdin.take());
            match text_of(&check.wait_with_output().await?) {
                Err(refusal) => error = refusal,
                Ok(_) => {
                    self.privilege = Privilege::SudoWithPassword(password);
                    return Ok(());
                }
            }
        }
        let hint = if may_ask { "" } else { "; a password needs a terminal" };
        bail!("{error}\nlog in as root, or let {} use sudo{hint}", self.user)
    }

    fn control_path(&self) -> std::path::PathBuf {
        self.folder.path().join("ssh")
    }

    fn ssh(&self, may_ask: bool) -> Command {
        let mut ssh = Command::new("ssh");
        ssh.args(["-T", "-oConnectTimeout=20", "-oServerAliveInterval=15", "-oRemoteCommand=none"]);
        ssh.args(["-oClearAllForwardings=yes", "-oControlMaster=auto", "-oControlPersist=600"]);
        ssh.args((!may_ask).then_some("-oBatchMode=yes")).arg("-S").arg(self.control_path());
        ssh.args(["--", &self.destination.url()]).kill_on_drop(true);
        ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        ssh
    }

    /// Starts a step or a program. Its standard input stays open.
    pub async fn spawn(&self, words: &[&str]) -> anyhow::Result<Child> {
        let (sudo, password) = match &self.privilege {
            Privilege::Root => ("", String::new()),
            Privilege::Sudo => ("sudo -k -n ", String::new()),
            Privilege::SudoWithPassword(password) => ("sudo -k -S -p '' ", format!("{password}\n")),
        };
        let mut child =
            self.ssh(false).arg(format!("{sudo}{SHELL}")).spawn().context("cannot run ssh")?;
        let script = data_encoding::BASE64.encode(script(words).as_bytes());
        send(&mut child, format!("{password}{script}\n").as_bytes()).await;
        Ok(child)
    }

    /// Runs a step or a program, and returns its output.
    pub async fn run(&self, words: &[&str]) -> anyhow::Result<String> {
        self.run_with_input(words, &[]).await
    }

    pub async fn run_with_input(&self, words: &[&str], input: &[u8]) -> anyhow::Result<String> {
        let mut child = self.spawn(words).await?;
        send(&mut child, input).await;
        drop(child.stdin.take());
        text_of(&child.wait_with_output().await?)
    }

    pub async fn json<T: DeserializeOwned>(&self, words: &[&str]) -> anyhow::Result<T> {
        serde_json::from_str(&self.run(words).await?).map_err(|_| {
            anyhow!("{} gave no valid answer to `{}`", self.destination, words.join(" "))
        })
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        let mut ssh = std::process::Command::new("ssh");
        ssh.args(["-O", "exit", "-S"]).arg(self.control_path());
        // There may be no connection.
        let _ = ssh.args(["--", &self.destination.url()]).output();
    }
}

pub(super) fn script(words: &[&str]) -> String {
    let quoted: Vec<_> =
        words.iter().map(|it| format!("'{}'", it.replace('\'', r"'\''"))).collect();
    format!("{}\necho {BEGIN}{}", include_str!("host.sh"), quoted.join(" "))
}

async fn send(child: &mut Child, bytes: &[u8]) {
    if let Some(input) = &mut child.stdin {
        // If it has ended, its exit code and output say why.
        let _ = input.write_all(bytes).await;
    }
}

fn text_of(output: &Output) -> anyhow::Result<String> {
    let [out, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    match (out.split_once(BEGIN), error.trim()) {
        (Some((_, text)), _) if output.status.success() => Ok(text.trim().to_owned()),
        // Some providers answer root's login only with advice.
        (None, "") if !out.trim().is_empty() => bail!("{}", out.trim()),
        (_, "") => bail!("the command or its connection ended ({})", output.status),
        (_, error) => bail!("{}", error.trim_start_matches("swarmctl: ").replace('\r', "")),
    }
}
