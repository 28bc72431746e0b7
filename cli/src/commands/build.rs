//! `deploy --build`: builds the images that a stack's files describe, and distributes them to the
//! nodes.
//!
//! The local docker CLI does the build. An image is named after its content, so that a deploy
//! updates the services whose image has changed, and no others. It is sent to every node that lacks
//! it, or with `--push` to its registry.

mod docker;
mod send;

use std::path::Path;

use compose::{Input, InputFile, Loaded};
use serde_json::{Map, Value, json};

use self::docker::BuildSpec;
use super::files::{self, ComposeFiles};
use crate::client::Client;

/// Where images come from and go to.
#[derive(Debug, clap::Args)]
pub struct BuildArgs {
    /// Build images first, with the docker CLI of this machine, and send them to the nodes
    #[arg(long, conflicts_with = "plan")]
    build: bool,
    /// With --build: push the images to their registry instead
    #[arg(long, requires = "build")]
    push: bool,
}

/// The name of the generated override file in messages.
const BUILT: &str = "--build";

impl BuildArgs {
    /// Loads the stack, first building and distributing its images if requested.
    ///
    /// # Errors
    /// When the files are invalid, a build fails, or an image cannot be sent to a node.
    pub async fn load(
        &self,
        client: &Client,
        files: &ComposeFiles,
        stack: &str,
    ) -> anyhow::Result<Loaded> {
        let mut input = files.input(stack)?;
        if self.build {
            let built = self.run(client, &input, stack).await?;
            if !built.is_empty() {
                input.files.push(changes(&built));
            }
        }
        files::load(&input)
    }

    async fn run(
        &self,
        client: &Client,
        input: &Input<'_>,
        stack: &str,
    ) -> anyhow::Result<Vec<BuiltImage>> {
        // Problems in the files are reported once, when they are loaded later.
        let Ok(read) = compose::normalise(input) else { return Ok(Vec::new()) };
        let document = read.document.to_json();
        let specs = BuildSpec::all(&document, stack, Path::new(&input.project_dir))?;
        anyhow::ensure!(!specs.is_empty(), "no service of the files has a build section");
        let mut images = Vec::new();
        for spec in &specs {
            if self.push {
                anyhow::ensure!(
                    spec.has_image,
                    "services.{}: no `image:` says where to push it",
                    spec.service
                );
            }
            eprintln!("building {} for {}", spec.tag, spec.service);
            let id = spec.run().await?;
            let image = if self.push {
                docker::push(&spec.tag).await?;
                spec.tag.clone()
            } else {
                let named = named_after(&spec.tag, &id);
                docker::tag(&spec.tag, &named).await?;
                named
            };
            images.push(BuiltImage { service: spec.service.clone(), image, pushed: self.push });
        }
        if !self.push {
            let mut names: Vec<&str> = images.iter().map(|it| it.image.as_str()).collect();
            names.sort_unstable();
            names.dedup();
            send::to_nodes(client, &names).await?;
        }
        Ok(images)
    }
}

/// A built image that is available to the nodes.
struct BuiltImage {
    service: String,
    image: String,
    pushed: bool,
}

/// A Compose override file that replaces each build with its image.
fn changes(built: &[BuiltImage]) -> InputFile {
    let mut text = String::from("services:\n");
    for BuiltImage { service, image, pushed } in built {
        // An image sent directly to the nodes is not in any registry.
        let policy = if *pushed { "!reset null" } else { "never" };
        let (service, image) = (json!(service), json!(image));
        text += &format!(
            "  {service}:\n    build: !reset null\n    image: {image}\n    pull_policy: {policy}\n"
        );
    }
    InputFile { name: BUILT.to_owned(), bytes: text.into_bytes() }
}

/// Digits of an image's id in a tag.
const ID_DIGITS: usize = 12;
/// The maximum length of a tag.
const MAX_TAG_LENGTH: usize = 128;

/// `shop/web:1` with its content in the tag: `shop/web:1-0123456789ab`.
fn named_after(tag: &str, id: &str) -> String {
    let id: String = id.rsplit(':').next().unwrap_or(id).chars().take(ID_DIGITS).collect();
    let (name, version) = match tag.rsplit_once(':') {
        Some((name, version)) if !version.contains('/') => (name, version),
        Some(_) | None => (tag, ""),
    };
    match version {
        "" | "latest" => format!("{name}:{id}"),
        version => {
            let kept: String = version.chars().take(MAX_TAG_LENGTH - ID_DIGITS - 1).collect();
            format!("{name}:{kept}-{id}")
        }
    }
}

/// The entries of an object in the normalised file; empty if it is absent.
fn object<'a>(of: &'a Value, key: &str) -> impl Iterator<Item = (&'a String, &'a Value)> {
    of.get(key).and_then(Value::as_object).into_iter().flat_map(Map::iter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_named_after_its_content() {
        let id = "sha256:0123456789abcdef";
        for (tag, named) in [
            ("shop-web", "shop-web:0123456789ab"),
            ("shop/web:latest", "shop/web:0123456789ab"),
            ("localhost:5000/web", "localhost:5000/web:0123456789ab"),
            ("localhost:5000/web:1.2", "localhost:5000/web:1.2-0123456789ab"),
        ] {
            assert_eq!(named_after(tag, id), named);
        }
        let long = named_after(&format!("web:{}", "1".repeat(128)), id);
        assert_eq!(long.len(), "web:".len() + MAX_TAG_LENGTH);
    }

    #[test]
    fn what_was_built_replaces_the_build_section() {
        let file = |name: &str, text: &str| InputFile { name: name.into(), bytes: text.into() };
        let built =
            |pushed| BuiltImage { service: "web".into(), image: "a/web:1-0".into(), pushed };
        for pushed in [false, true] {
            let loaded = compose::load(&Input {
                files: vec![
                    file("compose.yml", "services: {web: {build: ., pull_policy: build}}"),
                    changes(&[built(pushed)]),
                ],
                project_dir: "/project".into(),
                environment: std::collections::BTreeMap::new(),
                reader: &compose::MemoryReader::default(),
                stack: "demo".into(),
                profiles: vec![],
                env_files: Vec::new(),
            })
            .expect("a stack");
            let container = loaded.stack.specs.services[0].task_template.container_spec.as_ref();
            let container = container.expect("a container");
            assert_eq!(container.image, "a/web:1-0");
            let policy = container.engine.as_ref().map_or("", |engine| engine.pull_policy.as_str());
            assert_eq!(policy, if pushed { "" } else { "never" });
            assert_eq!(loaded.warnings.list.len(), 0, "{:?}", loaded.warnings.list);
        }
    }
}
