//! Moves built images out of and into the engine, without the layers that the receiver has.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use model::built_image::{
    EXPORT, IMPORT, ImageExport, ImageLayers, OFFER, PresentLayers, ReceivedImage, digest_of,
};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;
use transport::client::{HttpBody, boxed, full};
use transport::image_archive::{ImageArchive, shared_layers, spool, strings};

use crate::engine::http::{if_found, read, refused, request, within};
use crate::engine::{Docker, EngineError, EngineResult};
use crate::metrics::IMAGE_BYTES;

const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// How many of the engine's images, newest first, are searched for shared layers.
const MAX_SEARCHED: usize = 200;
/// The largest request other than an archive, in bytes.
const MAX_REQUEST: usize = 1 << 20;

/// Whether [`ImageStore::serve`] serves this path and query.
pub(crate) fn is_served(path: &str) -> bool {
    [OFFER, EXPORT, IMPORT].contains(&path.split_once('?').map_or(path, |(path, _)| path))
}

/// The built images in this node's engine.
pub(crate) struct ImageStore<'a> {
    pub engine: &'a Docker,
    /// Where archives in transit are kept.
    pub spool_dir: &'a Path,
}

impl ImageStore<'_> {
    /// Serves a manager's request, and returns the body of the response.
    pub(crate) async fn serve(&self, path: &str, body: HttpBody) -> io::Result<HttpBody> {
        match path.split_once('?').unwrap_or((path, "")) {
            (OFFER, _) => {
                let offer: ImageLayers = parse(body).await?;
                let present = self.present(&offer).await?;
                Ok(full(serde_json::to_vec(&present)?))
            }
            (EXPORT, _) => {
                let ImageExport { image, skip } = parse::<ImageExport>(body).await?;
                built_digest(&image)?;
                Ok(self.save(&image).await?.without(skip).into_gzip(&image))
            }
            (_, query) => {
                let image = percent_decode_str(query.strip_prefix("image=").unwrap_or(""));
                let received = self.import(&image.decode_utf8_lossy(), body).await?;
                Ok(full(serde_json::to_vec(&received)?))
            }
        }
    }

    /// What is here of an image. The same build under another name gets this name too.
    async fn present(&self, offer: &ImageLayers) -> EngineResult<PresentLayers> {
        let digest = built_digest(&offer.image)?;
        let images = self.list().await?;
        let names: Vec<String> = images.iter().flat_map(|it| strings(&it["RepoTags"])).collect();
        let Some(same) = names.iter().find(|name| digest_of(name) == Some(digest)) else {
            let (layers, _) = self.closest(&images, &offer.layers).await?;
            return Ok(PresentLayers { complete: false, layers });
        };
        if !names.contains(&offer.image) {
            let path = format!("/images/{same}/tag?repo={}", offer.image.replace(':', "&tag="));
            call(self.engine, Method::POST, &path).await?;
        }
        Ok(PresentLayers { complete: true, layers: offer.layers.len() })
    }

    async fn list(&self) -> EngineResult<Vec<Value>> {
        let images = call(self.engine, Method::GET, "/images/json").await?;
        let mut images = images.as_array().cloned().unwrap_or_default();
        images.sort_by_key(|image| std::cmp::Reverse(image["Created"].as_i64()));
        Ok(images)
    }

    /// The most of `layers` that one of the images has, and its id.
    async fn closest(&self, images: &[Value], layers: &[String]) -> EngineResult<(usize, String)> {
        let mut best = (0, String::new());
        for image in images.iter().take(MAX_SEARCHED) {
            let Some(id) = image["Id"].as_str() else { continue };
            let shared = match layers_of(self.engine, id).await {
                Ok(found) => shared_layers(&found.unwrap_or_default(), layers),
                // One damaged image does not keep others from arriving.
                Err(EngineError::Refused { .. }) => 0,
                Err(error) => return Err(error),
            };
            if shared > best.0 {
                best = (shared, id.to_owned());
            }
        }
        Ok(best)
    }

    async fn save(&self, image: &str) -> io::Result<ImageArchive> {
        let path = format!("/images/{image}/get");
        let response = send(self.engine, Method::GET, &path, full("")).await?;
        let body = boxed(response.into_body());
        ImageArchive::open(spool(body, self.spool_dir).await?).await
    }

    /// Checks the configuration against the name. The engine checks the layers against the
    /// configuration.
    async fn import(&self, image: &str, body: HttpBody) -> io::Result<ReceivedImage> {
        let digest = built_digest(image)?;
        let file = spool(body, self.spool_dir).await?;
        let bytes = file.metadata()?.len();
        IMAGE_BYTES.add(&[], bytes);
        let archive = ImageArchive::open_gzip(file, self.spool_dir).await?;
        if !archive.digest().starts_with(digest) {
            return Err(io::Error::other(format!(
                "what arrived is not {image}: its digest differs"
            )));
        }
        let layers = archive.diff_ids().len() - archive.omitted();
        let whole = self.complete(archive).await?;
        self.load(image, whole).await?;
        tracing::info!(image, bytes, layers, "received an image");
        Ok(ReceivedImage { bytes, layers })
    }

    /// The classic store finds omitted layers by itself. The containerd store keeps a layer under
    /// the digest of its compressed form, which differs between nodes, and needs that to pass the
    /// image on. So it gets its own copy back.
    async fn complete(&self, archive: ImageArchive) -> io::Result<ImageArchive> {
        if archive.omitted() == 0 {
            return Ok(archive);
        }
        let info = self.engine.info().await?;
        if !info["DriverStatus"].to_string().contains("io.containerd.snapshotter") {
            return Ok(archive);
        }
        let (shared, base) = self.closest(&self.list().await?, archive.diff_ids()).await?;
        if shared < archive.omitted() {
            return Err(io::Error::other("the omitted layers are no longer here"));
        }
        let base = self.save(&base).await?;
        Ok(archive.completed_from(&base))
    }

    async fn load(&self, image: &str, archive: ImageArchive) -> EngineResult<()> {
        let body = archive.into_tar(image);
        let response = send(self.engine, Method::POST, "/images/load?quiet=1", body).await?;
        let Some(message) = load_error(&read(response).await?) else { return Ok(()) };
        if message.starts_with(UNPACK_ERROR) {
            call(self.engine, Method::DELETE, &format!("/images/{image}")).await?;
        }
        Err(EngineError::Refused { status: 500, message })
    }
}

