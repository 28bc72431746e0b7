//! Checks whether an image is present, and pulls it from its registry.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http::{Method, Request};
use http_body_util::BodyExt;
use hyper::body::Body;
use serde_json::Value;
use transport::client::{encoded, full};

use super::{Docker, QUERY_TIMEOUT};
use crate::engine::EngineError;
use crate::engine::http::{UnixEndpoint, read};
use crate::engine::image::{ImageRequest, PullDecision, REGISTRY_TIMEOUT};

/// A pull without progress for this long is cancelled, unless it is queued.
const PULL_STALL_TIMEOUT: Duration = Duration::from_secs(120);

impl Docker {
    /// Ensures that the image is present, according to its pull policy.
    pub(super) async fn ensure(&self, image_request: ImageRequest) -> Result<(), EngineError> {
        let need = image_request.need();
        let here = match need {
            PullDecision::Pull => false,
            PullDecision::PullIfMissing | PullDecision::TryPull | PullDecision::Local => {
                self.has(&image_request.image).await?
            }
        };
        match need {
            PullDecision::PullIfMissing | PullDecision::Local if here => Ok(()),
            PullDecision::Local => Err(EngineError::Refused {
                status: 404,
                message: format!(
                    "No such image: {} (and its pull policy is {})",
                    image_request.image, image_request.policy
                ),
            }),
            PullDecision::TryPull if here => {
                if self.images.is_fresh(&image_request) || self.images.is_left_alone(&image_request)
                {
                    return Ok(());
                }
                if let Err(error) = self.pull(&image_request, REGISTRY_TIMEOUT).await {
                    self.images.leave_alone(&image_request, &error);
                    tracing::info!(image = image_request.image, %error, "cannot refresh the image, using the local one");
                }
                Ok(())
            }
            PullDecision::Pull | PullDecision::PullIfMissing | PullDecision::TryPull => {
                self.pull(&image_request, PULL_STALL_TIMEOUT).await
            }
        }
    }

    async fn has(&self, image: &str) -> Result<bool, EngineError> {
        let name: Vec<String> = image.split('/').map(encoded).collect();
        let path = format!("/images/{}/json", name.join("/"));
        match self.endpoint.call(Method::GET, &path, None, QUERY_TIMEOUT).await {
            Ok(_) => Ok(true),
            Err(e) if e.is_not_found() => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// Pulls the image; `answer` is the timeout for the registry to confirm that it has it.
    async fn pull(
        &self,
        image_request: &ImageRequest,
        answer: Duration,
    ) -> Result<(), EngineError> {
        let (endpoint, current_request) = (self.endpoint.clone(), image_request.clone());
        self.images
            .pull(image_request, move || pull(endpoint, current_request, answer).boxed())
            .await
    }
}

async fn pull(
    endpoint: UnixEndpoint,
    image_request: ImageRequest,
    answer: Duration,
) -> Result<(), EngineError> {
    let mut path = format!("/images/create?fromImage={}", encoded(&image_request.image));
    // Without a tag the engine would pull every tag there is.
    let last = image_request.image.rsplit('/').next().unwrap_or("");
    if !last.contains(':') && !last.contains('@') {
        path.push_str("&tag=latest");
    }
    if !image_request.platform.is_empty() {
        path.push_str("&platform=");
        path.push_str(&encoded(&image_request.platform));
    }
    let mut request = Request::builder().method(Method::POST).uri(path).header("Host", "engine");
    if let Some(auth) = image_request.login() {
        request = request.header("X-Registry-Auth", auth);
    }
    let request = request
        .body(full(Bytes::new()))
        .map_err(|e| EngineError::Refused { status: 400, message: e.to_string() })?;
    // The engine's first message arrives once the registry has sent the manifest.
    let response = tokio::time::timeout(answer, endpoint.send(request)).await.map_err(|_| {
        EngineError::Silent(format!(
            "the registry of {} has not answered for {answer:?}",
            image_request.image
        ))
    })??;
    if !response.status().is_success() {
        return read(response).await.map(drop);
    }
    follow(response.into_body()).await
}

/// Reads the engine's progress lines until the pull has ended.
async fn follow<B>(mut body: B) -> Result<(), EngineError>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    let mut layers = Layers::default();
    let mut line = Vec::new();
    loop {
        let frame = match tokio::time::timeout(PULL_STALL_TIMEOUT, body.frame()).await {
            Ok(Some(frame)) => frame.map_err(|e| EngineError::Silent(e.to_string()))?,
            Ok(None) => break,
            Err(_) if layers.are_queued() => continue,
            Err(_) => {
                return Err(EngineError::Silent(format!(
                    "the pull made no progress for {PULL_STALL_TIMEOUT:?}"
                )));
            }
        };
        let Ok(data) = frame.into_data() else { continue };
        for byte in data {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            layers.read(&line)?;
            line.clear();
        }
    }
    layers.read(&line)
}

/// The layers of a pull that are not here yet.
///
/// An engine loads a few layers at a time for all its pulls together. A queued pull reports that
/// once, and then nothing until the others are done, which may take long.
#[derive(Default)]
struct Layers {
    waiting: BTreeSet<String>,
    loading: BTreeSet<String>,
}

impl Layers {
    /// Handles a progress line; an error in it ends the pull.
    fn read(&mut self, line: &[u8]) -> Result<(), EngineError> {
        let Ok(line) = serde_json::from_slice::<Value>(line) else { return Ok(()) };
        // `error` is the older form of the same.
        let error = line["errorDetail"]["message"].as_str().or(line["error"].as_str());
        if let Some(message) = error {
            return Err(EngineError::Refused { status: 500, message: message.to_owned() });
        }
        if let (Some(id), Some(status)) = (line["id"].as_str(), line["status"].as_str()) {
            self.waiting.remove(id);
            self.loading.remove(id);
            match status {
                "Waiting" => drop(self.waiting.insert(id.to_owned())),
                "Pulling fs layer" | "Downloading" => drop(self.loading.insert(id.to_owned())),
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether the engine is busy with other pulls.
    fn are_queued(&self) -> bool {
        !self.waiting.is_empty() && self.loading.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pull_is_queued_while_all_layers_that_are_left_wait_for_their_turn() {
        let mut layers = Layers::default();
        for (id, status, queued) in [
            ("", "Pulling from library/web", false),
            ("a", "Pulling fs layer", false),
            ("b", "Pulling fs layer", false),
            ("b", "Waiting", false),
            ("a", "Downloading", false),
            ("a", "Pull complete", true),
            ("b", "Downloading", false),
            ("b", "Pull complete", false),
        ] {
            let line = serde_json::json!({"id": id, "status": status}).to_string();
            layers.read(line.as_bytes()).expect("no error");
            assert_eq!(layers.are_queued(), queued, "{line}");
        }
    }

    #[test]
    fn an_error_inside_a_pull_is_found_in_both_its_forms() {
        for line in [
            r#"{"errorDetail":{"message":"no space left"},"error":"no space left"}"#,
            r#"{"errorDetail":{"message":"no space left"}}"#,
            r#"{"error":"no space left"}"#,
        ] {
            let mut layers = Layers::default();
            let error = layers.read(line.as_bytes()).expect_err("an error");
            assert_eq!(error.to_string(), "no space left");
        }
    }
}
