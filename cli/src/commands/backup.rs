//! `backup` and `restore`: the cluster's desired state, or a manager's disk, in a file.

mod file;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use http_body_util::BodyExt as _;
use model::api::{BACKUP_FORMAT, Backup, DISK_PATH, LOG_INDEX_HEADER, RestoreReply};
use model::object::Goal;
use transport::sealed;
use transport::small_file::{read_limited, read_text};

use self::file::Output;
use crate::UsageError;
use crate::client::Client;
use crate::wait;

/// `swarmctl backup`
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Includes services, networks, secret values, configs, registry credentials, node \
    labels and availability, cluster settings and stack revisions. Excludes tasks, volumes, the CA \
    and join tokens.\n\nOnly its owner can read the file. With a passphrase it is encrypted.\n\n\
    --disk archives the state directory of the manager you are connected to, including the CA. The \
    manager keeps running.\n\nExamples:\n  \
    swarmctl backup cluster.json\n  \
    swarmctl backup --passphrase-file pass cluster.sealed\n  \
    swarmctl backup - | gpg -e -r ops > cluster.gpg\n  \
    swarmctl backup --disk m1.tar.gz"
)]
pub struct BackupArgs {
    /// Output file, or `-` for standard output
    file: String,
    /// Overwrite an existing file
    #[arg(long)]
    force: bool,
    /// Save the manager's whole state directory as a .tar.gz
    #[arg(long)]
    disk: bool,
    /// Save the state that this manager had before its resync
    #[arg(long, value_name = "NODE", conflicts_with = "disk")]
    replaced: Option<String>,
    #[command(flatten)]
    passphrase: Passphrase,
}

/// `swarmctl restore`
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Create a cluster and join its nodes first. Nodes with the same names get their \
    labels back. A non-empty cluster requires --replace, which removes objects that are not in the \
    backup and leaves unchanged services running.\n\nExamples:\n  \
    swarmctl restore --plan cluster.json      what would be done\n  \
    swarmctl restore cluster.json\n  \
    swarmctl restore --passphrase-file pass cluster.sealed"
)]
pub struct RestoreArgs {
    /// Backup file, or `-` for standard input
    file: String,
    /// Overwrite a non-empty cluster, removing whatever is not in the backup
    #[arg(long)]
    replace: bool,
    /// Also restore jobs without a schedule, which runs them again
    #[arg(long)]
    jobs: bool,
    /// Show the changes without applying them
    #[arg(long, visible_alias = "dry-run")]
    plan: bool,
    #[command(flatten)]
    data_loss: super::impact::DataLossArgs,
    #[command(flatten)]
    passphrase: Passphrase,
    #[command(flatten)]
    wait: wait::WaitArgs,
}

/// What the file is sealed with.
#[derive(Debug, clap::Args)]
pub struct Passphrase {
    /// Read the backup's passphrase from the first line of this file
    #[arg(long, value_name = "FILE", env = "SWARMCTL_PASSPHRASE_FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Shorter passphrases are easy to guess.
const MIN_PASSPHRASE_LENGTH: usize = 12;

/// The maximum backup size in bytes: the API's request limit.
const MAX_BACKUP_SIZE: u64 = 64 << 20;

impl Passphrase {
    /// The file's first line.
    fn line(&self) -> anyhow::Result<Option<String>> {
        let Some(file) = &self.passphrase_file else { return Ok(None) };
        let text = read_text(file).with_context(|| file.display().to_string())?;
        Ok(Some(text.lines().next().unwrap_or_default().to_owned()))
    }

