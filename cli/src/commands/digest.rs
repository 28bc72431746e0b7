//! Pins tags to digests at deploy time, like docker, so that tasks started later on any node run
//! the same image.
//!
//! The manager's engine queries the registry, using its own mirrors, proxy and certificates. Images
//! are resolved concurrently, each once. A pinned tag that cannot be checked keeps its digest, with
//! a warning. Other images may be in no registry, so they go by their tag, with a single note.

pub(super) mod platforms;
mod unpinned;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use compose::Specs;
use compose::quantity::image;
use futures_util::StreamExt as _;
use http::Method;
use http_body_util::BodyExt as _;
use model::api::Service;
use model::spec::{Platform, ServiceSpec, TaskSpec};
use serde_json::Value;

use super::login::{HEADER, Logins};
use crate::client::{Client, encoded};

/// The total timeout for all registries. Working ones respond in one or two seconds.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Concurrent digest lookups.
const CONCURRENCY: usize = 16;

/// How many images a note names.
const MAX_LISTED: usize = 3;

/// Registry error messages that indicate missing or wrong credentials.
pub(crate) const AUTH_ERRORS: [&str; 3] = ["unauthorized", "denied", "basic auth credentials"];

/// How the images of a stack are sent.
#[derive(Debug, clap::Args)]
pub struct ImageArgs {
    /// When to query the registry and pin image tags to digests
    #[arg(long, value_enum, default_value_t, value_name = "WHEN")]
    resolve_image: When,
    /// Send your registry credentials to the nodes
    #[arg(long)]
    with_registry_auth: bool,
}

/// When a registry is asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum When {
    /// On every deploy, so that a tag pushed again is rolled out.
    #[default]
    Always,
    /// Only for images that changed in the files.
    Changed,
    /// Never; nodes pull by tag.
    Never,
}

impl ImageArgs {
    /// Pins the images of a stack's services, and keeps their restart policies. Returns the logins
    /// to send with them, and whether all pinned tags that were to be checked have been.
    ///
    /// # Errors
    /// When a login cannot be read or the stack's services cannot be listed.
    pub async fn pin(
        &self,
        client: &Client,
        stack: &str,
        specs: &mut Specs,
    ) -> anyhow::Result<(Logins, bool)> {
        let stored = super::stack::services_of(client, stack).await?;
        specs.keep_restart_policies(|name| {
            stored.iter().map(|it| &*it.spec).find(|it| it.name == name)
        });
        let services = &mut specs.services;
        let logins = if self.with_registry_auth {
            Logins::of(services.iter_mut().filter_map(image_of).map(|image| &**image))?
        } else {
            Logins::default()
        };
        let running: BTreeMap<&str, &str> = stored
            .iter()
            .filter_map(|service| {
                let container = service.spec.task_template.container_spec.as_ref()?;
                Some((service.spec.name.as_str(), container.image.as_str()))
            })
            .collect();

        let mut to_resolve = BTreeSet::new();
        for spec in &mut *services {
            let deployed = running.get(spec.name.as_str()).copied();
            // A digest that is new in the files is looked up for its platforms.
            if let Some(container) = &spec.task_template.container_spec
                && container.image.contains('@')
                && deployed != Some(container.image.as_str())
                && self.resolve_image != When::Never
            {
                to_resolve.insert(container.image.clone());
            }
            let Some(image) = image_of(spec) else { continue };
            match self.resolve_image.stays(image, deployed) {
                Some(stays) => *image = stays.to_owned(),
                None => drop(to_resolve.insert(image.clone())),
            }
        }
        let mut lookups = resolve_all(client, to_resolve, &logins, &running).await;
        // These registries have answered before. The time may have gone on finding another manager.
        let late = lookups.iter().filter(|(tag, lookup)| {
            lookup.as_ref().is_err_and(|why| *why == timed_out())
                && running.values().any(|it| is_pinned_tag(it, tag))
        });
        let late = late.map(|(tag, _)| tag.clone()).collect();
        lookups.extend(resolve_all(client, late, &logins, &running).await);
        let (mut tags, mut unchecked) = (BTreeMap::new(), Lookups::new());
        for spec in services {
            let name = spec.name.clone();
            let deployed = running.get(name.as_str()).copied();
            let Some(image) = image_of(spec) else { continue };
            match lookups.get(image) {
                Some(Ok(Resolved { pinned, .. })) => {
                    if deployed == Some(image.as_str()) {
                        tags.insert(name, image.clone());
                    }
                    pinned.clone_into(image);
                }
                Some(Err(why)) => {
                    if let Some(deployed) = deployed.filter(|it| is_pinned_tag(it, image)) {
                        unchecked.insert(image.clone(), Err(why.clone()));
                        deployed.clone_into(image);
                    }
                }
                None => {}
            }
        }
        if let Some(note) = note(&unchecked) {
            eprintln!(
                "warning: {note}; the deployed image stays, even if its tag was pushed again"
            );
        }
        lookups.retain(|tag, _| !unchecked.contains_key(tag));
        print_failures(&lookups);
        unpinned::keep(client, stack, specs, tags, &logins).await;
        for spec in &mut specs.services {
            set_platforms(spec, &stored, &lookups);
        }
        Ok((logins, unchecked.is_empty()))
    }
}

