//! `build:` in a stack's files: builds the images and sends them to the cluster, or keeps the builds
//! that run.
//!
//! The local docker CLI does the build. An image is named after its content, so that a deploy
//! updates the services whose image has changed, and no others. Nodes exchange it among themselves
//! (`upload`); where they cannot, each gets all of it (`send`). With `--push` it goes to its registry.

mod docker;
mod project;
mod send;
mod upload;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use compose::{InputFile, Loaded};
use model::api::Node;
use model::built_image;
use model::spec::ServiceSpec;
use serde_json::{Map, Value, json};
use transport::image_archive::ImageArchive;

use self::docker::BuildSpec;
use self::project::Builder;
use super::files::ComposeFiles;
use crate::UsageError;
use crate::client::Client;

/// Where images come from and go to.
#[derive(Debug, clap::Args)]
pub struct BuildArgs {
    /// Build images with the local docker CLI and send them to the nodes
    #[arg(long)]
    build: bool,
    /// Push built images to their registry instead of the nodes (requires --build)
    #[arg(long, requires = "build", conflicts_with = "plan")]
    push: bool,
}

/// Why a stack is loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Deploy,
    /// Nothing is sent, and an image need not have been built.
    Preview,
}

impl BuildArgs {
    /// The flags of a command that cannot push.
    #[must_use]
    pub fn without_push(build: bool) -> BuildArgs {
        BuildArgs { build, push: false }
    }

    /// Loads the stack, with new builds of its images if requested, and otherwise those that run.
    /// Without `stack`, its name is `COMPOSE_PROJECT_NAME` or the file's.
    ///
    /// # Errors
    /// When the files are invalid, a build fails, or an image cannot be sent.
    pub async fn load(
        &self,
        client: &Client,
        files: &ComposeFiles,
        stack: Option<&str>,
        purpose: Purpose,
    ) -> anyhow::Result<Loaded> {
        let mut input = files.input(stack.unwrap_or(""))?;
        // Loading reports the problems.
        let Ok(read) = compose::normalise(&input) else { return files.load(&input) };
        let document = read.document.to_json();
        let name = match input.stack.as_str() {
            "" => document["name"].as_str().unwrap_or("").to_owned(),
            given => given.to_owned(),
        };
        let unnamed = "the stack has no name: give one in the command, in COMPOSE_PROJECT_NAME, \
                       or as `name:` in the file";
        anyhow::ensure!(!name.is_empty(), UsageError(unnamed.to_owned()));
        let stack = name.as_str();
        super::mistaken_name::refuse(client, &input, stack).await?;
        super::newly_read::refuse(client, files, &input, stack).await?;
        let builders = Builder::all(&document, stack);
        if builders.is_empty() {
            anyhow::ensure!(!self.push, "no service of the files has a build section");
            if self.build {
                eprintln!("note: no service of the files has a build section");
            }
            return files.load(&input);
        }
        let running = super::stack::services_of(client, stack).await?;
        let running: Vec<ServiceSpec> =
            running.into_iter().map(|service| Arc::unwrap_or_clone(service.spec)).collect();
        if !self.build {
            input.files.extend(changes(&kept(&builders, stack, &running, purpose)));
            return files.load(&input);
        }
        // A build can take many minutes, so the files are checked first.
        let mut unbuilt = input.clone();
        unbuilt.files.extend(placeholders(&document, stack));
        if compose::load_recorded(&unbuilt, None).is_err() {
            return files.load(&unbuilt);
        }
        let mut specs = BuildSpec::all(&document, &builders, Path::new(&input.project_dir))?;
        let variables = input.variables();
        specs.iter_mut().for_each(|it| it.fill_in(&variables));
        let nodes: Vec<Node> = client.get("/nodes").await?;
        let architectures =
            Vec::from_iter(nodes.iter().map(|it| it.description.platform.architecture.as_str()));
        let platform = super::digest::platforms::for_builds(std::env::consts::ARCH, &architectures);
        let (mut images, mut builds) = (BTreeMap::new(), BTreeMap::new());
        for (builder, spec) in builders.iter().zip(&specs) {
            let Builder { service, tag, .. } = builder;
            anyhow::ensure!(
                builder.has_image || !self.push,
                "services.{service}: no `image:` says where to push it"
            );
            eprintln!("building {tag} for {service}");
            let id = spec.run(platform.as_deref()).await?;
            let image = if self.push {
                docker::push(tag).await?;
                tag.clone()
            } else {
                let (image, archive) =
                    name_build(builder, &id, builder.deployed(stack, &running), &nodes).await?;
                builds.insert(image.clone(), archive);
                image
            };
            builder.assign(&BuiltImage { image, pushed: self.push }, &mut images);
        }
        input.files.extend(changes(&images));
        let mut loaded = files.load(&input)?;
        for (image, archive) in &builds {
            if let Some(archive) = archive {
                set_platform(client, image, archive, &mut loaded.stack.specs.services).await;
            }
        }
        if purpose == Purpose::Deploy {
            for (image, archive) in &builds {
                let mut others: Vec<&Node> = nodes.iter().collect();
                if let Some(archive) = archive {
                    upload::to_cluster(client, image, archive).await?;
                    others.retain(|node| !upload::is_capable(node));
                }
                send::to_nodes(client, image, &others).await?;
            }
        }
        Ok(loaded)
    }
}

