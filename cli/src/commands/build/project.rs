//! Which services of the files run a built image, and which build each has in the cluster.

use std::collections::BTreeMap;

use compose::quantity::image::normal;
use compose::spec::service_name;
use model::built_image;
use model::spec::ServiceSpec;
use serde_json::Value;

use super::{BuiltImage, ID_DIGITS, named_after, object};

/// A service with a `build` section.
pub(super) struct Builder {
    pub(super) service: String,
    /// The local name: the service's `image`, or Compose's default name.
    pub(super) tag: String,
    pub(super) has_image: bool,
    /// The file asks for the registry's image unless `--build` is given.
    pub(super) always_pulls: bool,
    pub(super) is_multi_platform: bool,
    /// Services without a `build` section that name this image.
    sharers: Vec<String>,
    /// The file's services that run once. A rollback leaves them on the build that it rejects.
    one_shots: Vec<String>,
}

impl Builder {
    /// Those of a normalised file. Dependencies come first, because an image may be built from theirs.
    pub(super) fn all(document: &Value, stack: &str) -> Vec<Builder> {
        let builders = object(document, "services").filter_map(|(name, service)| {
            let build = service.get("build")?;
            let image = service["image"].as_str().filter(|image| !image.is_empty());
            let tag = image.map_or_else(|| format!("{stack}-{name}").to_lowercase(), str::to_owned);
            let further = build["tags"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let tags: Vec<&str> = further.chain([tag.as_str()]).collect();
            let sharers = object(document, "services")
                .filter(|(_, other)| {
                    let image = other["image"].as_str().unwrap_or("");
                    other.get("build").is_none() && tags.iter().any(|tag| is_same(tag, image))
                })
                .map(|(name, _)| name.clone())
                .collect();
            Some(Builder {
                service: name.clone(),
                has_image: image.is_some(),
                always_pulls: image.is_some() && service["pull_policy"] == "always",
                is_multi_platform: build["platforms"].as_array().is_some_and(|it| it.len() > 1),
                sharers,
                one_shots: one_shots(document),
                tag,
            })
        });
        let (mut builders, depths) = (Vec::from_iter(builders), depths(document));
        builders.sort_by_key(|it| depths.get(it.service.as_str()).copied());
        builders
    }

    /// Gives the image to this service and to those that share it.
    pub(super) fn assign(&self, image: &BuiltImage, images: &mut BTreeMap<String, BuiltImage>) {
        for service in self.sharers.iter().chain([&self.service]) {
            images.insert(service.clone(), image.clone());
        }
    }

    /// Stands for a build that has not been made.
    pub(super) fn placeholder(&self) -> BuiltImage {
        BuiltImage { image: built_image::name(&self.tag, "not-built"), pushed: false }
    }

    /// The build of this image that the service runs; for a new service, the one that serves.
    pub(super) fn deployed(&self, stack: &str, running: &[ServiceSpec]) -> Option<String> {
        let name = service_name(stack, &self.service);
        match running.iter().find(|spec| spec.name == name) {
            Some(own) => self.build_in(own),
            None => self.serving(stack, running),
        }
    }

    /// The build of a long-running service, or else of any.
    fn serving(&self, stack: &str, running: &[ServiceSpec]) -> Option<String> {
        let runs_once = |spec: &ServiceSpec| {
            self.one_shots.iter().any(|name| spec.name == service_name(stack, name))
        };
        let builds =
            running.iter().filter_map(|spec| Some((runs_once(spec), self.build_in(spec)?)));
        builds.min_by_key(|(runs_once, _)| *runs_once).map(|(_, build)| build)
    }

    /// The builds that the sharers run. They differ after a rollback, which leaves a migration alone.
    pub(super) fn deployed_to_sharers(
        &self,
        stack: &str,
        running: &[ServiceSpec],
    ) -> Vec<(String, BuiltImage)> {
        let own = self.sharers.iter().filter_map(|service| {
            let spec = running.iter().find(|it| it.name == service_name(stack, service));
            let image =
                spec.and_then(|it| self.build_in(it)).or_else(|| self.serving(stack, running))?;
            Some((service.clone(), BuiltImage { image, pushed: false }))
        });
        own.collect()
    }

    fn build_in(&self, spec: &ServiceSpec) -> Option<String> {
        let container = spec.task_template.container_spec.as_ref()?;
        let image = &container.image;
        if let Some(digest) = built_image::digest_of(image) {
            return Some(built_image::name(&self.tag, digest)).filter(|name| name == image);
        }
        // A registry's tag may end in a commit's digits too, but it has no such policy.
        let is_local = container.engine.as_ref().is_some_and(|it| it.pull_policy == "never");
        let id = image.get(image.len().checked_sub(ID_DIGITS)?..)?;
        let name = named_after(&self.tag, id);
        (is_local && id.bytes().all(|b| b.is_ascii_hexdigit()) && is_same(&name, image))
            .then_some(name)
    }
}

/// For each service, the length of its longest chain of dependencies.
fn depths(document: &Value) -> BTreeMap<&str, usize> {
    let mut depths = BTreeMap::new();
    for _ in object(document, "services") {
        let next = BTreeMap::from_iter(object(document, "services").map(|(name, service)| {
            let listed =
                service["depends_on"].as_array().into_iter().flatten().filter_map(Value::as_str);
            let named = listed.chain(object(service, "depends_on").map(|it| it.0.as_str()));
            let contexts = object(&service["build"], "additional_contexts");
            let bases = contexts.filter_map(|it| it.1.as_str()?.strip_prefix("service:"));
            let below = named.chain(bases).filter_map(|it| depths.get(it));
            (name.as_str(), below.max().map_or(0, |it| it + 1))
        }));
        if std::mem::replace(&mut depths, next) == depths {
            break;
        }
    }
    depths
}

/// Jobs, services that are not restarted, and those whose completion others wait for.
fn one_shots(document: &Value) -> Vec<String> {
    let is_awaited = |name: &str| {
        object(document, "services").any(|(_, other)| {
            other["depends_on"][name]["condition"] == "service_completed_successfully"
        })
    };
    let services = object(document, "services").filter(|(name, service)| {
        let is_job = service["deploy"]["mode"].as_str().is_some_and(|it| it.ends_with("-job"));
        is_job || service["restart"] == "no" || is_awaited(name)
    });
    services.map(|(name, _)| name.clone()).collect()
}

fn is_same(one: &str, other: &str) -> bool {
    normal(one).is_ok_and(|one| normal(other) == Ok(one))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn web() -> Builder {
        let document = json!({"services": {
            "db": {"image": "postgres"},
            "old": {"image": "app:1"},
            "web": {"image": "app", "build": {"context": "."}},
            "worker": {"image": "docker.io/library/app:latest"},
        }});
        Builder::all(&document, "shop").pop().expect("one is built")
    }

    #[test]
    fn service_with_same_image_shares_build() {
        let mut images = BTreeMap::new();
        web().assign(&web().placeholder(), &mut images);
        assert_eq!(images.into_keys().collect::<Vec<_>>(), ["web", "worker"]);
    }

    #[test]
    fn new_service_gets_the_serving_build_after_a_rollback() {
        let document = json!({"services": {
            "migrate": {"image": "app", "build": {"context": "."}},
            "new": {"image": "app"},
            "web": {"image": "app",
                "depends_on": {"migrate": {"condition": "service_completed_successfully"}}},
        }});
        let builder = Builder::all(&document, "shop").pop().expect("one is built");
        let built = |digit: &str| built_image::name("app", &digit.repeat(64));
        let running = [("shop_migrate", "2"), ("shop_web", "1")].map(|(name, digit)| {
            let spec =
                json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": built(digit)}}});
            serde_json::from_value(spec).expect("a spec")
        });
        let images = builder.deployed_to_sharers("shop", &running);
        let images: Vec<_> = images.into_iter().map(|(_, it)| it.image).collect();
        assert_eq!(images, [built("1"), built("1")]);
    }

    #[test]
    fn deployed_image_is_kept_only_if_built_from_same_tag() {
        let built = |tag: &str| built_image::name(tag, &"0".repeat(64));
        for (image, policy, is_kept) in [
            (built("app"), "never", true),
            (built("app"), "", true),
            (built("app:2"), "never", false),
            ("app:0123456789ab".to_owned(), "never", true),
            ("app:0123456789ab".to_owned(), "", false),
            ("app:latest".to_owned(), "never", false),
        ] {
            let spec = json!({"Name": "shop_web", "TaskTemplate": {"ContainerSpec":
                {"Image": image, "Engine": {"PullPolicy": policy}}}});
            let spec: ServiceSpec = serde_json::from_value(spec).expect("a spec");
            assert_eq!(web().deployed("shop", &[spec]), is_kept.then_some(image));
        }
    }
}
