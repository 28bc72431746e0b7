//! Runs a service's `dump` command in its task, and `restore` and `verify` in containers of their own.

use std::path::{Path, PathBuf};
use std::time::Duration;

use http::Method;
use model::wire::volumes::{ContainerCommand, DumpLoader};
use serde_json::{Value, json};
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufWriter,
};
use transport::backoff::Backoff;
use transport::client::full;

use super::engine::Engine;
use super::error::{Result, permanent, transient};
use super::program::{Priority, keep_tail, summary};
use super::relay::reader_of;
use super::staging::check_space;
use super::{Context, image_volumes, process_group};
use crate::engine::labels::OPERATION;

/// Runs `$0` so that it fails with any of its parts. Older versions of dash lack `pipefail`.
const STRICT: &str = r#"if command -v bash >/dev/null; then exec bash -eo pipefail -c "$0"; fi
if (set -o pipefail) 2>/dev/null; then set -o pipefail; else
case $0 in *[!\|]\|[!\|]*) echo "this image's shell would hide a failure in a pipeline; use none" >&2; exit 2;; esac; fi
set -e; eval "$0""#;
const DUMP_MOUNT: &str = "/.swarmctl-dump";
const KILLED: i64 = 137;
const STDOUT: u8 = 1;
const EXIT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// For a dump that is given up to release its locks.
const CANCEL_GRACE: Duration = Duration::from_secs(20);
const EXIT_POLLS: usize = 8;

/// The stream number and the bytes of the engine's next frame.
async fn next_frame(
    reader: &mut (impl AsyncBufRead + Unpin),
) -> std::io::Result<Option<(u8, Vec<u8>)>> {
    if reader.fill_buf().await?.is_empty() {
        return Ok(None);
    }
    let [stream, ..] = reader.read_u32().await?.to_be_bytes();
    let mut bytes = vec![0; reader.read_u32().await? as usize];
    reader.read_exact(&mut bytes).await?;
    Ok(Some((stream, bytes)))
}

fn judge(command: &str, exit_code: &Value, errors: &[u8]) -> Result<()> {
    match exit_code.as_i64() {
        Some(0) => Ok(()),
        Some(KILLED) => Err(permanent(format!(
            "the {command} command was killed: its container was stopped, or ran out of memory"
        ))),
        Some(code) => Err(permanent(format!(
            "the {command} command exited with {code}: {}",
            summary(&String::from_utf8_lossy(errors))
        ))),
        None => Err(transient(format!("the {command} command was interrupted"))),
    }
}

/// Ends a dump that is given up, which could hold a database's locks. The engine has no call for that.
struct ExecGuard {
    engine: Engine,
    exec: String,
    container: String,
}

impl Drop for ExecGuard {
    fn drop(&mut self) {
        let (engine, path, container) =
            (self.engine.clone(), format!("{}/json", self.exec), self.container.clone());
        tokio::spawn(async move {
            let exec =
                engine.find(Method::GET, &path).await.ok()?.filter(|it| it["Running"] == true)?;
            let pid = i32::try_from(exec["Pid"].as_i64()?).ok()?;
            std::fs::read_to_string(format!("/proc/{pid}/cgroup"))
                .ok()
                .filter(|it| it.contains(&container))?;
            // The runtime makes it the leader of a session.
            process_group::end(pid, CANCEL_GRACE).await;
            Some(())
        });
    }
}

/// Into a file and not into restic, so that a slow repository holds up no database.
pub(super) async fn dump(
    context: &Context,
    container: &str,
    command: &str,
    to: &Path,
) -> Result<()> {
    let exec =
        json!({"Cmd": ["sh", "-c", STRICT, command], "AttachStdout": true, "AttachStderr": true});
    let engine = &context.engine;
    let created = engine.post(&format!("/containers/{container}/exec"), exec).await;
    let created = created.map_err(|it| transient(it.0.message))?;
    let exec = format!("/exec/{}", created["Id"].as_str().unwrap_or_default());
    let _guard =
        ExecGuard { engine: engine.clone(), exec: exec.clone(), container: container.to_owned() };
    let mut output = reader_of(
        engine.open(Method::POST, &format!("{exec}/start"), full("{}")).await?.into_body(),
    );
    let mut file = BufWriter::with_capacity(1 << 20, tokio::fs::File::create(to).await?);
    let (mut length, mut errors) = (0, Vec::new());
    while let Some((stream, bytes)) = next_frame(&mut output).await.map_err(transient)? {
        if stream != STDOUT {
            keep_tail(&mut errors, &bytes);
            continue;
        }
        // The database is probably on the same disk.
        check_space(to, 0, 0)?;
        file.write_all(&bytes).await?;
        length += bytes.len() as u64;
        context.report(length, 0);
    }
    file.flush().await?;
    let (mut backoff, mut exit_code) = (EXIT_BACKOFF, Value::Null);
    for _ in 0..EXIT_POLLS {
        let found = engine.get(&format!("{exec}/json")).await?;
        if found["Running"] != true {
            exit_code = found["ExitCode"].clone();
            break;
        }
        backoff.pause().await;
    }
    if errors.is_empty() && (exit_code == 126 || exit_code == 127) {
        errors.extend(b"the image needs a shell, sh");
    }
    judge("dump", &exit_code, &errors)?;
    if length == 0 {
        Err(permanent("the dump command printed nothing; it has to write to standard output"))
    } else {
        Ok(())
    }
}

