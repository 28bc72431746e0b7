//! Checks `deploy` for contradictory values.

use super::{Check, constraint, items};
use crate::path::KeyPath;
use crate::problem::Report;
use crate::quantity::{cpus, size};
use crate::yaml::Node;

/// The engine's minimum container memory, in bytes.
pub(super) const MIN_MEMORY: i64 = 6 * 1024 * 1024;
const MIN_MEMORY_OF_SWARM: i64 = 4 * 1024 * 1024;

/// The fewest CPUs that Docker accepts, in billionths.
const MIN_CPUS: i64 = 1_000_000;

impl Check<'_> {
    pub(super) fn deploy(&mut self, service: &Node, path: &KeyPath<'_>) {
        if let Some(scale) = service.get("scale")
            && let Some(replicas) = service.get("deploy").and_then(|d| d.get("replicas"))
            && scale.value != replicas.value
        {
            let message = "`scale` and `deploy.replicas` differ";
            self.error(scale.span, path.key("scale"), message)
                .related(replicas.span, "the other number");
        }
        let Some(deploy) = service.get("deploy") else { return };
        let path = path.key("deploy");
        let mode = deploy.str("mode").unwrap_or("replicated");
        if mode.starts_with("global")
            && let Some(replicas) = deploy.get("replicas")
        {
            let message = format!("`replicas` cannot be used with the mode {mode}");
            let place = deploy.get("mode").map_or(replicas.span, |mode| mode.span);
            self.error(replicas.span, path.key("replicas"), message)
                .help("global means one task on every node that fits")
                .related(place, "the mode");
        }
        for key in ["update_config", "rollback_config"] {
            let Some(config) = deploy.get(key) else { continue };
            let path = path.key(key);
            if let Some(ratio) = config.get("max_failure_ratio")
                && !ratio.as_float().is_some_and(|r| (0.0..=1.0).contains(&r))
            {
                let text = ratio.scalar_text().unwrap_or_default();
                let message = format!("{text} is not a ratio");
                self.refusal(ratio.span, path.key("max_failure_ratio"), message)
                    .allowed("a number from 0 to 1");
            }
            if key == "rollback_config" && config.str("failure_action") == Some("rollback") {
                let span = config.get("failure_action").map_or(config.span, |n| n.span);
                let message = "a failed rollback cannot be rolled back; it pauses";
                self.warn(span, path.key("failure_action"), message).allowed("pause, continue");
            }
        }
        if let Some(placement) = deploy.get("placement") {
            self.placement(placement, &path.key("placement"));
        }
        if let Some(resources) = deploy.get("resources") {
            self.resources(resources, &path.key("resources"));
        }
    }

    fn placement(&mut self, placement: &Node, path: &KeyPath<'_>) {
        let key = path.key("constraints");
        for (index, node) in items(placement, "constraints") {
            let Some(text) = node.as_str() else { continue };
            if let Err(error) = constraint::check(text) {
                let problem = self.refusal(node.span, key.index(index), error.message);
                problem.allowed = error.allowed;
                problem.help = error.help;
            }
        }
        let key = path.key("preferences");
        for (index, node) in items(placement, "preferences") {
            let Some(spread) = node.get("spread") else { continue };
            let text = spread.as_str().unwrap_or("");
            if !constraint::is_property(text) {
                let message =
                    format!("nothing is spread over `{text}`: it is not a label of nodes");
                self.warn(spread.span, key.index(index).key("spread"), message)
                    .allowed("node.labels.NAME, engine.labels.NAME");
            }
        }
    }

    fn resources(&mut self, resources: &Node, path: &KeyPath<'_>) {
        let value = |part: &str, key: &str| {
            let node = resources.get(part)?.get(key)?;
            let text = node.as_str()?;
            let number =
                if key == "cpus" { cpus::parse(text).ok() } else { size::parse(text).ok() };
            Some((number?, node))
        };
        for key in ["cpus", "memory"] {
            if let (Some((limit, limit_node)), Some((reserved, node))) =
                (value("limits", key), value("reservations", key))
                && limit > 0
                && reserved > limit
            {
                let message = format!("more {key} is reserved than the limit allows");
                self.refusal(node.span, path.key("reservations").key(key), message)
                    .related(limit_node.span, "the limit");
            }
        }
        for part in ["limits", "reservations"] {
            let path = path.key(part);
            if let Some((memory, node)) = value(part, "memory") {
                let key = path.key("memory");
                if memory > 0 && memory < MIN_MEMORY_OF_SWARM {
                    self.refusal(node.span, key, format!("{memory} bytes are too few"))
                        .allowed("4 MiB and more");
                } else if part == "limits" && memory > 0 && memory < MIN_MEMORY {
                    let message = format!("{memory} bytes are too few for a container to start");
                    self.warn(node.span, key, message).allowed("6 MiB and more");
                }
            }
            if let Some((1..MIN_CPUS, node)) = value(part, "cpus") {
                self.refusal(node.span, path.key("cpus"), "too small a part of a CPU")
                    .allowed("0.001 and more");
            }
        }
    }
}
