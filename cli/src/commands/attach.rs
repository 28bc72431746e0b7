//! Connects this process's standard streams and terminal to a command in a container.

use bytes::{Bytes, BytesMut};
use http::{Method, StatusCode};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::client::Client;
use crate::stream::next_frame;
use crate::terminal::{self, InputMode};

/// Docker's exit code for a command that could not be run.
pub(super) const NOT_RUN: u8 = 125;

/// The command's output arrived, but could not be passed on.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(super) struct WriteError(pub std::io::Error);

/// Sends a request that the engine answers with a raw stream.
pub(super) async fn open(
    client: &Client,
    path: &str,
    body: Bytes,
) -> anyhow::Result<TokioIo<Upgraded>> {
    let upgrade = [("connection", "Upgrade"), ("upgrade", "tcp")];
    let response = client.send(Method::POST, path, &upgrade, body).await?;
    anyhow::ensure!(
        response.status() == StatusCode::SWITCHING_PROTOCOLS,
        "the engine did not open a stream (it answered {})",
        response.status()
    );
    Ok(TokioIo::new(hyper::upgrade::on(response).await?))
}

/// Copies input and output until the output ends. With a terminal, `resize` runs meanwhile.
pub(super) async fn copy(
    stream: TokioIo<Upgraded>,
    interactive: bool,
    tty: bool,
    resize: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let (reader, mut writer) = tokio::io::split(stream);
    // Restores the terminal on drop. Without input, Ctrl-C has to remain a signal.
    let _raw = if tty && interactive { InputMode::raw() } else { None };
    let input = async {
        if interactive {
            let mut stdin = tokio::io::stdin();
            // The command may end before its input does.
            let _ = tokio::io::copy(&mut stdin, &mut writer).await;
            let _ = writer.shutdown().await;
        }
        std::future::pending::<()>().await;
    };
    let resize = async {
        if tty {
            let _ = resize.await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        // A slow reader, such as a pager, must not block the runtime's only thread.
        done = output(reader, tty, tokio::io::stdout(), tokio::io::stderr()) => done,
        () = input => Ok(()),
        () = resize => Ok(()),
    }
}

async fn output(
    mut reader: impl AsyncRead + Unpin,
    tty: bool,
    mut stdout: impl AsyncWrite + Unpin,
    mut stderr: impl AsyncWrite + Unpin,
) -> anyhow::Result<()> {
    let mut buffer = BytesMut::with_capacity(64 << 10);
    while reader.read_buf(&mut buffer).await? > 0 {
        if tty {
            write(&mut stdout, &buffer.split()).await?;
            continue;
        }
        while let Some((stream, bytes)) = next_frame(&mut buffer) {
            match stream {
                2 => write(&mut stderr, &bytes).await?,
                // An error of the engine or the manager.
                3 => anyhow::bail!("{}", String::from_utf8_lossy(&bytes).trim_end()),
                _ => write(&mut stdout, &bytes).await?,
            }
        }
    }
    anyhow::ensure!(buffer.is_empty(), "the connection was lost; the output is incomplete");
    Ok(())
}

async fn write(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), WriteError> {
    to.write_all(bytes).await.map_err(WriteError)?;
    to.flush().await.map_err(WriteError)
}

/// Sends the terminal's size to the exec or container at `path`, now and whenever it changes.
pub(super) async fn follow_size(client: &Client, path: &str) -> anyhow::Result<()> {
    let mut changes = terminal::Resizes::watch()?;
    loop {
        if let Some((rows, columns)) = terminal::size() {
            let path = format!("{path}/resize?h={rows}&w={columns}");
            // Fails if it is too early or too late; the command then keeps its own size.
            let _ = client.open(Method::POST, &path).await;
        }
        changes.next().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAMES: &[u8] = b"\x01\0\0\0\0\0\0\x03\xff\0\r\x02\0\0\0\0\0\0\x02no";

    #[tokio::test]
    async fn output_keeps_bytes_and_separates_streams() {
        let (mut stdout, mut stderr) = (Vec::<u8>::new(), Vec::<u8>::new());
        output(FRAMES, false, &mut stdout, &mut stderr).await.expect("complete");
        assert_eq!(stdout, b"\xff\0\r");
        assert_eq!(stderr, b"no");
    }

    #[tokio::test]
    async fn output_cut_within_frame_fails() {
        assert!(output(&FRAMES[..10], false, tokio::io::sink(), tokio::io::sink()).await.is_err());
    }
}
