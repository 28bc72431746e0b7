//! `/tasks/{id}/shell`: a terminal in a task over a WebSocket, because browsers cannot open Docker's raw streams.
//!
//! Binary messages carry the terminal's bytes. The client sends its size as text, `{"Cols": 80, "Rows": 24}`.
//! The server's last message is text too: `{"ExitCode": 0}` or `{"Error": "…"}`.

use axum::body::Bytes;
use axum::extract::Path;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::http::StatusCode;
use futures_util::{SinkExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use transport::client::encoded;

use super::node_call::NodeCall;
use super::request::Params;
use super::response::{ApiError, ApiResult};
use super::{Api, tasks};
use crate::backend::NodeStream;

const DEFAULT_COMMAND: [&str; 3] = ["sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"];

/// The largest message from a client, in bytes: a long paste.
const MAX_MESSAGE: usize = 1 << 20;

/// Ctrl-C and Ctrl-D. The engine cannot kill an exec, so they end a shell whose client has gone.
const HANG_UP: [&[u8]; 2] = [b"\x03", b"\x04"];
/// After each of them: an interrupt discards input that is already waiting.
const HANG_UP_PAUSE: std::time::Duration = std::time::Duration::from_millis(300);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TerminalSize {
    cols: u16,
    rows: u16,
}

pub(super) async fn open(
    api: Api,
    Path(id): Path<String>,
    params: Params,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> ApiResult {
    let container = api.read().await.and_then(|state| tasks::running_container(&state, &id));
    if let Err(refusal @ ApiError { status: StatusCode::FORBIDDEN, .. }) = container {
        return Err(refusal);
    }
    let upgrade =
        upgrade.map_err(|why| ApiError::bad_request(format!("expected a WebSocket: {why}")))?;
    // Other errors are sent as messages: a browser does not show a page why an upgrade was refused.
    Ok(upgrade.max_message_size(MAX_MESSAGE).on_upgrade(|mut socket| async move {
        let last = match run(&api, container, &params, &mut socket).await {
            Ok(code) => json!({"ExitCode": code}),
            Err(error) => json!({"Error": error.message}),
        };
        // The client may have gone.
        let _ = socket.send(Message::text(last.to_string())).await;
        let _ = socket.close().await;
    }))
}

/// Runs the shell until it exits, and returns its exit code.
async fn run(
    api: &Api,
    container: ApiResult<(model::NodeId, String)>,
    params: &Params,
    socket: &mut WebSocket,
) -> ApiResult<i64> {
    let (node, container) = container?;
    let command: Vec<&str> = match params.text("command") {
        "" => DEFAULT_COMMAND.into(),
        command => command.split_whitespace().collect(),
    };
    let spec = json!({
        "AttachStdin": true, "AttachStdout": true, "AttachStderr": true, "Tty": true,
        "Env": ["TERM=xterm-256color"], "Cmd": command,
    });
    let create = NodeCall::post(&format!("/containers/{}/exec", encoded(&container)), &spec);
    let created: Value = create.json(api.cluster(), node).await?;
    let exec = format!("/exec/{}", encoded(created["Id"].as_str().unwrap_or("")));
    let start = NodeCall::post(&format!("{exec}/start"), &json!({"Tty": true})).upgraded();
    let NodeStream { input, body: mut output, .. } = start.open(api.cluster(), node).await?;
    let resize = |TerminalSize { cols, rows }| {
        NodeCall::post(&format!("{exec}/resize?h={rows}&w={cols}"), &()).open(api.cluster(), node)
    };
    let (mut to_client, mut from_client) = socket.split();
    let inward = async {
        let number = |name, default| params.text(name).parse().unwrap_or(default);
        // Resizing and typing fail once the shell has exited, which `outward` notices.
        let _ = resize(TerminalSize { cols: number("cols", 80), rows: number("rows", 24) }).await;
        while let Some(Ok(message)) = from_client.next().await {
            match message {
                Message::Binary(bytes) => drop(input.send(bytes).await),
                Message::Text(text) => {
                    if let Ok(size) = serde_json::from_str(&text) {
                        let _ = resize(size).await;
                    }
                }
                Message::Ping(_) | Message::Pong(_) | Message::Close(_) => {}
            }
        }
        for key in HANG_UP {
            let _ = input.try_send(Bytes::from_static(key));
            tokio::time::sleep(HANG_UP_PAUSE).await;
        }
    };
    let outward = async {
        while let Some(Ok(bytes)) = output.next().await {
            // `inward` notices a client that has gone.
            let _ = to_client.send(Message::Binary(bytes)).await;
        }
    };
    tokio::select! {
        () = inward => {}
        () = outward => {}
    }
    let ended: Value = NodeCall::get(&format!("{exec}/json")).json(api.cluster(), node).await?;
    ended["ExitCode"]
        .as_i64()
        .ok_or_else(|| ApiError::unavailable("the connection to the task was lost"))
}
