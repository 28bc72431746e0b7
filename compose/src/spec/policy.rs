//! Builds a service's mode, restart policy and update policy.

use std::collections::BTreeSet;

use model::spec::{
    ContainerSpec, Dependency, DependencyCondition, Empty, Placement, PlacementPreference,
    Platform, Replicated, ReplicatedJob, RestartPolicy, ServiceMode, SpreadOver, UpdateConfig,
};

use super::{SpecSource, count, nanos, string};
use crate::document::is_kept;
use crate::yaml::{Node, Value, map_of};

/// `deploy.mode`, and `deploy.replicas` or `scale`.
pub(super) fn mode(service: &Node) -> ServiceMode {
    let deploy = service.get("deploy");
    let replicas = deploy.and_then(|d| count(d, "replicas")).or_else(|| count(service, "scale"));
    match deploy.and_then(|d| d.str("mode")).unwrap_or("") {
        "global" => ServiceMode { global: Some(Empty {}), ..ServiceMode::default() },
        "global-job" => ServiceMode { global_job: Some(Empty {}), ..ServiceMode::default() },
        "replicated-job" => ServiceMode {
            replicated_job: Some(ReplicatedJob {
                max_concurrent: replicas,
                total_completions: replicas,
            }),
            ..ServiceMode::default()
        },
        _ => ServiceMode { replicated: Some(Replicated { replicas }), ..ServiceMode::default() },
    }
}

/// Whether the file is one for `docker compose`, and not for `docker stack deploy`.
pub(crate) fn is_plain(file: &Node) -> bool {
    let services = || file.entries("services").map(|(_, entry)| &entry.node);
    let is_version_3 = file.str("version").is_some_and(|version| version.starts_with('3'));
    // Both programs take version 3 and these keys. Together they are typical of Swarm.
    let common = if is_version_3 {
        &["resources"][..]
    } else {
        &["resources", "replicas", "restart_policy"]
    };
    let is_for_swarm = |service: &Node| {
        let has_default_mode =
            service.get("deploy").and_then(|it| it.str("mode")) == Some("replicated");
        let mode = (has_default_mode && !is_version_3).then_some("mode");
        has_deploy_settings(service, &Vec::from_iter(common.iter().copied().chain(mode)))
    };
    if services().any(is_for_swarm) {
        return false;
    }
    let may_be_for_swarm = is_version_3 || services().any(|it| has_deploy_settings(it, &[]));
    // Swarm ignores these keys, and Compose makes no overlays.
    !may_be_for_swarm
        || (services().any(|it| is_kept(it, "restart") || is_kept(it, "container_name"))
            && file.entries("networks").all(|(_, it)| it.node.str("driver") != Some("overlay")))
}

/// Whether its `deploy` has more than extensions and the `ignored` keys.
fn has_deploy_settings(service: &Node, ignored: &[&str]) -> bool {
    let Some(deploy) = service.get("deploy") else { return false };
    let mut own = deploy.as_map().cloned().unwrap_or_default();
    own.retain(|key, _| !key.starts_with("x-") && !ignored.contains(&key.as_str()));
    let rest = map_of([("deploy", Value::Map(own))], deploy.span);
    is_kept(&Node::new(rest, deploy.span), "deploy")
}

/// The services that are expected to exit, unless they set a restart policy.
pub(super) struct OneShots<'a> {
    /// Others start when these have ended well.
    awaited: BTreeSet<&'a str>,
    /// Others start when these are healthy.
    checked: BTreeSet<&'a str>,
    /// The file is one for `docker compose`, where a container without `restart` runs once.
    every: bool,
}

impl<'a> OneShots<'a> {
    pub(super) fn of(file: &'a Node) -> OneShots<'a> {
        let services = || file.entries("services").map(|(_, entry)| &entry.node);
        let awaited_with = |condition: &str| -> BTreeSet<&'a str> {
            let dependencies = services().filter_map(|s| s.get("depends_on")?.as_map()).flatten();
            dependencies
                .filter(|(_, d)| d.node.str("condition") == Some(condition))
                .map(|(name, _)| name.as_str())
                .collect()
        };
        let awaited = awaited_with("service_completed_successfully");
        let checked = awaited_with("service_healthy");
        OneShots { awaited, checked, every: is_plain(file) }
    }

    /// Whether the service runs once only because nothing in the file shows that it is a server.
    pub(super) fn assumes(&self, name: &str, service: &Node) -> bool {
        self.every
            && !self.awaited.contains(name)
            && declared_restart(service).is_none_or(|policy| policy == RestartPolicy::default())
            && !self.is_server(name, service)
    }

