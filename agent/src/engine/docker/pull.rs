//! Checks whether an image is present, and pulls it from its registry.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use http::{HeaderValue, Method};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;
use transport::client::{encoded, full};

use super::pull_progress::{Downloads, PullProgress};
use super::{Docker, QUERY_TIMEOUT};
use crate::engine::http::{UnixEndpoint, if_found, read, refused, request};
use crate::engine::image::{ImageRequest, PullDecision, REGISTRY_TIMEOUT};
use crate::engine::logins::with_each_login;
use crate::engine::{EngineError, EngineResult};

/// How often a silent pull is checked for a stall.
const STALL_POLL: Duration = Duration::from_secs(5);

impl Docker {
    /// Ensures that the image is present, according to its pull policy.
    pub(super) async fn ensure(&self, wanted: ImageRequest) -> EngineResult<()> {
        let ImageRequest { image, policy, .. } = &wanted;
        let need = wanted.need();
        let here = need != PullDecision::Pull && self.has(image).await?;
        match need {
            PullDecision::PullIfMissing | PullDecision::Local if here => Ok(()),
            PullDecision::Local => Err(refused(
                404,
                format!("No such image: {image} (and its pull policy is {policy})"),
            )),
            PullDecision::TryPull if here => {
                let will_do = self.images.is_fresh(&wanted) || self.images.is_left_alone(&wanted);
                if !will_do && let Err(error) = self.pull(&wanted, Some(REGISTRY_TIMEOUT)).await {
                    self.images.leave_alone(&wanted, &error);
                    tracing::info!(image, %error, "cannot refresh the image, using the local one");
                }
                Ok(())
            }
            PullDecision::Pull | PullDecision::PullIfMissing | PullDecision::TryPull => {
                self.pull(&wanted, None).await.map_err(|error| naming(image, error))
            }
        }
    }

    async fn has(&self, image: &str) -> EngineResult<bool> {
        let path = crate::engine::pulled::image_path(image) + "/json";
        Ok(if_found(self.endpoint.call(Method::GET, &path, None, QUERY_TIMEOUT).await)?.is_some())
    }

    /// Pulls the image; `answer` is the timeout for the registry to confirm that it has it.
    async fn pull(&self, wanted: &ImageRequest, answer: Option<Duration>) -> EngineResult<()> {
        let (endpoint, downloads) = (self.endpoint.clone(), self.downloads.clone());
        let attempt = move |wanted| pull(endpoint.clone(), wanted, answer, downloads.clone());
        let mut pull = with_each_login(wanted.clone(), attempt).boxed();
        if let Some(pulled) = self.pulled.clone() {
            pull = pulled.record(wanted.image.clone(), pull).boxed();
        }
        self.images.pull(wanted, || pull).await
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
    wanted: ImageRequest,
    answer: Option<Duration>,
    downloads: Arc<Downloads>,
) -> EngineResult<()> {
    let image = &wanted.image;
    let mut path = format!("/images/create?fromImage={}", encoded(image));
    // Without a tag the engine would pull every tag there is.
    let last = image.rsplit('/').next().unwrap_or("");
    if !last.contains(':') && !last.contains('@') {
        path.push_str("&tag=latest");
    }
    if !wanted.platform.is_empty() {
        path += &format!("&platform={}", encoded(&wanted.platform));
    }
    let mut request = request(Method::POST, &path, full(""))?;
    if let Some(auth) = wanted.login() {
        let auth = HeaderValue::try_from(auth).map_err(|e| refused(400, e.to_string()))?;
        request.headers_mut().insert("X-Registry-Auth", auth);
    }
    // The engine's first message arrives once the registry has sent the manifest.
    let progress = PullProgress::new(image, downloads, Instant::now());
    let sent = endpoint.send(request);
    let response = match answer {
        None => unless_stalled(&progress, sent).await??,
        Some(answer) => timeout(answer, sent).await.map_err(|_| {
            EngineError::Silent(format!("the registry of {image} has not answered for {answer:?}"))
        })??,
    };
    if !response.status().is_success() {
        return read(response).await.map(drop);
    }
    follow(response.into_body(), progress).await
}

/// Reads the engine's progress lines until the pull has ended.
async fn follow(mut body: Incoming, mut progress: PullProgress) -> EngineResult<()> {
    let mut line = Vec::new();
    while let Some(frame) = unless_stalled(&progress, body.frame()).await? {
        let frame = frame.map_err(|e| EngineError::Silent(e.to_string()))?;
        for byte in frame.into_data().unwrap_or_default() {
            match byte {
                b'\n' => progress.read(&std::mem::take(&mut line), Instant::now())?,
                byte => line.push(byte),
            }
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