fn container_name(context: &Context) -> String {
    format!("swarmctl-restore-{}", context.token)
}

/// Returns the image's volumes to which the command has written. The container has no network, so
/// no client sees half of the data, and a server that it starts reaches nobody.
async fn run(
    context: &Context,
    (key, run): (&str, &ContainerCommand),
    input: Option<&Path>,
    mounts: &[(PathBuf, &str)],
    priority: Priority,
) -> Result<Vec<String>> {
    let (engine, name) = (&context.engine, container_name(context));
    let mut mounts = Vec::from_iter(
        mounts.iter().map(|(source, to)| json!({"Type": "bind", "Source": source, "Target": to})),
    );
    mounts.extend(
        input.map(
            |it| json!({"Type": "bind", "Source": it, "Target": DUMP_MOUNT, "ReadOnly": true}),
        ),
    );
    let input = if input.is_some() { DUMP_MOUNT } else { "/dev/null" };
    let (cpu_shares, oom_score) = if priority == Priority::Low { (200, 1_000) } else { (0, 0) };
    let container = json!({
        "Image": run.image, "User": run.user, "Env": run.env, "WorkingDir": run.directory,
        "Entrypoint": ["sh", "-c", format!("exec <{input}\n{STRICT}"), run.command],
        "Healthcheck": {"Test": ["NONE"]}, "Labels": {OPERATION: context.token},
        "HostConfig": {
            "NetworkMode": "none", "SecurityOpt": ["label=disable"],
            "LogConfig": {"Type": "json-file", "Config": {"max-size": "1m"}},
            "Mounts": mounts, "CpuShares": cpu_shares, "OomScoreAdj": oom_score,
        },
    });
    engine.post(&format!("/containers/create?name={name}"), container).await?;
    engine.post(&format!("/containers/{name}/start"), Value::Null).await?;
    let exit = engine.post(&format!("/containers/{name}/wait"), Value::Null).await?;
    let log = engine
        .open(Method::GET, &format!("/containers/{name}/logs?stdout=1&stderr=1&tail=10"), full(""))
        .await?;
    let (mut log, mut errors) = (reader_of(log.into_body()), Vec::new());
    while let Ok(Some((_, bytes))) = next_frame(&mut log).await {
        keep_tail(&mut errors, &bytes);
    }
    let elsewhere = image_volumes::written(engine, &name).await?;
    remove_container(context).await?;
    judge(key, &exit["StatusCode"], &errors).map(|()| elsewhere)
}

/// Checks restored data, which is mounted where the service has it.
pub(super) async fn verify(
    context: &Context,
    check: &ContainerCommand,
    mounts: &[(PathBuf, &str)],
) -> Result<()> {
    run(context, ("verify", check), None, mounts, Priority::Low).await.map(drop)
}

/// Fills `data` from the dump.
pub(super) async fn load(
    context: &Context,
    loader: &DumpLoader,
    dump: &Path,
    data: &Path,
    priority: Priority,
) -> Result<()> {
    let mounts = [(data.to_owned(), loader.mount_point.as_str())];
    let elsewhere = run(context, ("restore", &loader.run), Some(dump), &mounts, priority).await?;
    let (target, is_filled) = (&loader.mount_point, image_volumes::has_file(data, |_| true)?);
    match elsewhere.iter().find(|path| !is_filled || Path::new(path).starts_with(target)) {
        Some(path) => Err(permanent(format!(
            "the restore command wrote to {path}, an anonymous volume of the image, and not to the \
             volume at {target}; mount that volume at {path}, deploy with --accept-data-loss, \
             which starts the service empty and deletes no file, and restore again"
        ))),
        None if is_filled => Ok(()),
        None => Err(permanent(format!("the restore command wrote nothing to {target}"))),
    }
}

pub(super) async fn remove_container(context: &Context) -> Result<()> {
    let path = format!("/containers/{}?force=1&v=1", container_name(context));
    context.engine.find(Method::DELETE, &path).await.map(drop)
}