    fn is_server(&self, name: &str, service: &Node) -> bool {
        let has = |key: &str| is_kept(service, key);
        let has_check = service.get("healthcheck").is_some_and(|check| {
            !check.flag("disable")
                && check.strings("test").first().is_some_and(|word| word != "NONE")
        });
        // Set-up scripts have health checks too, or inherit the keys of their server.
        let may_be_script = has("command") || has("entrypoint");
        let container = ContainerSpec {
            image: string(service, "image"),
            command: service.strings("entrypoint"),
            args: service.strings("command"),
            ..ContainerSpec::default()
        };
        let is_single = service.get("deploy").and_then(|it| count(it, "replicas")) == Some(1);
        // Routes, scaling and the other extensions are for servers.
        let is_for_servers = |key: &str| match key {
            "resources" => false,
            "replicas" => !(is_single && may_be_script),
            _ => true,
        };
        has("ports")
            || model::exclusive::is_server(&container)
            || (has("deploy") && service.entries("deploy").any(|(key, _)| is_for_servers(key)))
            || (!may_be_script
                && (has("expose") || has("x-probes") || has_check || self.checked.contains(name)))
    }
}

/// The service's restart policy. By default a one-shot service is not restarted after success; a
/// failure is always retried.
pub(super) fn restart(
    one_shots: &OneShots<'_>,
    name: &str,
    service: &Node,
) -> Option<RestartPolicy> {
    let declared = declared_restart(service);
    let open = declared.as_ref().is_none_or(|policy| policy.condition.is_empty());
    let ends = one_shots.awaited.contains(name) || one_shots.assumes(name, service);
    if open && ends {
        let condition = "on-failure".to_owned();
        return Some(RestartPolicy { condition, ..declared.unwrap_or_default() });
    }
    declared
}

/// `deploy.restart_policy`, else what `restart` means.
fn declared_restart(service: &Node) -> Option<RestartPolicy> {
    if let Some(policy) = service.get("deploy").and_then(|d| d.get("restart_policy")) {
        return Some(RestartPolicy {
            condition: string(policy, "condition"),
            delay: nanos(policy, "delay"),
            max_attempts: count(policy, "max_attempts"),
            window: nanos(policy, "window"),
            ..RestartPolicy::default()
        });
    }
    let (word, attempts) = crate::quantity::split_optional(service.str("restart")?, ':');
    let attempts = attempts.and_then(|count| count.parse().ok());
    let condition = match word {
        "always" | "unless-stopped" => "any",
        "on-failure" => "on-failure",
        "no" => "none",
        _ => return None,
    };
    Some(RestartPolicy {
        condition: condition.to_owned(),
        // The docker CLI sends 0, for "no limit", explicitly here.
        max_attempts: (word == "on-failure").then(|| attempts.unwrap_or(0)),
        ..RestartPolicy::default()
    })
}

/// `update_config` or `rollback_config`.
pub(super) fn update(deploy: Option<&Node>, key: &str) -> Option<UpdateConfig> {
    let node = deploy?.get(key)?;
    Some(UpdateConfig {
        parallelism: count(node, "parallelism").unwrap_or(1),
        delay: nanos(node, "delay").unwrap_or(0),
        failure_action: string(node, "failure_action"),
        monitor: nanos(node, "monitor").unwrap_or(0),
        max_failure_ratio: node.get("max_failure_ratio").and_then(Node::as_float).unwrap_or(0.0),
        order: string(node, "order"),
        ..UpdateConfig::default()
    })
}

/// `deploy.placement`, and the `platform` as a demand on the node.
pub(super) fn placement(service: &Node) -> Placement {
    let node = service.get("deploy").and_then(|d| d.get("placement"));
    let preferences = node
        .iter()
        .flat_map(|n| n.list("preferences"))
        .map(|p| PlacementPreference {
            spread: Some(SpreadOver { spread_descriptor: string(p, "spread") }),
            ..PlacementPreference::default()
        })
        .collect();
    Placement {
        constraints: node.map(|n| n.strings("constraints")).unwrap_or_default(),
        preferences,
        max_replicas: node.and_then(|n| count(n, "max_replicas_per_node")).unwrap_or(0),
        platforms: Vec::from_iter(service.filled("platform").map(|(text, _)| platform(text))),
        ..Placement::default()
    }
}

/// `os[/arch[/variant]]` or just `arch`.
fn platform(text: &str) -> Platform {
    let (os, architecture) = match Vec::from_iter(text.split('/'))[..] {
        [os, architecture, ..] => (os, architecture),
        ["linux" | "windows"] => (text, ""),
        _ => ("", text),
    };
    Platform { architecture: architecture.to_owned(), os: os.to_owned() }
}

