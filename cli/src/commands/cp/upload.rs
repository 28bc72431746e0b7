//! Copies into a container. The archive is streamed while it is packed.

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::Method;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use serde::Deserialize;
use tokio::sync::mpsc;

use super::{RemotePath, means_contents};

/// The engine responds only after the last byte.
const TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
const CHUNK: usize = 64 << 10;
/// Go's `fs.ModeDir`.
const MODE_DIRECTORY: u32 = 1 << 31;

/// The header `X-Docker-Container-Path-Stat`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct PathStat {
    mode: u32,
    /// Absolute and resolved; empty unless the path is a symbolic link.
    link_target: String,
}

pub(super) async fn run(source: &str, destination: &RemotePath<'_>) -> anyhow::Result<()> {
    let (path, into_directory) = resolve(destination).await?;
    let missing = |directory: &str| format!("{} has no directory {directory}", destination.name);
    if source == "-" {
        anyhow::ensure!(into_directory, missing(&path));
        return send(destination, &path, |out| io::copy(&mut io::stdin(), out).map(drop)).await;
    }
    let local = PathBuf::from(source);
    let is_directory =
        local.symlink_metadata().with_context(|| format!("cannot read {source}"))?.is_dir();
    let (directory, name) = if into_directory {
        let name = local.file_name().filter(|_| !means_contents(source));
        (path, name.map(PathBuf::from).unwrap_or_default())
    } else {
        anyhow::ensure!(is_directory || !path.ends_with('/'), missing(&path));
        let path = path.trim_end_matches('/');
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
        let parent = format!("{parent}/");
        anyhow::ensure!(stat(destination, &parent).await?.is_some(), missing(&parent));
        (parent, PathBuf::from(name))
    };
    let pack = move |out: &mut dyn Write| {
        let mut archive = tar::Builder::new(out);
        archive.follow_symlinks(false);
        archive.sparse(false);
        if is_directory {
            archive.append_dir_all(name, local)?;
        } else {
            archive.append_path_with_name(local, name)?;
        }
        archive.finish()
    };
    send(destination, &directory, pack).await
}

/// The destination with a symbolic link followed, and whether it is an existing directory.
async fn resolve(destination: &RemotePath<'_>) -> anyhow::Result<(String, bool)> {
    let (path, found) = match stat(destination, destination.path).await? {
        Some(link) if !link.link_target.is_empty() => {
            (link.link_target.clone(), stat(destination, &link.link_target).await?)
        }
        found => (destination.path.to_owned(), found),
    };
    Ok((path, found.is_some_and(|found| found.mode & MODE_DIRECTORY != 0)))
}

async fn stat(remote: &RemotePath<'_>, path: &str) -> anyhow::Result<Option<PathStat>> {
    let response = match remote.client.open(Method::HEAD, &remote.archive(path)).await {
        Err(error) if error.is_not_found() => return Ok(None),
        response => response.with_context(|| format!("cannot use {}:{path}", remote.name))?,
    };
    let header = response.headers().get("x-docker-container-path-stat");
    let header = header.context("the engine did not describe the destination")?;
    Ok(Some(serde_json::from_slice(&data_encoding::BASE64.decode(header.as_bytes())?)?))
}

async fn send(
    remote: &RemotePath<'_>,
    directory: &str,
    pack: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> anyhow::Result<()> {
    let (chunks, mut queue) = mpsc::channel(4);
    let packer = tokio::task::spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(CHUNK, ChunkWriter(chunks));
        pack(&mut out).and_then(|()| out.flush())
    });
    let frames = futures_util::stream::poll_fn(move |context| {
        queue.poll_recv(context).map(|chunk| chunk.map(|bytes| Ok(Frame::data(bytes))))
    });
    let path = remote.archive(directory) + "&noOverwriteDirNonDir=1";
    remote.client.send_stream(Method::PUT, &path, StreamBody::new(frames).boxed(), TIMEOUT).await?;
    match packer.await? {
        // The engine may respond without reading the padding at the archive's end.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        packed => packed.context("cannot read all of the source; a part may have been copied"),
    }
}

struct ChunkWriter(mpsc::Sender<Bytes>);

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0
            .blocking_send(Bytes::copy_from_slice(bytes))
            .map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