/// The containerd store reports a wrong layer as ordinary output, and keeps the image.
const UNPACK_ERROR: &str = "Error unpacking image";

fn load_error(output: &[u8]) -> Option<String> {
    output.split(|byte| *byte == b'\n').find_map(|line| {
        let line: Value = serde_json::from_slice(line).ok()?;
        let unpacking = line["stream"].as_str().filter(|text| text.starts_with(UNPACK_ERROR));
        Some(line["errorDetail"]["message"].as_str().or(unpacking)?.trim().to_owned())
    })
}

fn built_digest(image: &str) -> EngineResult<&str> {
    let wrong = || refused(400, format!("{image:?} is not the name of a built image"));
    digest_of(image).ok_or_else(wrong)
}

/// The layers of a built image, or of an image's id; `None` if the engine lacks it.
pub(super) async fn layers_of(engine: &Docker, image: &str) -> EngineResult<Option<Vec<String>>> {
    let found = if_found(call(engine, Method::GET, &format!("/images/{image}/json")).await)?;
    Ok(found.map(|image| strings(&image["RootFS"]["Layers"])))
}

/// The engine's response; null if it is empty.
async fn call(engine: &Docker, method: Method, path: &str) -> EngineResult<Value> {
    let response = async { read(send(engine, method, path, full("")).await?).await };
    Ok(serde_json::from_slice(&within(QUERY_TIMEOUT, response).await??).unwrap_or_default())
}

/// A response with a status of success.
async fn send(
    engine: &Docker,
    method: Method,
    path: &str,
    body: HttpBody,
) -> EngineResult<Response<Incoming>> {
    let response = engine.request(request(method, path, body)?).await?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    read(response).await?;
    Err(EngineError::Refused { status: status.as_u16(), message: status.to_string() })
}

async fn parse<T: DeserializeOwned>(mut body: HttpBody) -> io::Result<T> {
    let mut bytes = Vec::new();
    while let Some(frame) = body.frame().await {
        let chunk: Bytes = frame.map_err(io::Error::other)?.into_data().unwrap_or_default();
        bytes.extend_from_slice(&chunk);
        if bytes.len() > MAX_REQUEST {
            return Err(io::Error::other("the request is too large"));
        }
    }
    Ok(serde_json::from_slice(&bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_error_is_found_for_both_stores() {
        let loaded = "{\"stream\":\"Loaded image: a:1\\n\"}\r\n";
        assert_eq!(load_error(loaded.as_bytes()), None);
        let unpacking = format!("{loaded}{}", r#"{"stream":"Error unpacking image a:1: no\n"}"#);
        assert_eq!(
            load_error(unpacking.as_bytes()).as_deref(),
            Some("Error unpacking image a:1: no")
        );
        assert_eq!(load_error(br#"{"errorDetail":{"message":"no"}}"#).as_deref(), Some("no"));
    }

    #[tokio::test]
    async fn import_with_wrong_name_never_reaches_engine() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut builder = tar::Builder::new(tempfile::tempfile().expect("a file"));
        for (path, text) in [("c", "{}"), ("manifest.json", r#"[{"Config":"c"}]"#)] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            builder.append_data(&mut header, path, text.as_bytes()).expect(path);
        }
        let file = builder.into_inner().expect("a file");
        let archive = ImageArchive::open(file).await.expect("an image");
        let engine = Docker::new(&directory.path().join("absent.sock"));
        let store = ImageStore { engine: &engine, spool_dir: directory.path() };
        for (image, words) in [
            ("postgres:17".to_owned(), "not the name of a built image"),
            (model::built_image::name("web", &"0".repeat(64)), "its digest differs"),
            (model::built_image::name("web", &archive.digest()), "cannot be reached"),
        ] {
            let result = store.import(&image, archive.clone().into_gzip(&image)).await;
            let error = result.expect_err("not loaded").to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