/// `depends_on`, by the other services' full names. Those that the stack does not have are left out.
pub(super) fn dependencies(source: &SpecSource<'_>, service: &Node) -> Vec<Dependency> {
    let mut out: Vec<Dependency> = service
        .entries("depends_on")
        .filter(|(key, _)| source.definition("services", key).is_some())
        .map(|(key, entry)| Dependency {
            service: source.scoped(key),
            condition: match entry.node.str("condition") {
                Some("service_healthy") => DependencyCondition::Healthy,
                Some("service_completed_successfully") => {
                    DependencyCondition::CompletedSuccessfully
                }
                _ => DependencyCondition::Started,
            },
            restart: entry.node.flag("restart"),
            optional: entry.node.get("required").and_then(Node::as_bool) == Some(false),
        })
        .collect();
    out.sort_by(|a, b| a.service.cmp(&b.service));
    out
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use crate::{Input, InputFile, MemoryReader, load};

    /// The restart condition of each service of a file, by name; `-` where none is set.
    fn conditions(text: &str) -> String {
        let reader = MemoryReader::default();
        let loaded = load(&Input {
            files: vec![InputFile { name: "f.yml".into(), bytes: text.into() }],
            project_dir: "/p".into(),
            environment: BTreeMap::new(),
            reader: &reader,
            stack: "s".into(),
            profiles: Vec::new(),
            env_files: Vec::new(),
            outer_env_files: Vec::new(),
        })
        .expect("a good file");
        let shown = loaded.stack.specs.services.iter().map(|service| {
            let policy = service.task_template.restart_policy.as_ref();
            let condition = policy.map_or("-", |policy| &policy.condition);
            format!("{} {condition}", service.name.trim_start_matches("s_"))
        });
        shown.collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn service_awaited_for_completion_runs_once() {
        let waits = "{image: i, deploy: {replicas: 1}, \
                     depends_on: {m: {condition: service_completed_successfully}}}";
        for (migration, condition) in [
            ("{image: i}", "on-failure"),
            ("{image: i, deploy: {restart_policy: {max_attempts: 3}}}", "on-failure"),
            ("{image: i, restart: always}", "any"),
            ("{image: i, restart: 'no'}", "none"),
            ("{image: i, deploy: {restart_policy: {condition: any}}}", "any"),
        ] {
            let file = format!("services:\n  a: {waits}\n  m: {migration}\n");
            assert_eq!(conditions(&file), format!("a -, m {condition}"), "{migration}");
        }
    }

    #[test]
    fn only_a_file_for_docker_compose_has_services_that_run_once() {
        let services = "services: {a: {image: i}, b: {image: i, restart: unless-stopped}}";
        assert_eq!(conditions(services), "a on-failure, b any");
        assert_eq!(conditions(&format!("version: '2.4'\n{services}")), "a on-failure, b any");
        assert_eq!(conditions(&format!("version: '3.8'\n{services}")), "a on-failure, b any");
        assert_eq!(conditions("version: '3.8'\nservices: {a: {image: i}}"), "a -");
        let overlay = "networks: {default: {driver: overlay}}";
        assert_eq!(conditions(&format!("version: '3.8'\n{services}\n{overlay}")), "a -, b any");
        let extended = "services: {a: {image: i}, b: {image: i, deploy: {x-rebalance: true}}}";
        assert_eq!(conditions(extended), "a on-failure, b -");
        let deployed = "services: {a: {image: i}, b: {image: i, deploy: {replicas: 2}}}";
        assert_eq!(conditions(deployed), "a -, b -");
        let nothing_said = "services: {a: {image: i, deploy: {resources: {}}}}";
        assert_eq!(conditions(nothing_said), "a on-failure");
    }

    #[test]
    fn server_in_a_file_for_docker_compose_is_restarted() {
        for (keys, condition) in [
            ("ports: ['80:80'], command: serve", "-"),
            ("expose: [80]", "-"),
            ("healthcheck: {test: ready}", "-"),
            ("healthcheck: {test: ready}, command: set-up", "on-failure"),
            ("healthcheck: {disable: true}", "on-failure"),
            ("ports: ['80:80'], restart: 'no'", "none"),
            ("deploy: {replicas: 1}", "-"),
            ("deploy: {replicas: 1}, command: set-up", "on-failure"),
        ] {
            let file = format!("services: {{a: {{image: i, container_name: a, {keys}}}}}");
            assert_eq!(conditions(&file), format!("a {condition}"), "{keys}");
        }
    }
}
