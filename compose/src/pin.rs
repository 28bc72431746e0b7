//! The rules for pinning tags to digests, so that tasks started later on any node run the same image.
//!
//! The client and the managers share them: [`prepare`] names the images to look up, the caller asks
//! the registries, and [`set_digests`] and [`set_platforms`] write the answers into the specs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::spec::{Platform, ServiceSpec};
use serde_json::Value;

use crate::quantity::image;

/// The total timeout for all registries. Working ones respond in one or two seconds.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Concurrent digest lookups.
pub const CONCURRENCY: usize = 16;

/// When a registry is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    Always,
    Changed,
    Never,
}

/// The deployed services, by name.
pub type Running<'a> = BTreeMap<&'a str, &'a ServiceSpec>;

/// What a registry knows of an image.
pub struct Resolved {
    /// The image with its digest.
    pub pinned: String,
    pub platforms: Vec<Platform>,
}

/// The result of the lookup of each image.
pub type Lookups = BTreeMap<String, Result<Resolved, String>>;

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
pub fn tag_of(spec: &mut ServiceSpec) -> Option<&mut String> {
    let container = spec.task_template.container_spec.as_mut()?;
    let policy = container.engine.as_ref().map_or("", |engine| engine.pull_policy.as_str());
    let here = matches!(policy, "never" | "build" | "missing" | "if_not_present");
    let here = here || model::built_image::is_built(&container.image);
    let image = &mut container.image;
    (!here && !image.is_empty() && !image.contains('@') && !image.starts_with("sha256:"))
        .then_some(image)
}

/// The image of a deployed service.
#[must_use]
pub fn deployed<'a>(running: &Running<'a>, service: &str) -> Option<&'a str> {
    Some(running.get(service).copied()?.task_template.container_spec.as_ref()?.image.as_str())
}

/// A service that has this tag with a digest, so its stored login may open the registry.
#[must_use]
pub fn owner<'a>(running: &Running<'a>, tag: &str) -> Option<&'a str> {
    running
        .keys()
        .copied()
        .find(|name| deployed(running, name).is_some_and(|it| is_pinned_tag(it, tag)))
}

fn is_pinned_tag(deployed: &str, tag: &str) -> bool {
    deployed.contains('@') && image::is_same_tag(deployed, tag)
}

/// Returns the images to look up. The other tags get the digest that they are deployed with.
pub fn prepare(
    when: When,
    services: &mut [ServiceSpec],
    running: &Running<'_>,
) -> BTreeSet<String> {
    let mut to_resolve = BTreeSet::new();
    for spec in services {
        let deployed = deployed(running, &spec.name);
        // A digest that is new in the files is looked up for its platforms.
        if let Some(container) = &spec.task_template.container_spec
            && container.image.contains('@')
            && deployed != Some(container.image.as_str())
            && when != When::Never
        {
            to_resolve.insert(container.image.clone());
        }
        let Some(image) = tag_of(spec) else { continue };
        match when.stays(image, deployed) {
            Some(stays) => *image = stays.to_owned(),
            None => drop(to_resolve.insert(image.clone())),
        }
    }
    to_resolve
}

/// Returns the failed lookups of tags that are deployed with a digest, which they keep.
pub fn set_digests(
    services: &mut [ServiceSpec],
    running: &Running<'_>,
    lookups: &Lookups,
) -> Lookups {
    let mut unchecked = Lookups::new();
    for spec in services {
        let deployed = deployed(running, &spec.name);
        let Some(image) = tag_of(spec) else { continue };
        match lookups.get(image) {
            Some(Ok(Resolved { pinned, .. })) => pinned.clone_into(image),
            Some(Err(why)) => {
                if let Some(deployed) = deployed.filter(|it| is_pinned_tag(it, image)) {
                    unchecked.insert(image.clone(), Err(why.clone()));
                    deployed.clone_into(image);
                }
            }
            None => {}
        }
    }
    unchecked
}

/// Platforms change only with the image, so that they alone never update a service.
pub fn set_platforms(services: &mut [ServiceSpec], running: &Running<'_>, lookups: &Lookups) {
    for ServiceSpec { name, task_template: task, .. } in services {
        if running.get(name.as_str()).is_some_and(|it| task.keep_image_platforms(&it.task_template))
        {
            continue;
        }
        let image = task.container_spec.as_ref().map(|container| &container.image);
        let found = lookups.values().flatten().find(|found| Some(&found.pinned) == image);
        if let Some(found) = found {
            task.set_image_platforms(&found.platforms);
        }
    }
}

/// The error of a lookup that has run out of time.
#[must_use]
pub fn timed_out() -> String {
    format!("no answer in {} s", LOOKUP_TIMEOUT.as_secs())
}

/// The image with its digest. `inspected` is the answer to `GET /distribution/{image}/json`.
///
/// # Errors
/// If the answer has no valid digest.
pub fn with_digest(image: &str, inspected: &Value) -> Result<String, String> {
    let digest = inspected["Descriptor"]["digest"].as_str().ok_or("the answer has no digest")?;
    let pinned = if image.contains('@') { image.to_owned() } else { format!("{image}@{digest}") };
    image::check(&pinned).map_err(|error| error.to_string())?;
    Ok(pinned)
}

/// That of an image without an index. An engine pulls such an image whatever its platform, and may
/// emulate that, so it restricts the placement only if a node has this architecture.
#[must_use]
pub fn sole_architecture(inspected: &Value) -> Option<String> {
    let media_type = inspected["Descriptor"]["mediaType"].as_str().unwrap_or("");
    let [only] = <[Platform; 1]>::try_from(platforms(inspected)).ok()?;
    (!media_type.contains(".index.") && !media_type.contains(".list.")).then_some(only.architecture)
}

/// The platforms in a registry's answer, as Docker's client has them: without attestations, and
/// with no architecture for 32-bit ARM, for which nodes have many names.
#[must_use]
pub fn platforms(inspected: &Value) -> Vec<Platform> {
    let mut platforms = Vec::new();
    for entry in inspected["Platforms"].as_array().into_iter().flatten() {
        let [os, name] = ["os", "architecture"].map(|key| entry[key].as_str().unwrap_or("unknown"));
        let architecture = if name == "arm" { "" } else { name };
        let platform = Platform { architecture: architecture.to_owned(), os: os.to_owned() };
        if os != "unknown" && name != "unknown" && !platforms.contains(&platform) {
            platforms.push(platform);
        }
    }
    platforms
}

#[cfg(test)]
mod tests {
    use serde_json::json;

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
            let json = json!({"TaskTemplate": {"ContainerSpec":
                {"Image": image, "Engine": {"PullPolicy": policy}}}});
            let mut spec: ServiceSpec = serde_json::from_value(json).expect("a spec");
            assert_eq!(tag_of(&mut spec).is_some(), to_resolve, "{image} {policy}");
        }
    }

    #[test]
    fn list_omits_attestations_and_variants() {
        let entries = ["arm64", "unknown", "arm", "arm"]
            .map(|name| json!({"os": "linux", "architecture": name}));
        let found = platforms(&json!({"Platforms": entries}));
        assert!(found.iter().map(|it| it.architecture.as_str()).eq(["arm64", ""]));
        assert!(platforms(&json!({"Platforms": null})).is_empty());
    }
}
