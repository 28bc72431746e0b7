//! Keeps a stack from missing or sharing the data of the Compose project whose place it takes.

use std::collections::BTreeMap;
use std::path::Path;

use model::NodeId;
use model::api::StackRequest;
use model::spec::{DIALECT_LABEL, Labels, ServiceSpec, is_compose_container};
use model::storage::directory;
use serde::Deserialize;

use super::DeployOptions;
use super::dry_run::DryRun;
use crate::State;

/// By node: the containers that are [`ComposeContainer::is_of`] a new service.
pub type ComposeContainers = BTreeMap<NodeId, Vec<ComposeContainer>>;

/// As an engine lists it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ComposeContainer {
    pub id: String,
    /// Its policy is `always`, so the engine starts it again even if it was stopped. Lists lack that.
    #[serde(skip)]
    pub starts_with_engine: bool,
    labels: Labels,
    state: String,
    mounts: Option<Vec<MountPoint>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct MountPoint {
    name: String,
    source: String,
    destination: String,
    #[serde(rename = "RW")]
    is_writable: bool,
}

impl MountPoint {
    /// The volume's name or the host's path, if the container may have written data there.
    fn data(&self) -> Option<&str> {
        let source = if self.name.is_empty() { &self.source } else { &self.name };
        let is_data = !self.name.is_empty() || directory(source).is_some();
        (self.is_writable && is_data).then_some(source)
    }
}

/// The services of a plain file that the request creates. Only they can take a container's place.
pub fn new_plain_services<'a>(
    state: &State,
    request: &'a StackRequest,
) -> impl Iterator<Item = &'a ServiceSpec> {
    let is_new = |it: &ServiceSpec| state.service_named(&it.name).is_none();
    request.services.iter().filter(move |it| it.labels.contains_key(DIALECT_LABEL) && is_new(it))
}

impl DryRun {
    /// `request` has the mounts that its services get.
    pub(super) fn succeed_project(
        &mut self,
        before: &State,
        stack: &str,
        request: &StackRequest,
        options: &DeployOptions,
    ) {
        for (node, containers) in &options.compose_containers {
            let Some(node) = before.node(*node) else { continue };
            let host = &node.description.hostname;
            for spec in new_plain_services(before, request) {
                let own = Vec::from_iter(containers.iter().filter(|it| it.is_of(stack, spec)));
                // People look at the plan before they stop the project.
                let list = if options.is_dry_run { &mut self.warnings } else { &mut self.problems };
                list.extend(own.iter().find_map(|it| {
                    let when = match (&*it.state, it.starts_with_engine) {
                        ("running" | "paused" | "restarting", _) => "still runs",
                        (_, true) => "has `restart: always`, so after a reboot it runs again",
                        _ => return None,
                    };
                    it.data().next()?;
                    Some(format!(
                        "service {}: it {when} under Compose on {host}, and writes to its data. \
                         Before the deploy, run `docker compose -p {} down` there",
                        spec.name,
                        it.project()
                    ))
                }));
                let same = own.iter().filter(|it| it.project() == stack);
                let left = same.flat_map(|it| it.data()).filter(|it| !is_mounted(spec, it.1));
                let left = Vec::from_iter(left.map(|(path, source)| format!("{path} in {source}")));
                if !left.is_empty() && !options.accepts_data_loss {
                    self.problems.push(format!(
                        "service {}: it would start without the data that Compose has for it on {host}: {}. \
                         Mount that, as the file from `swarmctl convert --project {stack}` there does, \
                         or pass --accept-data-loss",
                        spec.name,
                        left.join(", ")
                    ));
                }
            }
        }
    }
}

fn is_mounted(spec: &ServiceSpec, source: &str) -> bool {
    spec.task_template.mounts().any(|it| Path::new(&it.source) == Path::new(source))
}

impl ComposeContainer {
    /// Whether the service takes its place. In a project of another name, only if they share data.
    #[must_use]
    pub fn is_of(&self, stack: &str, spec: &ServiceSpec) -> bool {
        is_compose_container(&self.labels, stack, &spec.name)
            && (self.project() == stack || self.data().any(|it| is_mounted(spec, it.1)))
    }

    fn project(&self) -> &str {
        self.labels.get("com.docker.compose.project").map_or("", String::as_str)
    }

    /// Each path in the container with its source.
    fn data(&self) -> impl Iterator<Item = (&str, &str)> {
        self.mounts.iter().flatten().filter_map(|it| Some((&*it.destination, it.data()?)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::admission::{Context, stack};
    use crate::test_kit::TestCluster;

    #[test]
    fn new_service_neither_leaves_nor_shares_the_data_of_its_compose_container() {
        let world = TestCluster::with_workers(1);
        let mounts = json!([{"Type": "volume", "Source": "shop_db", "Target": "/db"}]);
        let request = json!({"Services": [{"Name": "shop_db", "Labels": {DIALECT_LABEL: "compose"},
            "TaskTemplate": {"ContainerSpec": {"Image": "app:1", "Mounts": mounts}}}]});
        let request = serde_json::from_value(request).expect("a stack");
        for (service, state, mount, flag, refusal) in [
            ("db", "exited", json!({"Name": "shop_db"}), "", ""),
            ("db", "running", json!({"Name": "shop_db"}), "", "still runs"),
            ("db", "running", json!({"Name": "shop_db"}), "accept", "still runs"),
            ("db", "running", json!({"Name": "shop_db"}), "plan", ""),
            ("db", "exited", json!({"Name": "4f2a"}), "", "on w1: /db in 4f2a"),
            ("db", "exited", json!({"Source": "/srv/shop/db"}), "plan", "/db in /srv/shop/db"),
            ("db", "exited", json!({"Name": "4f2a"}), "accept", ""),
            ("db", "running", json!({"Source": "/var/run/docker.sock"}), "", ""),
            ("web", "running", json!({"Name": "4f2a"}), "", ""),
            ("db", "exited", json!({"Name": "shop_db"}), "always", "after a reboot"),
            ("db", "running", json!({"Name": "shop_db"}), "renamed", "-p store down"),
            ("db", "running", json!({"Name": "store_db"}), "renamed", ""),
        ] {
            let mut mount = mount;
            (mount["Destination"], mount["RW"]) = (json!("/db"), json!(true));
            let project = if flag == "renamed" { "store" } else { "shop" };
            let labels = json!({"com.docker.compose.service": service, "com.docker.compose.project": project});
            let listed = json!({"Labels": labels, "State": state, "Mounts": [mount]});
            let mut container: ComposeContainer = serde_json::from_value(listed).expect("listed");
            container.starts_with_engine = flag == "always";
            let options = DeployOptions {
                compose_containers: [(world.node("w1"), vec![container])].into(),
                accepts_data_loss: flag == "accept",
                is_dry_run: flag == "plan",
                ..DeployOptions::default()
            };
            let plan = stack::deploy(
                &world.state,
                "shop",
                &request,
                &options,
                Context::simulated(world.now),
            );
            let found = plan.err().map(|it| it.to_string()).unwrap_or_default();
            assert!(
                found.contains(refusal) && found.is_empty() == refusal.is_empty(),
                "{state} {flag}: {found}"
            );
        }
    }
}
