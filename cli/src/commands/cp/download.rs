//! Copies out of a container.
//!
//! The container controls the archive. So it is unpacked into an empty directory, which the `tar` crate does
//! not let it leave, and then moved into place without following links.

use std::io::{self, Write};
use std::path::Path;
use std::{fs, thread};

use anyhow::Context as _;
use http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::{RemotePath, means_contents};

pub(super) async fn run(source: &RemotePath<'_>, destination: &str) -> anyhow::Result<()> {
    let body = match source.client.open(Method::GET, &source.archive(source.path)).await {
        Err(error) if error.is_not_found() => {
            anyhow::bail!("{} has no file or directory {}", source.name, source.path)
        }
        response => response?.into_body(),
    };
    if destination == "-" {
        return write_body(body, io::stdout()).await;
    }
    let target = fs::canonicalize(destination).or_else(|_| std::path::absolute(destination))?;
    // On the destination's file system, so that moving is renaming.
    let parent = if target.is_dir() { &target } else { target.parent().unwrap_or(&target) };
    let staging = tempfile::Builder::new().prefix(".swarmctl-cp-").tempdir_in(parent);
    let staging = staging.map_err(|error| {
        anyhow::anyhow!("cannot write to {}: {}", parent.display(), error.kind())
    })?;
    let root = staging.path().join("root");
    tokio::select! {
        unpacked = unpack(body, &root) => unpacked?,
        _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted; nothing was copied"),
    }
    let (from, to) =
        match Path::new(source.path).file_name().filter(|_| !means_contents(source.path)) {
            Some(name) if target.is_dir() => (root.join(name), target.join(name)),
            Some(name) => (root.join(name), target),
            None => (root, target),
        };
    let lacks_directory = destination.ends_with('/') && !Path::new(destination).is_dir();
    anyhow::ensure!(
        from.is_dir() || !lacks_directory,
        "the directory {destination} does not exist"
    );
    merge(&from, &to).with_context(|| format!("cannot write {}", to.display()))
}

async fn write_body(mut body: Incoming, mut out: impl Write) -> anyhow::Result<()> {
    while let Some(frame) = body.frame().await {
        out.write_all(&frame.context("the transfer broke off")?.into_data().unwrap_or_default())?;
    }
    Ok(out.flush()?)
}

async fn unpack(body: Incoming, root: &Path) -> anyhow::Result<()> {
    let ((mut reader, writer), root) = (io::pipe()?, root.to_owned());
    let unpacker = thread::spawn(move || {
        tar::Archive::new(&mut reader).unpack(root)?;
        // A complete archive ends with two empty blocks, of which the first has been read.
        match io::copy(&mut reader, &mut io::sink())? {
            0 => Err(io::Error::other("the transfer broke off")),
            _ => Ok(()),
        }
    });
    let received = write_body(body, writer).await;
    unpacker
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        .context("cannot unpack the files")?;
    received
}

/// Moves `from` to `to`. Directories are merged and files are replaced.
fn merge(from: &Path, to: &Path) -> io::Result<()> {
    let is_directory =
        |path: &Path| path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir());
    if is_directory(from) && is_directory(to) {
        return fs::read_dir(from)?
            .try_for_each(|entry| entry.and_then(|e| merge(&e.path(), &to.join(e.file_name()))));
    }
    // Renaming would replace a device or a pipe, such as the null device, with a file.
    let is_special =
        to.symlink_metadata().is_ok_and(|m| !m.is_file() && !m.is_dir() && !m.is_symlink());
    if is_special {
        return Err(io::Error::other(
            "it is not a regular file; `-` writes a tar archive to standard output",
        ));
    }
    fs::rename(from, to)
}
