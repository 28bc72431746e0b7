//! `exec`: runs a command in a task's container, with this terminal if there is one.

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use clap::Args;
use http::{Method, StatusCode};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf};

use crate::backoff::BACKOFF;
use crate::client::{Client, encoded};
use crate::names;
use crate::stream::next_frame;
use crate::terminal::{self, Raw};

/// `swarmctl exec`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl exec -it web.2 sh            a task, by its name in swarmctl ps\n  \
    swarmctl exec web cat /etc/hostname   any running task of a service\n  \
    echo 'select 1' | swarmctl exec -i db psql\n\n\
    Exit code: that of the command; 125 when it could not be run or the connection was lost.")]
pub struct ExecArgs {
    /// Keep standard input open
    #[arg(short, long)]
    interactive: bool,
    /// A terminal for the command
    #[arg(short, long)]
    tty: bool,
    /// Do not wait for the command
    #[arg(short, long)]
    detach: bool,
    /// An environment variable; NAME alone takes this shell's
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = super::service::variable)]
    env: Vec<String>,
    /// User, or user:group
    #[arg(short, long, value_name = "USER[:GROUP]", default_value = "", hide_default_value = true)]
    user: String,
    /// Working directory
    #[arg(short, long, value_name = "PATH", default_value = "", hide_default_value = true)]
    workdir: String,
    /// With all capabilities
    #[arg(long)]
    privileged: bool,
    /// A task (web.2, or its id), a service, or a container of this host
    #[arg(add = names::of(names::NameKind::Task))]
    target: String,
    /// The command
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// Docker's exit code for a command that could not be run.
const NOT_RUN: u8 = 125;
/// How long an engine may take to record the exit code after the output has ended.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreatedExec {
    id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct FinishedExec {
    exit_code: Option<i64>,
}

/// Runs `exec` and returns the command's exit code.
///
/// # Errors
/// When there is no such task, or the command could not be run.
pub async fn run(client: &Client, args: &ExecArgs) -> anyhow::Result<ExitCode> {
    match attempt(client, args).await {
        Ok(code) => Ok(code),
        Err(error) => {
            eprintln!("swarmctl: {error:#}");
            Ok(ExitCode::from(NOT_RUN))
        }
    }
}

async fn attempt(client: &Client, args: &ExecArgs) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        !args.tty || !args.interactive || std::io::stdin().is_terminal(),
        "-it needs a terminal on standard input; leave out -t"
    );
    let place = super::target::find(client, &args.target).await?;
    let body = json!({
        "AttachStdin": args.interactive && !args.detach,
        "AttachStdout": !args.detach,
        "AttachStderr": !args.detach,
        "Tty": args.tty,
        "Cmd": args.command,
        "Env": args.env,
        "User": args.user,
        "WorkingDir": args.workdir,
        "Privileged": args.privileged,
    });
    let path = format!("/containers/{}/exec", encoded(&place.container));
    let created: CreatedExec = match client.post(&path, &body).await {
        Ok(created) => created,
        Err(error) => return Err(place.explain(error)),
    };
    let start = format!("/exec/{}/start", created.id);
    let how = json!({"Detach": args.detach, "Tty": args.tty});
    if args.detach {
        let _: serde_json::Value = client.post(&start, &how).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let upgrade = [("connection", "Upgrade"), ("upgrade", "tcp")];
    let response =
        client.send(Method::POST, &start, &upgrade, Bytes::from(how.to_string())).await?;
    anyhow::ensure!(
        response.status() == StatusCode::SWITCHING_PROTOCOLS,
        "the engine did not open a stream (it answered {})",
        response.status()
    );
    let stream = TokioIo::new(hyper::upgrade::on(response).await?);
    attached(client, args, &created.id, stream).await?;
    let code = exit_code(client, &created.id).await?;
    Ok(ExitCode::from(u8::try_from(code).unwrap_or(NOT_RUN)))
}

/// A stream that breaks ends like any other, but its command has no exit code yet.
async fn exit_code(client: &Client, id: &str) -> anyhow::Result<i64> {
    let (began, mut backoff) = (Instant::now(), BACKOFF);
    loop {
        let exec: FinishedExec = client.get(&format!("/exec/{id}/json")).await?;
        if let Some(code) = exec.exit_code {
            return Ok(code);
        }
        anyhow::ensure!(
            began.elapsed() < EXIT_TIMEOUT,
            "the connection was lost while the command runs; the output is incomplete"
        );
        backoff.pause().await;
    }
}

/// Copies input and output until the command's output ends.
async fn attached(
    client: &Client,
    args: &ExecArgs,
    id: &str,
    stream: TokioIo<Upgraded>,
) -> anyhow::Result<()> {
    let (reader, mut writer) = tokio::io::split(stream);
    // Restores the terminal on drop.
    let _raw = if args.tty { Raw::enter() } else { None };
    let input = async {
        if args.interactive {
            let mut stdin = tokio::io::stdin();
            // The command may end before its input does.
            let _ = tokio::io::copy(&mut stdin, &mut writer).await;
            let _ = writer.shutdown().await;
        }
        std::future::pending::<()>().await;
    };
    let resize = async {
        if args.tty {
            let _ = follow_size(client, id).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        done = output(reader, args.tty) => done,
        () = input => Ok(()),
        () = resize => Ok(()),
    }
}

async fn output(mut reader: ReadHalf<TokioIo<Upgraded>>, tty: bool) -> anyhow::Result<()> {
    let mut buffer = BytesMut::with_capacity(64 << 10);
    while reader.read_buf(&mut buffer).await? > 0 {
        if tty {
            let mut out = std::io::stdout().lock();
            out.write_all(&buffer.split())?;
            out.flush()?;
            continue;
        }
        while let Some((stream, bytes)) = next_frame(&mut buffer) {
            match stream {
                2 => std::io::stderr().write_all(&bytes)?,
                // An error of the engine or the manager.
                3 => anyhow::bail!("{}", String::from_utf8_lossy(&bytes).trim_end()),
                _ => {
                    let mut out = std::io::stdout().lock();
                    out.write_all(&bytes)?;
                    out.flush()?;
                }
            }
        }
    }
    Ok(())
}

/// Sends the engine the terminal's size, now and whenever it changes.
async fn follow_size(client: &Client, id: &str) -> anyhow::Result<()> {
    let mut changes = terminal::Resizes::watch()?;
    loop {
        if let Some((rows, columns)) = terminal::size() {
            let path = format!("/exec/{id}/resize?h={rows}&w={columns}");
            // Fails if it is too early or too late; the command then keeps its own size.
            let _ = client.send(Method::POST, &path, &[], Bytes::new()).await;
        }
        changes.next().await;
    }
}
