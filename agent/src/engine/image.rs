//! Decides when to pull an image and when to use the local copy.
//!
//! With a digest or the policy `missing`, an image is pulled only if absent. For a tag without a
//! policy, the engine checks the registry. An offline host must not wait for that with every
//! container, so an unresponsive registry is skipped for [`REGISTRY_BACKOFF`] and the local image is
//! used. A registry that refuses one image is still used for others. Concurrent pulls of one image
//! are merged.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use data_encoding::BASE64URL;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use model::object::TemplateVersion;
use model::registry::{StoredLogins, registry_of};
use parking_lot::Mutex;

use super::{EngineError, EngineResult};

/// How long a local image is used without a pull after its registry timed out or refused it.
pub const REGISTRY_BACKOFF: Duration = Duration::from_secs(300);

/// How long a pulled tag counts as fresh, because one rollout starts many tasks of one image. A
/// rollout that began after the pull does not reuse it: its tasks must run the tag's current image.
pub const PULL_TTL: Duration = Duration::from_secs(30);

/// How long to wait for a registry before using the local image. Working registries respond within
/// a second.
pub const REGISTRY_TIMEOUT: Duration = Duration::from_secs(2);

/// An image that a container needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageRequest {
    pub image: String,
    /// The value of `EngineOptions::pull_policy`.
    pub policy: String,
    /// `os/arch`, or empty.
    pub platform: String,
    /// The client's `X-Registry-Auth`.
    pub auth: Option<String>,
    /// The task's template: later templates have higher numbers, whichever their service.
    pub template: TemplateVersion,
}

/// The pull decision for an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullDecision {
    /// Pull, whatever is here; a failure is one.
    Pull,
    /// Pull unless it is here.
    PullIfMissing,
    /// Pull; on failure, fall back to the local image.
    TryPull,
    /// Use the local image; fail if there is none.
    Local,
}

impl ImageRequest {
    /// Identifies the request, regardless of the task.
    fn image_only(&self) -> ImageRequest {
        ImageRequest { template: TemplateVersion::default(), ..self.clone() }
    }

    /// Applies the pull policy to this reference.
    #[must_use]
    pub fn need(&self) -> PullDecision {
        // `sha256:…` is an image of this host, which no registry knows.
        let is_pinned = self.image.contains('@') || self.image.starts_with("sha256:");
        match self.policy.as_str() {
            "never" | "build" => PullDecision::Local,
            "missing" | "if_not_present" => PullDecision::PullIfMissing,
            _ if is_pinned => PullDecision::PullIfMissing,
            "always" => PullDecision::Pull,
            // A tag; also Compose's `daily`, `weekly`, `every_…`: checking more often satisfies them too.
            _ => PullDecision::TryPull,
        }
    }

    /// The login for this image as the engine takes it: `auth` may also hold that of another image.
    #[must_use]
    pub fn login(&self) -> Option<String> {
        let auth = self.auth.as_ref()?;
        let bytes = BASE64URL.decode(auth.as_bytes()).ok();
        // Another form than ours: the engine may understand it.
        let Some(kept) = bytes.and_then(|it| serde_json::from_slice::<StoredLogins>(&it).ok())
        else {
            return Some(auth.clone());
        };
        let login = kept.login_for(&self.image);
        let text = serde_json::to_vec(&login).ok()?;
        (!login.0.is_empty()).then(|| BASE64URL.encode(&text))
    }
}

type Pull = Shared<BoxFuture<'static, EngineResult<()>>>;

/// Pulls in progress, and the status of registries.
#[derive(Default)]
pub struct Images {
    pulls: Mutex<BTreeMap<ImageRequest, Pull>>,
    silent: Mutex<BTreeMap<String, Instant>>,
    refused: Mutex<BTreeMap<ImageRequest, Instant>>,
    /// When each was pulled last, and for the task of which template.
    fresh: Mutex<BTreeMap<ImageRequest, (Instant, TemplateVersion)>>,
}

impl Images {
    /// Joins the running pull of `image_request`, or starts one. It is cancelled when its last
    /// waiter leaves.
    pub async fn pull(
        &self,
        image_request: &ImageRequest,
        start: impl FnOnce() -> BoxFuture<'static, EngineResult<()>>,
    ) -> EngineResult<()> {
        let pull = {
            let mut pulls = self.pulls.lock();
            // A pull that every task has abandoned is dropped with its last waiter.
            pulls.retain(|_, p| p.peek().is_none() && p.strong_count() != Some(1));
            pulls.entry(image_request.clone()).or_insert_with(|| start().shared()).clone()
        };
        let result = pull.await;
        let mut pulls = self.pulls.lock();
        pulls.remove(image_request);
        if result.is_ok() {
            let pulled = (Instant::now(), image_request.template);
            let mut fresh = self.fresh.lock();
            fresh.retain(|_, (at, _)| at.elapsed() < PULL_TTL);
            fresh.insert(image_request.image_only(), pulled);
        }
        result
    }

    /// Whether the image was pulled a moment ago, and since the task's template was created.
    #[must_use]
    pub fn is_fresh(&self, image_request: &ImageRequest) -> bool {
        let fresh = self.fresh.lock();
        fresh.get(&image_request.image_only()).is_some_and(|(at, pulled)| {
            at.elapsed() < PULL_TTL && image_request.template <= *pulled
        })
    }

