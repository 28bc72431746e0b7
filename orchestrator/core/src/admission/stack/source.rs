//! The Compose text of a deploy, and the content that an edit of it takes over from the cluster.

use model::api::StackRequest;
use model::spec::{ConfigSpec, SecretSpec};

use super::copies;
use super::dry_run::DryRun;
use crate::admission::files::FileSpec;
use crate::admission::versions::versions_of;
use crate::released::Lower;

/// Bytes of a source as JSON. It counts towards the size of the stack's history.
const MAX_SOURCE_BYTES: usize = 256 << 10;

impl DryRun {
    /// Drops a source that cannot be stored. The deploy does not depend on it.
    pub(super) fn limit_source(&mut self, request: &mut StackRequest) {
        request.lower(&self.state);
        if serde_json::to_vec(&request.source).is_ok_and(|it| it.len() > MAX_SOURCE_BYTES) {
            request.source = None;
            self.warnings.push(format!(
                "the Compose files are larger than {} KiB, so the dashboard will not show them",
                MAX_SOURCE_BYTES >> 10
            ));
        }
    }

    /// Fills in the content that the request keeps, so that it never passes through the client.
    pub(super) fn fill_kept(&mut self, stack: &str, request: &mut StackRequest) {
        let kept = std::mem::take(&mut request.kept);
        for secret in request.secrets.iter_mut().filter(|it| kept.secrets.contains(&it.name)) {
            secret.data = self.required_content::<SecretSpec>(stack, &secret.name);
        }
        for config in request.configs.iter_mut().filter(|it| kept.configs.contains(&it.name)) {
            config.data = self.required_content::<ConfigSpec>(stack, &config.name);
        }
        for source in request.bind_sources.iter_mut().filter(|it| kept.copies.contains(&it.path)) {
            // A mount that uses the hosts' path has no copy.
            let name = copies::secret(stack, source).name;
            source.data = self.content::<SecretSpec>(stack, &name).unwrap_or_default();
        }
    }

    fn content<S: FileSpec>(&self, stack: &str, name: &str) -> Option<String> {
        let versions = versions_of::<S>(&self.state, stack, name);
        versions.first().map(|in_use| in_use.spec.data().to_owned())
    }

    fn required_content<S: FileSpec>(&mut self, stack: &str, name: &str) -> String {
        let content = self.content::<S>(stack, name);
        if content.is_none() {
            self.problems.push(format!("{} {name} is not in the stack: upload it again", S::KIND));
        }
        content.unwrap_or_default()
    }
}

/// The warning for services that keep Swarm's rules although their file has become plain.
pub(super) fn former_rules(
    before: &crate::State,
    stack: &str,
    request: &StackRequest,
) -> Option<String> {
    let last = before.stack(stack)?.newest()?.request.source.as_ref()?;
    // Older releases did not record the kind of a file.
    request
        .source
        .as_ref()
        .filter(|it| it.is_plain && !last.is_plain && last.has_port_addresses)?;
    let old =
        request.services.iter().filter(|it| !it.labels.contains_key(model::spec::DIALECT_LABEL));
    let names = Vec::from_iter(old.map(|it| it.name.as_str())).join(", ");
    (!names.is_empty()).then(|| {
        format!(
            "the file is now read as Compose reads it, but these services keep Swarm's rules: {names}. \
             To change that, remove the stack and deploy it again, which keeps its named volumes. \
             Copy the data of anonymous ones out first"
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::admission::Context;
    use crate::admission::stack::{self, DeployOptions};
    use crate::test_kit::TestCluster;

    fn request(text: &str, secret: &str) -> Value {
        let container = json!({"Image": "web:1"});
        json!({
            "Services": [{"Name": "web", "TaskTemplate": {"ContainerSpec": container}}],
            "Secrets": [{"Name": "pw", "Data": secret}],
            "Source": {"Files": [{"Name": "compose.yml", "Text": text}]},
        })
    }

    /// Returns whether anything was written, or `None` if it was refused.
    fn deploy(world: &mut TestCluster, request: Value) -> Option<bool> {
        let request: StackRequest = serde_json::from_value(request).expect("well-formed");
        let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
        let plan = stack::deploy(&world.state, "shop", &request, &options, context).ok()?;
        let Some(batch) = plan.batch else { return Some(false) };
        let responses = world.entry(batch.into_batch()).responses;
        assert!(responses.iter().all(Result::is_ok), "{responses:?}");
        Some(true)
    }

    fn newest(world: &TestCluster) -> (u64, Option<&str>) {
        let revision = world.state.stack("shop").and_then(|it| it.newest()).expect("recorded");
        (revision.number, revision.request.source.as_ref().map(|it| it.files[0].text.as_str()))
    }

    #[test]
    fn new_text_for_the_same_specs_makes_no_revision() {
        let mut world = TestCluster::with_workers(0);
        deploy(&mut world, request("# a", "YQ=="));
        assert_eq!(deploy(&mut world, request("# a", "YQ==")), Some(false));
        deploy(&mut world, request("# b", "YQ=="));
        let mut from_old_client = request("", "YQ==");
        from_old_client["Source"] = Value::Null;
        assert_eq!(deploy(&mut world, from_old_client), Some(false));
        assert_eq!(newest(&world), (1, Some("# b")));
    }

    #[test]
    fn large_text_is_left_out() {
        let mut world = TestCluster::with_workers(0);
        deploy(&mut world, request(&"#".repeat(MAX_SOURCE_BYTES), "YQ=="));
        assert_eq!(newest(&world), (1, None));
    }

    #[test]
    fn kept_secret_is_the_version_in_use() {
        let mut world = TestCluster::with_workers(0);
        let mut keeping = request("", "");
        keeping["Kept"] = json!({"Secrets": ["pw"]});
        assert_eq!(deploy(&mut world, keeping.clone()), None);
        deploy(&mut world, request("", "YQ=="));
        deploy(&mut world, request("", "Yg=="));
        assert_eq!(deploy(&mut world, keeping), Some(false));
    }
}