    /// The passphrase of a new backup.
    fn read(&self) -> anyhow::Result<Option<String>> {
        let Some((file, line)) = self.passphrase_file.as_ref().zip(self.line()?) else {
            return Ok(None);
        };
        anyhow::ensure!(
            line.trim().chars().count() >= MIN_PASSPHRASE_LENGTH,
            "{}: a passphrase has at least {MIN_PASSPHRASE_LENGTH} characters, in its first line",
            file.display()
        );
        Ok(Some(line.trim().to_owned()))
    }
}

/// Clients up to 0.2.0 seal with the line as it is, with its blanks and the file's byte order mark.
fn unseal(bytes: &[u8], line: &str) -> Result<Vec<u8>, sealed::OpenError> {
    let mut forms = vec![line.trim(), line];
    forms.dedup();
    let marked = forms.iter().map(|form| format!("\u{feff}{form}"));
    let mut opened = Err(sealed::OpenError::Wrong);
    for passphrase in forms.iter().copied().map(str::to_owned).chain(marked) {
        opened = opened.or_else(|_| sealed::open(bytes, &passphrase));
    }
    opened
}

/// Writes a backup.
///
/// # Errors
/// When the API call fails, or the file cannot be written.
pub async fn backup(client: &Client, args: &BackupArgs) -> anyhow::Result<()> {
    let passphrase = args.passphrase.read()?;
    if args.disk && passphrase.is_some() {
        let example = "swarmctl backup --disk - | gpg -e -r ops > m1.tar.gz.gpg";
        anyhow::bail!(UsageError(format!("--disk writes no sealed file; encrypt it: {example}")));
    }
    if args.file != "-" && !args.force && Path::new(&args.file).exists() {
        anyhow::bail!("{} already exists (--force overwrites it)", args.file);
    }
    if args.disk {
        return disk(&client.first_host(), &args.file).await;
    }
    let path = match &args.replaced {
        Some(node) => format!("/backup/replaced/{}", crate::client::encoded(node)),
        None => "/backup".to_owned(),
    };
    let response = client.open(http::Method::GET, &path).await?;
    let text = response.into_body().collect().await.context("the answer was cut off")?.to_bytes();
    let backup: Backup = serde_json::from_slice(&text).context("cannot parse the answer")?;
    let bytes = match &passphrase {
        Some(passphrase) => sealed::seal(&text, passphrase)?,
        None => text.to_vec(),
    };
    let unwritten = || format!("{} cannot be written", args.file);
    let mut output = Output::to(&args.file).with_context(unwritten)?;
    output.write_all(&bytes).and_then(|()| output.keep()).with_context(unwritten)?;
    eprintln!("{}", backup.summary());
    if passphrase.is_none() {
        eprintln!("not sealed: the values of secrets are in it in the clear (--passphrase-file)");
    }
    Ok(())
}

/// Streams the archive of a manager's disk to a file.
async fn disk(client: &Client, file: &str) -> anyhow::Result<()> {
    let mut response = client.open(http::Method::GET, DISK_PATH).await?;
    let index = response.headers().get(LOG_INDEX_HEADER).and_then(|index| index.to_str().ok());
    let index = index.context("cannot parse the answer")?.to_owned();
    let unwritten = || format!("{file} cannot be written");
    let mut output = Output::to(file).with_context(unwritten)?;
    let (mut written, mut shown) = (0, 0);
    let is_watched = std::io::stderr().is_terminal();
    while let Some(frame) = response.body_mut().frame().await {
        let frame = frame.context("the manager's answer broke off; nothing was saved")?;
        let Ok(chunk) = frame.into_data() else { continue };
        output.write_all(&chunk).with_context(unwritten)?;
        written += chunk.len();
        if is_watched && written - shown >= PROGRESS_STEP {
            shown = written;
            std::eprint!("\r{} MB", written / 1_000_000);
        }
    }
    output.keep().with_context(unwritten)?;
    if shown > 0 {
        std::eprint!("\r");
    }
    eprintln!(
        "saved the manager's disk at log entry {index}: {:.1} MB, with the certificate authority's key and every secret",
        written as f64 / 1e6
    );
    Ok(())
}

/// Bytes between two lines of progress.
const PROGRESS_STEP: usize = 1_000_000;

/// Restores a backup, and waits until everything runs.
///
/// # Errors
/// When the API call fails, the file is not a readable backup, or a service does not converge.
pub async fn restore(client: &Client, args: &RestoreArgs) -> anyhow::Result<()> {
    let backup = read(args)?;
    eprintln!("{}", backup.summary());
    let [replace, jobs, plan] = [args.replace, args.jobs, args.plan].map(u8::from);
    let path =
        format!("/backup?replace={replace}&jobs={jobs}&dryRun={plan}{}", args.data_loss.query());
    let reply: RestoreReply = client.post(&path, &backup).await?;
    report(&reply);
    if reply.dry_run {
        return Ok(());
    }
    wait::converged(client, &wait::targets(&reply.changes, Goal::Spec), &args.wait).await
}

pub(super) fn report(reply: &RestoreReply) {
    crate::warnings::print(&reply.warnings);
    for change in &reply.changes {
        println!("{}", super::deploy::change_line(change, reply.dry_run));
    }
}

/// The part common to backups of all versions.
#[derive(serde::Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Format {
    #[serde(default)]
    format: u32,
}

fn read(args: &RestoreArgs) -> anyhow::Result<Backup> {
    let file = &args.file;
    let bytes = read_limited(file, MAX_BACKUP_SIZE + 1).with_context(|| file.clone())?;
    anyhow::ensure!(
        bytes.len() as u64 <= MAX_BACKUP_SIZE,
        "{file}: larger than {MAX_BACKUP_SIZE} bytes"
    );
    let bytes = match (sealed::is_sealed(&bytes), args.passphrase.line()?) {
        (false, _) => bytes,
        (true, Some(line)) => unseal(&bytes, &line).context(file.clone())?,
        (true, None) => anyhow::bail!("{file} is sealed: --passphrase-file FILE opens it"),
    };
    let not_a_backup = || format!("{file} is not a backup");
    let Format { format } = serde_json::from_slice(&bytes).with_context(not_a_backup)?;
    anyhow::ensure!(
        format <= BACKUP_FORMAT,
        "{file} has format {format}, this program reads {BACKUP_FORMAT}: a newer swarmctl wrote it"
    );
    serde_json::from_slice(&bytes).with_context(not_a_backup)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_sealed_with_a_mark_and_blanks_opens() {
        let bytes = sealed::seal(b"state", "\u{feff}correct horse ").expect("sealed");
        assert_eq!(unseal(&bytes, "correct horse ").expect("opened"), b"state");
    }
}