/// Platforms change only with the image, so that they alone never update a service.
fn set_platforms(spec: &mut ServiceSpec, stored: &[Service], lookups: &Lookups) {
    let deployed = stored.iter().find(|service| service.spec.name == spec.name);
    let task = &mut spec.task_template;
    if deployed.is_some_and(|service| task.keep_image_platforms(&service.spec.task_template)) {
        return;
    }
    let image = task.container_spec.as_ref().map(|container| &container.image);
    let found = lookups.values().flatten().find(|found| Some(&found.pinned) == image);
    if let Some(found) = found {
        task.set_image_platforms(&found.platforms);
    }
}

impl When {
    /// The image to keep without a lookup; `None` if the registry must be queried.
    fn stays<'i>(self, image: &'i str, deployed: Option<&'i str>) -> Option<&'i str> {
        let same = deployed.filter(|deployed| image::is_same_tag(deployed, image));
        match self {
            When::Always => None,
            When::Changed => same,
            When::Never => Some(same.unwrap_or(image)),
        }
    }
}

/// A service's image, unless it is already pinned or its pull policy accepts a node's local copy.
fn image_of(spec: &mut ServiceSpec) -> Option<&mut String> {
    let container = spec.task_template.container_spec.as_mut()?;
    let policy = container.engine.as_ref().map_or("", |engine| engine.pull_policy.as_str());
    let here = matches!(policy, "never" | "build" | "missing" | "if_not_present");
    let image = &mut container.image;
    (!here && !image.is_empty() && !image.contains('@') && !image.starts_with("sha256:"))
        .then_some(image)
}

/// Pins a task's image to its tag's current digest, and its placement to the image's platforms. If
/// the lookup fails, keeps the tag and prints a note.
pub async fn pin_task(client: &Client, task: &mut TaskSpec, logins: &Logins) {
    let Some(container) = &mut task.container_spec else { return };
    let Ok(usual) = image::normal(&container.image) else { return };
    if usual.starts_with("sha256:") || model::built_image::is_built(&container.image) {
        return;
    }
    let lookups = resolve_all(client, BTreeSet::from([usual]), logins, &BTreeMap::new()).await;
    print_failures(&lookups);
    if let Some(Ok(Resolved { pinned, platforms })) = lookups.into_values().next() {
        if !container.image.contains('@') {
            container.image = pinned;
        }
        task.set_image_platforms(&platforms);
    }
}

/// What a registry knows of an image.
struct Resolved {
    /// The image with its digest.
    pinned: String,
    platforms: Vec<Platform>,
}

/// By image; an error says why there is no answer.
type Lookups = BTreeMap<String, Result<Resolved, String>>;

/// `running` has the deployed images by service, whose stored logins are tried if a registry refuses.
async fn resolve_all(
    client: &Client,
    images: BTreeSet<String>,
    logins: &Logins,
    running: &BTreeMap<&str, &str>,
) -> Lookups {
    let mut lookups: Lookups =
        images.iter().map(|image| (image.clone(), Err(timed_out()))).collect();
    let questions = images.into_iter().map(|image| async move {
        let path = format!("/distribution/{image}/json");
        let mut lookup = digest(client, &path, &image, logins.header(&image)).await;
        // An image without a digest is probably a local one.
        let owner = running.iter().find(|(_, deployed)| is_pinned_tag(deployed, &image));
        if let Some((service, _)) =
            owner.filter(|_| lookup.is_err() && logins.header(&image).is_none())
        {
            let path = format!("/services/{}/distribution", encoded(service));
            lookup = digest(client, &path, &image, None).await.or(lookup);
        }
        (image, lookup.map_err(|error| error.to_string()))
    });
    let mut questions = futures_util::stream::iter(questions).buffer_unordered(CONCURRENCY);
    let all = async {
        while let Some((image, lookup)) = questions.next().await {
            lookups.insert(image, lookup);
        }
    };
    // Lookups that time out keep their initial error.
    let _ = tokio::time::timeout(LOOKUP_TIMEOUT, all).await;
    lookups
}

