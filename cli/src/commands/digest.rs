//! Pins tags to digests by the rules of [`compose::pin`]. The client does it itself, because released
//! managers cannot, and so that a deploy sends exactly what its dry run has shown.
//!
//! The manager's engine queries the registry, using its own mirrors, proxy and certificates. Images
//! are resolved concurrently, each once. A pinned tag that cannot be checked keeps its digest, with
//! a warning. Other images may be in no registry, so they go by their tag, with a single note.

pub(super) mod platforms;
mod unpinned;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use compose::Specs;
use compose::pin::{self, CONCURRENCY, LOOKUP_TIMEOUT, Lookups, Resolved, Running, timed_out};
use compose::quantity::image;
use futures_util::StreamExt as _;
use http::Method;
use http_body_util::BodyExt as _;
use model::api::{StackAction, StackChange};
use model::spec::{ServiceSpec, TaskSpec};
use serde_json::Value;

use super::login::{HEADER, Logins};
use crate::client::{Client, encoded};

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
    /// Pins the images of a stack's services, and keeps what they run with. Returns the logins
    /// to send with them, and the services whose pinned tags could not be checked.
    ///
    /// # Errors
    /// When a login cannot be read or the stack's services cannot be listed.
    pub async fn pin(
        &self,
        client: &Client,
        stack: &str,
        specs: &mut Specs,
    ) -> anyhow::Result<(Logins, Unchecked)> {
        let stored = super::stack::services_of(client, stack).await?;
        let notes = specs
            .keep_deployed(|name| stored.iter().map(|it| &*it.spec).find(|it| it.name == name));
        crate::warnings::print(&notes);
        let services = &mut specs.services;
        let logins = if self.with_registry_auth {
            Logins::of(services.iter_mut().filter_map(pin::tag_of).map(|image| &**image))?
        } else {
            Logins::default()
        };
        let running: Running<'_> =
            stored.iter().map(|it| (it.spec.name.as_str(), &*it.spec)).collect();
        let when = match self.resolve_image {
            When::Always => pin::When::Always,
            When::Changed => pin::When::Changed,
            When::Never => pin::When::Never,
        };
        let to_resolve = pin::prepare(when, services, &running);
        let mut lookups = resolve_all(client, to_resolve, &logins, &running).await;
        // These registries have answered before. The time may have gone on finding another manager.
        let late = lookups.iter().filter(|(tag, lookup)| {
            lookup.as_ref().is_err_and(|why| *why == timed_out())
                && pin::owner(&running, tag).is_some()
        });
        let late = late.map(|(tag, _)| tag.clone()).collect();
        lookups.extend(resolve_all(client, late, &logins, &running).await);
        let (mut tags, mut wanted) = (BTreeMap::new(), BTreeMap::new());
        for spec in &mut *services {
            let name = spec.name.clone();
            wanted.extend(pin::tag_of(spec).map(|tag| (name, tag.clone())));
            if let Some(tag) = pin::deployed(&running, &spec.name)
                && pin::tag_of(spec).is_some_and(|it| it.as_str() == tag)
                && lookups.get(tag).is_some_and(Result::is_ok)
            {
                tags.insert(spec.name.clone(), tag.to_owned());
            }
        }
        let unchecked = pin::set_digests(services, &running, &lookups);
        if let Some(note) = note(&unchecked) {
            eprintln!(
                "warning: {note}; the deployed image stays, even if its tag was pushed again"
            );
        }
        lookups.retain(|tag, _| !unchecked.contains_key(tag));
        print_failures(&lookups);
        unpinned::keep(client, stack, specs, tags, &logins).await;
        pin::set_platforms(&mut specs.services, &running, &lookups);
        wanted.retain(|_, tag| unchecked.contains_key(tag));
        Ok((logins, Unchecked(wanted.into_keys().collect())))
    }
}

/// The services that keep their deployed image, although its tag may have been pushed again.
pub struct Unchecked(BTreeSet<String>);

impl Unchecked {
    /// Lets only changes of other services pass, so that a registry's outage holds no fix back.
    ///
    /// # Errors
    /// If nothing changes, or one of these services would change and still run its old image.
    pub fn check(&self, changes: &[StackChange]) -> anyhow::Result<()> {
        let changes = Vec::from_iter(changes.iter().filter(|it| is_real_change(it)));
        let is_own = |it: &&StackChange| it.kind == "service" && self.0.contains(&it.name);
        anyhow::ensure!(
            self.0.is_empty() || !(changes.is_empty() || changes.iter().any(is_own)),
            "nothing was changed: the tag of {} could not be checked for a new image. Try again, or \
             add --resolve-image changed to accept the deployed one",
            Vec::from_iter(self.0.iter().map(String::as_str)).join(", ")
        );
        Ok(())
    }
}

/// A pipeline may send a new registry login each time, which updates a service but none of its fields.
fn is_real_change(change: &StackChange) -> bool {
    match change.action {
        StackAction::Keep => false,
        StackAction::Update => change.kind != "service" || !change.fields.is_empty(),
        StackAction::Create | StackAction::Remove => true,
    }
}

/// Pins a task's image to its tag's current digest, and its placement to the image's platforms. If
/// the lookup fails, keeps the tag and prints a note. The login of the `deployed` service is tried too.
pub async fn pin_task(
    client: &Client,
    task: &mut TaskSpec,
    logins: &Logins,
    deployed: Option<&ServiceSpec>,
) {
    let Some(container) = &mut task.container_spec else { return };
    let Ok(usual) = image::normal(&container.image) else { return };
    if usual.starts_with("sha256:") || model::built_image::is_built(&container.image) {
        return;
    }
    let running = deployed.into_iter().map(|it| (it.name.as_str(), it)).collect();
    let lookups = resolve_all(client, BTreeSet::from([usual]), logins, &running).await;
    print_failures(&lookups);
    if let Some(Ok(Resolved { pinned, platforms })) = lookups.into_values().next() {
        if !container.image.contains('@') {
            container.image = pinned;
        }
        task.set_image_platforms(&platforms);
    }
}

/// The stored logins of the `running` services are tried if a registry refuses.
async fn resolve_all(
    client: &Client,
    images: BTreeSet<String>,
    logins: &Logins,
    running: &Running<'_>,
) -> Lookups {
    let mut lookups: Lookups =
        images.iter().map(|image| (image.clone(), Err(timed_out()))).collect();
    let questions = images.into_iter().map(|image| async move {
        let path = format!("/distribution/{image}/json");
        let mut lookup = digest(client, &path, &image, logins.header(&image)).await;
        // An image without a digest is probably a local one.
        let owner = pin::owner(running, &image);
        if let Some(service) = owner.filter(|_| lookup.is_err() && logins.header(&image).is_none())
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
    let pinned = pin::with_digest(image, &found).map_err(anyhow::Error::msg)?;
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