/// Keeps the services that run a build on nodes of its platform.
async fn set_platform(
    client: &Client,
    image: &str,
    archive: &ImageArchive,
    services: &mut [ServiceSpec],
) {
    let config = archive.config();
    let platforms = super::digest::platforms::of(client, &json!({"Platforms": [&config]})).await;
    if let Some(architecture) =
        config["architecture"].as_str().filter(|it| platforms.is_empty() && *it != "arm")
    {
        eprintln!(
            "warning: {image} is built for {architecture}, which no node is; unless they emulate it, set the service's `platform`"
        );
    }
    for task in services.iter_mut().map(|service| &mut service.task_template) {
        if task.container_spec.as_ref().is_some_and(|container| container.image == image) {
            task.set_image_platforms(&platforms);
        }
    }
}

/// Names the build that has just been made. It comes with an archive if nodes can exchange it.
async fn name_build(
    builder: &Builder,
    id: &str,
    deployed: Option<String>,
    nodes: &[Node],
) -> anyhow::Result<(String, Option<ImageArchive>)> {
    let plain = named_after(&builder.tag, id);
    let has_old_manager =
        nodes.iter().any(|node| node.manager_status.is_some() && !upload::is_capable(node));
    // Another name for the build that runs would replace its containers.
    let keeps_name = deployed.as_ref() == Some(&plain);
    let is_exchanged = deployed.as_deref().is_some_and(built_image::is_built);
    if keeps_name || builder.is_multi_platform || (has_old_manager && !is_exchanged) {
        docker::tag(&builder.tag, &plain).await?;
        return Ok((plain, None));
    }
    // Another build may have moved the tag. But some builders report an id that the engine lacks.
    let (source, archive) = match docker::archive(id).await {
        Ok(archive) => (id, archive),
        Err(_) => (builder.tag.as_str(), docker::archive(&builder.tag).await?),
    };
    let image = built_image::name(&builder.tag, &archive.digest());
    if !nodes.iter().all(upload::is_capable) {
        docker::tag(source, &image).await?;
    }
    Ok((image, (!has_old_manager).then_some(archive)))
}

/// The images of a deploy without `--build`, by service.
fn kept(
    builders: &[Builder],
    stack: &str,
    running: &[ServiceSpec],
    purpose: Purpose,
) -> BTreeMap<String, BuiltImage> {
    let (mut images, mut unchanged, mut unbuilt) = (BTreeMap::new(), Vec::new(), Vec::new());
    for builder in builders.iter().filter(|builder| !builder.always_pulls) {
        if let Some(image) = builder.deployed(stack, running) {
            builder.assign(&BuiltImage { image, pushed: false }, &mut images);
            images.extend(builder.deployed_to_sharers(stack, running));
            unchanged.push(builder.service.as_str());
        } else if purpose == Purpose::Preview && !builder.has_image {
            builder.assign(&builder.placeholder(), &mut images);
            unbuilt.push(builder.service.as_str());
        }
    }
    if !unchanged.is_empty() {
        eprintln!(
            "note: keeping the deployed build of {}; --build builds again",
            unchanged.join(", ")
        );
    }
    if !unbuilt.is_empty() {
        eprintln!("note: there is no build of {} yet; deploy with --build", unbuilt.join(", "));
    }
    images
}

/// An override file that lets services with only a `build` section be checked without a cluster.
pub(super) fn placeholders(document: &Value, stack: &str) -> Option<InputFile> {
    let mut images = BTreeMap::new();
    for builder in Builder::all(document, stack).iter().filter(|builder| !builder.has_image) {
        builder.assign(&builder.placeholder(), &mut images);
    }
    changes(&images)
}

/// The image that takes the place of a `build` section.
#[derive(Clone)]
struct BuiltImage {
    image: String,
    pushed: bool,
}

/// A Compose override file that replaces each build with its image.
fn changes(built: &BTreeMap<String, BuiltImage>) -> Option<InputFile> {
    let mut text = String::from("services:\n");
    for (service, BuiltImage { image, pushed }) in built {
        // An image sent directly to the nodes is not in any registry.
        let policy = if *pushed { "!reset null" } else { "never" };
        let (service, image) = (json!(service), json!(image));
        text += &format!(
            "  {service}:\n    build: !reset null\n    image: {image}\n    pull_policy: {policy}\n"
        );
    }
    (!built.is_empty())
        .then(|| InputFile { name: compose::BUILD_OVERRIDE.to_owned(), bytes: text.into_bytes() })
}

/// Digits of an image's id in a tag.
const ID_DIGITS: usize = 12;
/// The maximum length of a tag.
const MAX_TAG_LENGTH: usize = 128;

/// The name of a build that nodes do not exchange. For `shop/web:1`: `shop/web:1-0123456789ab`.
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
    fn built_image_replaces_build_section() {
        let file = |name: &str, text: &str| InputFile { name: name.into(), bytes: text.into() };
        let built = |pushed| BuiltImage { image: "a/web:1-0".into(), pushed };
        for pushed in [false, true] {
            let loaded = compose::load(&compose::Input {
                files: vec![
                    file("compose.yml", "services: {web: {build: ., pull_policy: build}}"),
                    changes(&BTreeMap::from([("web".to_owned(), built(pushed))])).expect("a file"),
                ],
                project_dir: "/project".into(),
                environment: std::collections::BTreeMap::new(),
                reader: &compose::MemoryReader::default(),
                stack: "demo".into(),
                profiles: vec![],
                env_files: Vec::new(),
                outer_env_files: Vec::new(),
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
