//! The mesh's Unix socket. A request is one byte, and its response ends with the connection.
//!
//! Builds meet here during an upgrade, so requests never change their meaning.

use std::io;
use std::path::Path;
use std::time::Duration;

use model::wire::mesh::{MeshPath, PATHS_REQUEST, SOCKET};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;

use super::Event;
use crate::dataplane::ask;
use crate::disk;

const RELEASE_REQUEST: u8 = b'r';
/// For a whole exchange with a process of this host.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The paths that the data plane measures.
///
/// # Errors
/// No mesh runs.
pub async fn paths(directory: &Path) -> io::Result<Vec<MeshPath>> {
    Ok(serde_json::from_slice(&request(directory, PATHS_REQUEST).await?)?)
}

/// Makes a predecessor, which has carried the packets so far, close its devices and ports.
pub(super) async fn release(directory: &Path) {
    if let Err(error) = request(directory, RELEASE_REQUEST).await {
        debug!(%error, "no WireGuard devices taken over");
    }
}

/// Serves until the handle is dropped. Only root can enter the directory.
pub(super) fn listen(
    directory: &Path,
    events: mpsc::Sender<Event>,
) -> io::Result<AbortOnDropHandle<()>> {
    let path = directory.join(SOCKET);
    disk::make_dir(directory)?;
    disk::remove_socket(&path)?;
    let listener = UnixListener::bind(path)?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let (stream, _) = transport::accept("mesh", || listener.accept()).await;
            // A client that has gone or stalls needs no answer.
            let _ = timeout(TIMEOUT, serve(stream, &events)).await;
        }
    })))
}

async fn serve(mut stream: UnixStream, events: &mpsc::Sender<Event>) -> Option<()> {
    match stream.read_u8().await.ok()? {
        RELEASE_REQUEST => events.send(Event::Release(stream)).await.ok(),
        PATHS_REQUEST => {
            let paths = ask(events, Event::Describe).await?;
            stream.write_all(&serde_json::to_vec(&paths).ok()?).await.ok()
        }
        _ => None,
    }
}

async fn request(directory: &Path, request: u8) -> io::Result<Vec<u8>> {
    let (mut stream, mut response) =
        (UnixStream::connect(directory.join(SOCKET)).await?, Vec::new());
    stream.write_u8(request).await?;
    timeout(TIMEOUT, stream.read_to_end(&mut response)).await??;
    Ok(response)
}