fn timed_out() -> String {
    format!("no answer in {} s", LOOKUP_TIMEOUT.as_secs())
}

fn is_pinned_tag(deployed: &str, tag: &str) -> bool {
    deployed.contains('@') && image::is_same_tag(deployed, tag)
}

/// Queries the registry through the engine.
async fn digest(
    client: &Client,
    path: &str,
    image: &str,
    login: Option<String>,
) -> anyhow::Result<Resolved> {
    let login: Vec<(&str, &str)> = login.iter().map(|login| (HEADER, login.as_str())).collect();
    let response = client.send(Method::GET, path, &login, Bytes::new()).await?;
    let found: Value = serde_json::from_slice(&response.into_body().collect().await?.to_bytes())?;
    let digest = found["Descriptor"]["digest"].as_str().context("the answer has no digest")?;
    let pinned = if image.contains('@') { image.to_owned() } else { format!("{image}@{digest}") };
    image::check(&pinned)?;
    Ok(Resolved { pinned, platforms: platforms::of(client, &found).await })
}

/// Prints one note for all images that could not be pinned.
fn print_failures(lookups: &Lookups) {
    if let Some(note) = note(lookups) {
        eprintln!("note: {note}; nodes use the image that they have or can pull under that tag");
    }
}

fn note(lookups: &Lookups) -> Option<String> {
    let missed: Vec<(&str, &str)> = lookups
        .iter()
        .filter(|(image, _)| !image.contains('@'))
        .filter_map(|(image, lookup)| Some((image.as_str(), lookup.as_ref().err()?.as_str())))
        .collect();
    let (_, why) = missed.first()?;
    let mut names: Vec<&str> = missed.iter().take(MAX_LISTED).map(|(image, _)| *image).collect();
    let more = missed.len().saturating_sub(MAX_LISTED);
    let more = (more > 0).then(|| format!("{more} more"));
    names.extend(more.as_deref());
    // Engines prefix the registry's message with a heading.
    let why = why.lines().map(str::trim).find(|line| !line.is_empty() && *line != "errors:");
    let refused = |why: &str| AUTH_ERRORS.iter().any(|word| why.contains(word));
    let hint = if missed.iter().any(|(_, why)| refused(why)) {
        " (is it private? docker login, then --with-registry-auth)"
    } else {
        ""
    };
    Some(format!(
        "no digest for {}: {}{hint}",
        names.join(", "),
        why.unwrap_or("no reason was given"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PINNED: &str = "web:1@sha256:0";

    #[test]
    fn digest_resolution_matches_docker() {
        for (when, deployed, stays) in [
            (When::Always, Some(PINNED), None),
            (When::Always, None, None),
            (When::Changed, Some(PINNED), Some(PINNED)),
            (When::Changed, Some("web:1"), Some("web:1")),
            (When::Changed, Some("web:2@sha256:0"), None),
            (When::Changed, None, None),
            (When::Never, Some(PINNED), Some(PINNED)),
            (When::Never, Some("web:2@sha256:0"), Some("web:1")),
            (When::Never, None, Some("web:1")),
        ] {
            assert_eq!(when.stays("web:1", deployed), stays, "{when:?} {deployed:?}");
        }
    }

    #[test]
    fn a_digest_an_id_and_a_policy_that_takes_what_is_there_are_left_alone() {
        for (image, policy, to_resolve) in [
            ("web:1", "", true),
            ("web:1", "always", true),
            ("web:1", "daily", true),
            ("web:1", "missing", false),
            ("web:1", "never", false),
            (PINNED, "", false),
            ("sha256:0", "", false),
        ] {
            let json = serde_json::json!({"TaskTemplate": {"ContainerSpec":
                {"Image": image, "Engine": {"PullPolicy": policy}}}});
            let mut spec: ServiceSpec = serde_json::from_value(json).expect("a spec");
            assert_eq!(image_of(&mut spec).is_some(), to_resolve, "{image} {policy}");
        }
    }

    #[test]
    fn many_images_without_an_answer_are_one_note() {
        let missed = |number| (format!("web:{number}"), Err("no such host".to_owned()));
        let lookups: Lookups = (1..=9).map(missed).collect();
        let note = note(&lookups).expect("a note");
        assert_eq!(note, "no digest for web:1, web:2, web:3, 6 more: no such host");
        let found = Resolved { pinned: "a@b".into(), platforms: Vec::new() };
        assert_eq!(super::note(&Lookups::from([("a".into(), Ok(found))])), None);
    }
}
