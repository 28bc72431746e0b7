//! Set-up containers that mount the volume of the database that they set up.
//!
//! Such a container looks like a second database, so each of the two would wait for the other.

use model::exclusive::{Exclusivity, WriteClaim, claims, label, may_start_server};
use model::spec::{ContainerSpec, ServiceSpec};

use super::Specs;
use crate::problem::{Problem, Report};
use crate::yaml::Node;

/// A service's claim to a database's directory.
struct Writer<'a> {
    index: usize,
    key: &'a str,
    node: &'a Node,
    target: String,
    claim: WriteClaim,
    /// It runs a command of its own, and is not restarted after success.
    is_script: bool,
    may_serve: bool,
}

/// Lets a script run beside the database whose client it evidently is, and warns of other scripts.
/// `written` has the key and the node of each of the specs' services.
pub(super) fn share_volumes(
    written: &[(&str, &Node)],
    specs: &mut Specs,
    problems: &mut Vec<Problem>,
) {
    let mut writers = Vec::new();
    for (index, (spec, &(key, node))) in specs.services.iter().zip(written).enumerate() {
        for (mount, claim) in claims(&spec.task_template) {
            if claim.exclusivity == Exclusivity::Database && !mount.source.contains("{{") {
                let may_serve =
                    spec.task_template.container_spec.as_ref().is_some_and(may_start_server);
                let (target, is_script) = (mount.target.clone(), is_script(spec));
                writers.push(Writer { index, key, node, target, claim, is_script, may_serve });
            }
        }
    }
    for script in writers.iter().filter(|it| it.is_script) {
        let is_server = |it: &&Writer<'_>| it.may_serve || !it.is_script;
        // Scripts need not take turns on a directory that no server claims.
        let has_server =
            writers.iter().filter(is_server).any(|it| it.claim.conflicts_with(&script.claim));
        let mut rivals = writers.iter().filter(|it| !has_server || is_server(it));
        let Some(database) = rivals.find(|it| script.waits_for(it)) else { continue };
        let spec = &mut specs.services[script.index];
        let Some(container) = &mut spec.task_template.container_spec else { continue };
        let is_client = script.dependency_on(database).is_some() || calls(container, database.key);
        if (is_client || !has_server) && !script.may_serve {
            container.labels.insert(label(&script.target), "false".to_owned());
            let shared = specs.alternatives.shared_mounts.entry(spec.name.clone()).or_default();
            shared.insert(label(&script.target));
            continue;
        }
        let span = script.node.get("volumes").unwrap_or(script.node).span;
        let message = format!(
            "`{}` and `{}` write to one database directory, so on one node each waits while the other runs",
            script.key, database.key
        );
        problems.warn(span, format!("services.{}.volumes", script.key), message).help(
            "if this service starts no server there, mount it with `:ro` or `x-exclusive: false`",
        );
    }
}

impl Writer<'_> {
    fn dependency_on(&self, other: &Writer<'_>) -> Option<&Node> {
        self.node.get("depends_on")?.get(other.key)
    }

    fn follows(&self, other: &Writer<'_>) -> bool {
        let condition = self.dependency_on(other).and_then(|it| it.str("condition"));
        condition == Some("service_completed_successfully")
    }

    /// Whether `other` claims the same data, and the file lets it run at the same time.
    fn waits_for(&self, other: &Writer<'_>) -> bool {
        self.index != other.index
            && self.claim.conflicts_with(&other.claim)
            && !self.follows(other)
            && !other.follows(self)
    }
}

pub(super) fn is_script(spec: &ServiceSpec) -> bool {
    let task = &spec.task_template;
    spec.mode.replicated.is_some()
        && task
            .restart_policy
            .as_ref()
            .is_some_and(|it| matches!(it.condition.as_str(), "on-failure" | "none"))
        && task
            .container_spec
            .as_ref()
            .is_some_and(|it| !it.command.is_empty() || !it.args.is_empty())
}

/// Whether the command or a variable names `host` as a host.
fn calls(container: &ContainerSpec, host: &str) -> bool {
    let all = container.command.iter().chain(&container.args).chain(&container.env);
    let text = all.map(String::as_str).collect::<Vec<_>>().join(" ");
    ["//", "@", "-h ", "--host ", "--host=", "HOST="].iter().any(|before| {
        let start = format!("{before}{host}");
        let mut rests = text.split(start.as_str()).skip(1);
        rests.any(|rest| !rest.starts_with(|c: char| c.is_alphanumeric() || "-_.".contains(c)))
    })
}