    /// Whether the image that is here will do, because its registry did not serve a moment ago.
    #[must_use]
    pub fn is_left_alone(&self, image_request: &ImageRequest) -> bool {
        self.is_silent(registry_of(&image_request.image))
            || is_noted(&self.refused, &image_request.image_only())
    }

    /// Whether the registry did not answer a moment ago.
    #[must_use]
    pub fn is_silent(&self, registry: &str) -> bool {
        is_noted(&self.silent, &registry.to_owned())
    }

    /// The pull failed: use the local image for a while.
    pub fn leave_alone(&self, image_request: &ImageRequest, error: &EngineError) {
        if is_refusal(error) {
            self.refused.lock().insert(image_request.image_only(), Instant::now());
        } else {
            self.note_silent(registry_of(&image_request.image));
        }
    }

    /// The registry did not answer.
    pub fn note_silent(&self, registry: &str) {
        self.silent.lock().insert(registry.to_owned(), Instant::now());
    }
}

/// Whether a registry answered and refused this one image. A registry that cannot be reached, fails
/// internally or rate-limits is skipped entirely.
pub(super) fn is_refusal(error: &EngineError) -> bool {
    let EngineError::Refused { status, message } = error else { return false };
    let words = ["unauthorized", "denied", "basic auth credentials", "manifest unknown"];
    matches!(status, 401 | 403 | 404) || words.iter().any(|word| message.contains(word))
}

/// Whether it was noted within [`REGISTRY_BACKOFF`].
fn is_noted<K: Ord>(times: &Mutex<BTreeMap<K, Instant>>, key: &K) -> bool {
    let mut times = times.lock();
    times.retain(|_, at| at.elapsed() < REGISTRY_BACKOFF);
    times.contains_key(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image_request(image: &str, policy: &str) -> ImageRequest {
        ImageRequest { image: image.into(), policy: policy.into(), ..ImageRequest::default() }
    }

    #[test]
    fn the_policy_says_what_a_reference_needs() {
        for (image, policy, need) in [
            ("web:1", "", PullDecision::TryPull),
            ("web@sha256:0", "", PullDecision::PullIfMissing),
            ("sha256:0", "", PullDecision::PullIfMissing),
            ("web@sha256:0", "always", PullDecision::PullIfMissing),
            ("web:1", "always", PullDecision::Pull),
            ("web:1", "missing", PullDecision::PullIfMissing),
            ("web:1", "never", PullDecision::Local),
            ("web:1", "every_12h", PullDecision::TryPull),
        ] {
            assert_eq!(image_request(image, policy).need(), need, "{image} {policy}");
        }
    }

    #[test]
    fn a_refused_image_says_nothing_about_the_registry_s_others() {
        let refused =
            |status, message: &str| EngineError::Refused { status, message: message.into() };
        for (error, others) in [
            (refused(404, "manifest for reg.example/a:1 not found"), false),
            (refused(500, "unauthorized: authentication required"), false),
            (refused(500, "toomanyrequests: You have reached your pull rate limit"), true),
            (refused(500, "Get \"https://reg.example/v2/\": dial tcp: no such host"), true),
            (EngineError::Silent("no answer".into()), true),
        ] {
            let images = Images::default();
            images.leave_alone(&image_request("reg.example/a:1", ""), &error);
            assert!(images.is_left_alone(&image_request("reg.example/a:1", "")), "{error}");
            assert_eq!(
                images.is_left_alone(&image_request("reg.example/b:1", "")),
                others,
                "{error}"
            );
            assert!(!images.is_left_alone(&image_request("redis:7", "")), "{error}");
        }
    }

    #[test]
    fn the_engine_is_given_the_login_of_this_image_only() {
        let encoded = |json: &str| Some(BASE64URL.encode(json.as_bytes()));
        let with = |image: &str, auth| ImageRequest { auth, ..image_request(image, "") }.login();
        let both = encoded(
            r#"{"username":"b","swarmctl.before":{"image":"a:1","login":{"username":"a"}}}"#,
        );
        assert_eq!(with("a:1", both.clone()), encoded(r#"{"username":"a"}"#));
        assert_eq!(with("a:2", both), encoded(r#"{"username":"b"}"#));
        assert_eq!(with("a:1", encoded("{}")), None);
        assert_eq!(with("a:1", Some("strange".into())), Some("strange".into()));
    }

    #[tokio::test]
    async fn a_pull_is_fresh_for_templates_that_were_there_when_it_began() {
        let of = |template| ImageRequest {
            template: TemplateVersion(template),
            ..image_request("web:1", "")
        };
        let images = Images::default();
        images.pull(&of(7), || async { Ok(()) }.boxed()).await.expect("pulled");
        assert!(images.is_fresh(&of(7)) && images.is_fresh(&of(3)));
        assert!(!images.is_fresh(&of(8)), "the tag may have moved before this roll-out");
    }

    #[tokio::test]
    async fn pulls_of_one_image_at_once_are_one_pull() {
        let images = Images::default();
        let (release, wait) = tokio::sync::oneshot::channel::<()>();
        let a = image_request("a", "");
        let first = images.pull(&a, || {
            async move {
                let _ = wait.await;
                Ok(())
            }
            .boxed()
        });
        let second = images.pull(&a, || panic!("a second pull was started"));
        let release = async { release.send(()).expect("the first pull waits") };
        let (first, second, ()) = tokio::join!(biased; first, second, release);
        assert_eq!((first, second), (Ok(()), Ok(())));
        assert!(images.is_fresh(&a));
    }
}
