//! The archives of `docker save` and `docker load`, with or without an image's lowest layers.
//!
//! Every engine writes `manifest.json`, near the end, so an archive is read from a temporary file.
//! What is written has one image under one name, whatever else the original held.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek as _, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::client::{BoxError, HttpBody};

const MANIFEST: &str = "manifest.json";
const CONFIG: &str = "config.json";
/// The largest manifest or configuration, in bytes.
const MAX_JSON: u64 = 16 << 20;
/// An image has at most 128 layers, and an archive a few entries for each.
const MAX_ENTRIES: usize = 10_000;
const CHUNK_SIZE: usize = 64 << 10;
const CHUNK_QUEUE: usize = 8;

/// One image. Clones share its files.
#[derive(Clone)]
pub struct ImageArchive {
    config: Vec<u8>,
    diff_ids: Vec<String>,
    /// One for each of `diff_ids`; `None` if it is left out.
    layers: Vec<Option<Section>>,
}

impl ImageArchive {
    /// Reads an uncompressed archive.
    ///
    /// # Errors
    /// When it cannot be read or holds no image.
    pub async fn open(file: File) -> io::Result<ImageArchive> {
        spawn_blocking(move || ImageArchive::parse(file)).await?
    }

    /// Reads a compressed archive, by way of a temporary file in `directory`.
    ///
    /// # Errors
    /// As [`ImageArchive::open`].
    pub async fn open_gzip(mut file: File, directory: &Path) -> io::Result<ImageArchive> {
        let mut plain = tempfile::tempfile_in(directory)?;
        spawn_blocking(move || {
            file.rewind()?;
            io::copy(&mut GzDecoder::new(file), &mut plain)?;
            ImageArchive::parse(plain)
        })
        .await?
    }

