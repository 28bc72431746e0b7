//! Checks whether an image is present, and pulls it from its registry.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use http::{Method, Request};
use http_body_util::BodyExt;
use hyper::body::Body;
use tokio::time::timeout;
use transport::client::{encoded, full};

use super::pull_progress::{Downloads, PullProgress};
use super::{Docker, QUERY_TIMEOUT};
use crate::engine::http::{UnixEndpoint, if_found, read};
use crate::engine::image::{ImageRequest, PullDecision, REGISTRY_TIMEOUT};
use crate::engine::{EngineError, EngineResult};

/// How often a silent pull is checked for a stall.
const STALL_POLL: Duration = Duration::from_secs(5);

impl Docker {
    /// Ensures that the image is present, according to its pull policy.
    pub(super) async fn ensure(&self, image_request: ImageRequest) -> EngineResult<()> {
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
                if let Err(error) = self.pull(&image_request, Some(REGISTRY_TIMEOUT)).await {
                    self.images.leave_alone(&image_request, &error);
                    tracing::info!(image = image_request.image, %error, "cannot refresh the image, using the local one");
                }
                Ok(())
            }
            PullDecision::Pull | PullDecision::PullIfMissing | PullDecision::TryPull => self
                .pull(&image_request, None)
                .await
                .map_err(|error| naming(&image_request.image, error)),
        }
    }

    async fn has(&self, image: &str) -> EngineResult<bool> {
        let path = crate::engine::pulled::image_path(image) + "/json";
        Ok(if_found(self.endpoint.call(Method::GET, &path, None, QUERY_TIMEOUT).await)?.is_some())
    }

    /// Pulls the image; `answer` is the timeout for the registry to confirm that it has it.
    async fn pull(
        &self,
        image_request: &ImageRequest,
        answer: Option<Duration>,
    ) -> EngineResult<()> {
        let (endpoint, current_request) = (self.endpoint.clone(), image_request.clone());
        let (downloads, pulled) = (self.downloads.clone(), self.pulled.clone());
        self.images
            .pull(image_request, move || {
                let pull =
                    move |request| pull(endpoint.clone(), request, answer, downloads.clone());
                let image = current_request.image.clone();
                let pull = crate::engine::logins::with_each_login(current_request, pull).boxed();
                match pulled {
                    Some(pulled) => pulled.record(image, pull).boxed(),
                    None => pull,
                }
            })
            .await
    }
}

/// Some errors of registries do not say which image they are about.
fn naming(image: &str, error: EngineError) -> EngineError {
    match error {
        EngineError::Refused { status, message } if !message.contains(image) => {
            EngineError::Refused { status, message: format!("{message} (pulling {image})") }
        }
        other => other,
    }
}

async fn pull(
    endpoint: UnixEndpoint,
    image_request: ImageRequest,
    answer: Option<Duration>,
    downloads: Arc<Downloads>,
) -> EngineResult<()> {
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
    let progress = PullProgress::new(&image_request.image, downloads, Instant::now());
    let sent = endpoint.send(request);
    let response = match answer {
        None => unless_stalled(&progress, sent).await??,
        Some(answer) => timeout(answer, sent).await.map_err(|_| {
            EngineError::Silent(format!(
                "the registry of {} has not answered for {answer:?}",
                image_request.image
            ))
        })??,
    };
    if !response.status().is_success() {
        return read(response).await.map(drop);
    }
    follow(response.into_body(), progress).await
}

/// Reads the engine's progress lines until the pull has ended.
async fn follow<B>(mut body: B, mut progress: PullProgress) -> EngineResult<()>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    let mut line = Vec::new();
    while let Some(frame) = unless_stalled(&progress, body.frame()).await? {
        let frame = frame.map_err(|e| EngineError::Silent(e.to_string()))?;
        let Ok(data) = frame.into_data() else { continue };
        for byte in data {
            if byte != b'\n' {
                line.push(byte);
                continue;
            }
            progress.read(&line, Instant::now())?;
            line.clear();
        }
    }
    progress.read(&line, Instant::now())
}

async fn unless_stalled<T>(
    progress: &PullProgress,
    next: impl Future<Output = T>,
) -> EngineResult<T> {
    let mut next = pin!(next);
    loop {
        progress.check(Instant::now())?;
        if let Ok(value) = timeout(STALL_POLL, &mut next).await {
            return Ok(value);
        }
    }
}
