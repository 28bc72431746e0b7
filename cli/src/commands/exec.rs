//! `exec`: runs a command in a task's container, with this terminal if there is one.

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};

use super::attach::{self, NOT_RUN};
use crate::client::{Client, encoded};
use crate::{names, terminal, wait};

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
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Pass standard input on without a pseudo-TTY, as Compose does; the same as -i alone
    #[arg(short = 'T', long, alias = "no-TTY", conflicts_with = "tty")]
    no_tty: bool,
    /// Run the command in the background
    #[arg(short, long)]
    detach: bool,
    /// Set an environment variable; NAME alone copies it from your shell
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = super::service::variable)]
    env: Vec<String>,
    /// Run as USER or USER:GROUP
    #[arg(short, long, value_name = "USER[:GROUP]", default_value = "", hide_default_value = true)]
    user: String,
    /// Working directory
    #[arg(short, long, value_name = "PATH", default_value = "", hide_default_value = true)]
    workdir: String,
    /// Give the command extended privileges
    #[arg(long)]
    privileged: bool,
    /// A task (web.2, or its id), a service, or a container of this host
    #[arg(add = names::of(names::NameKind::Task))]
    target: String,
    /// The command
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// How long an engine may take to record the exit code after the output has ended.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreatedExec {
    id: String,
}

/// Runs `exec` and returns the command's exit code.
pub async fn run(client: &Client, args: &ExecArgs) -> ExitCode {
    match attempt(client, args).await {
        Ok(code) => code,
        Err(error) => {
            let error = super::access::session::explain_disconnect(client, error).await;
            eprintln!("swarmctl: {error:#}");
            ExitCode::from(NOT_RUN)
        }
    }
}

async fn attempt(client: &Client, args: &ExecArgs) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(
        !args.tty || !args.interactive || std::io::stdin().is_terminal(),
        "-it needs a terminal on standard input; leave out -t"
    );
    let place = super::target::find(client, &args.target).await?;
    let passes_input = (args.interactive || args.no_tty) && !args.detach;
    // The input may be that of a `while read` loop around this command, so it must stay unread.
    if !passes_input && terminal::has_redirected_input() {
        let remedy = if args.detach { "-i instead of -d" } else { "-i" };
        eprintln!("warning: standard input is not passed to the command; for that, use {remedy}");
    }
    let body = json!({
        "AttachStdin": passes_input,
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
    let created: CreatedExec = client.post(&path, &body).await.map_err(|it| place.explain(it))?;
    let start = format!("/exec/{}/start", created.id);
    let how = json!({"Detach": args.detach, "Tty": args.tty});
    if args.detach {
        let _: Value = client.post(&start, &how).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let stream = attach::open(client, &start, Bytes::from(how.to_string())).await?;
    let exec = format!("/exec/{}", created.id);
    attach::copy(stream, passes_input, args.tty, attach::follow_size(client, &exec)).await?;
    let code = exit_code(client, &created.id).await?;
    Ok(ExitCode::from(u8::try_from(code).unwrap_or(NOT_RUN)))
}

/// A stream that breaks ends like any other, but its command has no exit code yet.
async fn exit_code(client: &Client, id: &str) -> anyhow::Result<i64> {
    wait::until(Some(EXIT_TIMEOUT), async |waiter| {
        let code = client.get::<Value>(&format!("/exec/{id}/json")).await?["ExitCode"].as_i64();
        anyhow::ensure!(
            code.is_some() || !waiter.is_late(),
            "the connection was lost while the command runs; the output is incomplete"
        );
        Ok(code)
    })
    .await
}