    fn parse(file: File) -> io::Result<ImageArchive> {
        let files = index(file)?;
        let find = |name: &str| files.get(Path::new(name)).cloned();
        let read = |name: &str| -> io::Result<Vec<u8>> {
            let missing = || io::Error::other(format!("the image's archive has no {name}"));
            let mut bytes = Vec::new();
            find(name).ok_or_else(missing)?.take(MAX_JSON).read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        let manifest: Value = serde_json::from_slice(&read(MANIFEST)?)?;
        let config = read(manifest[0]["Config"].as_str().unwrap_or(CONFIG))?;
        let diff_ids = strings(&serde_json::from_slice::<Value>(&config)?["rootfs"]["diff_ids"]);
        let layers: Vec<_> =
            strings(&manifest[0]["Layers"]).iter().map(String::as_str).map(find).collect();
        if layers.len() != diff_ids.len() {
            return Err(io::Error::other("the archive and its image list different layers"));
        }
        Ok(ImageArchive { config, diff_ids, layers })
    }

    /// The SHA-256 of the image's configuration, in hexadecimal.
    #[must_use]
    pub fn digest(&self) -> String {
        Sha256::digest(&self.config).iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The image's configuration, with its `os` and `architecture`.
    #[must_use]
    pub fn config(&self) -> Value {
        serde_json::from_slice(&self.config).unwrap_or_default()
    }

    /// The digests of the image's uncompressed layers, lowest first.
    #[must_use]
    pub fn diff_ids(&self) -> &[String] {
        &self.diff_ids
    }

    /// How many layers are left out.
    #[must_use]
    pub fn omitted(&self) -> usize {
        self.layers.iter().filter(|layer| layer.is_none()).count()
    }

    /// Leaves out the lowest `count` layers.
    #[must_use]
    pub fn without(mut self, count: usize) -> ImageArchive {
        self.layers.iter_mut().take(count).for_each(|layer| *layer = None);
        self
    }

    /// Takes omitted layers from an image that has them.
    #[must_use]
    pub fn completed_from(mut self, base: &ImageArchive) -> ImageArchive {
        let shared = shared_layers(&self.diff_ids, &base.diff_ids);
        for (layer, other) in self.layers.iter_mut().zip(&base.layers).take(shared) {
            if layer.is_none() {
                layer.clone_from(other);
            }
        }
        self
    }

    /// The archive for an engine, which gives the image this name.
    #[must_use]
    pub fn into_tar(self, name: &str) -> HttpBody {
        let name = name.to_owned();
        streamed(move |out| self.write(&name, out))
    }

    /// The archive for the network.
    #[must_use]
    pub fn into_gzip(self, name: &str) -> HttpBody {
        let name = name.to_owned();
        streamed(move |out| {
            let mut encoder = GzEncoder::new(out, Compression::fast());
            self.write(&name, &mut encoder)?;
            encoder.try_finish()
        })
    }

    fn write(self, name: &str, out: &mut dyn Write) -> io::Result<()> {
        let paths: Vec<String> = (0..self.layers.len()).map(|n| format!("{n}.tar")).collect();
        let manifest = json!([{"Config": CONFIG, "RepoTags": [name], "Layers": paths}]).to_string();
        let mut builder = tar::Builder::new(out);
        for (path, layer) in paths.iter().zip(self.layers) {
            let Some(layer) = layer else { continue };
            builder.append_data(&mut header(layer.size), path, layer)?;
        }
        for (path, bytes) in [(CONFIG, self.config.as_slice()), (MANIFEST, manifest.as_bytes())] {
            builder.append_data(&mut header(bytes.len() as u64), path, bytes)?;
        }
        builder.finish()
    }
}

/// How many layers two images share. An engine reuses a layer only on top of the same layers.
#[must_use]
pub fn shared_layers(one: &[String], other: &[String]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// The strings of a JSON list. Engines write null for an empty one.
#[must_use]
pub fn strings(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Writes a body to a file in `directory`. The file has no name, so a crash leaves nothing behind.
///
/// # Errors
/// When the body breaks off or the disk is full.
pub async fn spool(mut body: HttpBody, directory: &Path) -> io::Result<File> {
    let mut file = tokio::fs::File::from_std(tempfile::tempfile_in(directory)?);
    while let Some(frame) = body.frame().await {
        let bytes = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        file.write_all(&bytes).await?;
    }
    file.flush().await?;
    Ok(file.into_std().await)
}

fn header(size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Regular);
    header.set_mode(0o644);
    header.set_size(size);
    header
}

/// Where the files of an archive are.
fn index(mut file: File) -> io::Result<BTreeMap<PathBuf, Section>> {
    file.rewind()?;
    let shared = Arc::new(Mutex::new(file.try_clone()?));
    let mut archive = tar::Archive::new(file);
    let (mut files, mut links) = (BTreeMap::<PathBuf, Section>::new(), Vec::new());
    for entry in archive.entries_with_seek()?.take(MAX_ENTRIES) {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if let Some(target) = entry.link_name()? {
            links.push((path, target.into_owned()));
        } else {
            let (offset, size) = (entry.raw_file_position(), entry.size());
            files.insert(path, Section { file: shared.clone(), offset, size });
        }
    }
    // Before Engine 25, a repeated layer is a link to `../ID/layer.tar`.
    for (path, target) in links {
        let section = files.get(target.strip_prefix("..").unwrap_or(&target)).cloned();
        files.extend(section.map(|section| (path, section)));
    }
    Ok(files)
}

/// A part of a file.
#[derive(Clone)]
struct Section {
    file: Arc<Mutex<File>>,
    offset: u64,
    size: u64,
}

impl Read for Section {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = buffer.len().min(usize::try_from(self.size).unwrap_or(usize::MAX));
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.seek(SeekFrom::Start(self.offset))?;
        // A truncated file is an error: a short entry would shift all that follow it.
        file.read_exact(&mut buffer[..length])?;
        self.offset += length as u64;
        self.size -= length as u64;
        Ok(length)
    }
}

/// A body with what `write` writes on another thread. Dropping it stops the writer.
pub fn streamed(write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> HttpBody {
    let (sender, mut receiver) = mpsc::channel::<Chunk>(CHUNK_QUEUE);
    spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(CHUNK_SIZE, ChunkWriter(sender.clone()));
        if let Err(error) = write(&mut out).and_then(|()| out.flush()) {
            // The reader may have gone.
            let _ = sender.blocking_send(Err(error.into()));
        }
    });
    let chunks = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    BodyExt::boxed(StreamBody::new(chunks))
}

type Chunk = Result<Frame<Bytes>, BoxError>;

struct ChunkWriter(mpsc::Sender<Chunk>);

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Frame::data(Bytes::copy_from_slice(bytes))));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An archive as Engine 20.10 writes it. Each layer's content is also its digest.
    fn saved(layers: &[&str]) -> ImageArchive {
        let mut builder = tar::Builder::new(tempfile::tempfile().expect("a file"));
        let paths: Vec<String> = (0..layers.len()).map(|n| format!("{n}/layer.tar")).collect();
        for (n, (path, layer)) in paths.iter().zip(layers).enumerate() {
            let written = match layers[..n].iter().position(|it| it == layer) {
                Some(first) => {
                    let mut link = header(0);
                    link.set_entry_type(tar::EntryType::Symlink);
                    builder.append_link(&mut link, path, format!("../{first}/layer.tar"))
                }
                None => {
                    builder.append_data(&mut header(layer.len() as u64), path, layer.as_bytes())
                }
            };
            written.expect("a layer");
        }
        for (path, text) in [
            ("id.json", json!({"rootfs": {"diff_ids": layers}}).to_string()),
            (MANIFEST, json!([{"Config": "id.json", "Layers": paths}]).to_string()),
        ] {
            builder.append_data(&mut header(text.len() as u64), path, text.as_bytes()).expect(path);
        }
        ImageArchive::parse(builder.into_inner().expect("a file")).expect("an image")
    }

    fn contents(archive: ImageArchive) -> Vec<String> {
        archive
            .layers
            .into_iter()
            .flatten()
            .map(|it| io::read_to_string(it).expect("text"))
            .collect()
    }

    #[tokio::test]
    async fn partial_archive_is_completed_from_older_image() {
        let (image, directory) = (saved(&["os", "libs", "v2"]), std::env::temp_dir());
        let file =
            spool(image.clone().without(2).into_gzip("a:1"), &directory).await.expect("sent");
        let received = ImageArchive::open_gzip(file, &directory).await.expect("an image");
        assert_eq!(received.digest(), image.digest());
        assert_eq!(contents(received.clone()), ["v2"]);
        assert_eq!(received.clone().completed_from(&saved(&["other", "libs"])).omitted(), 2);
        let whole = received.completed_from(&saved(&["os", "libs", "v1"]));
        assert_eq!(contents(whole), ["os", "libs", "v2"]);
    }

    #[test]
    fn repeated_layer_is_read_through_its_link() {
        assert_eq!(contents(saved(&["a", "b", "a"])), ["a", "b", "a"]);
    }
}
