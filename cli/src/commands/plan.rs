//! `deploy --plan` and `stack diff`: what a deploy would change, before it does.
//!
//! The managers report what would happen to each object and whether its tasks are replaced (a dry
//! run of the same deploy); this adds the values before and after, and the names of the tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use compose::schema::key_names::as_in_files;
use model::api::{
    Impact, Network, Node, Service, StackAction, StackChange, StackReply, StackRequest,
    StackRevisionBody, Task,
};
use model::diff::{KeyChange, Lists, differences};
use model::spec::{STACK_LABEL, ServiceSpec};
use serde::Serialize;
use serde_json::Value;

use super::impact::DataLossArgs;
use super::login::Logins;
use super::versions::{with_versions, without_file_ids};
use crate::client::{CallError, Client, encoded};

const OLDER_MANAGERS: &str =
    "the managers are older than this client and do not say which tasks would be replaced";

/// How a plan is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum PlanFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// JSON.
    Json,
}

/// What a deploy would do.
#[derive(Debug, Default, Serialize)]
pub struct DeployPlan {
    stack: String,
    changes: Vec<PlannedChange>,
    /// Running services that are not in the files.
    left: Vec<String>,
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    impacts: Vec<Impact>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    kept_paths: BTreeMap<String, String>,
}

/// The planned action for one object.
#[derive(Debug, Serialize)]
struct PlannedChange {
    action: StackAction,
    kind: String,
    name: String,
    /// For a secret or config with changed content: the name in the files.
    #[serde(skip_serializing_if = "String::is_empty")]
    version_of: String,
    /// For an update: the changed keys, named as in the request.
    keys: Vec<KeyChange>,
    /// Tasks that would end: replaced by others in an update, stopped in a removal.
    tasks: Vec<String>,
}

/// Computes what deploying `request` would change.
///
/// # Errors
/// When an API call fails, including when the stack would be rejected.
pub async fn plan(
    client: &Client,
    stack: &str,
    request: StackRequest,
    query: &str,
    logins: &Logins,
) -> anyhow::Result<DeployPlan> {
    let path = format!("/stacks/{}?dryRun=1&{query}", encoded(stack));
    let reply = send(client, &path, &request, logins).await?;
    planned(client, stack, &request, reply).await
}

/// Sends a stack for a deploy or a dry run, with the logins for its images.
///
/// # Errors
/// When the API call fails.
pub async fn send(
    client: &Client,
    path: &str,
    request: &StackRequest,
    logins: &Logins,
) -> Result<StackReply, CallError> {
    let headers = logins.headers();
    let headers: Vec<(&str, &str)> = headers.iter().map(|(name, it)| (*name, &**it)).collect();
    let reply = client.post_with(path, &headers, request).await?;
    super::kept_paths::check_support(request, &reply)?;
    super::copies::check_support(request, reply)
}

/// Computes what rolling back to a revision would change.
///
/// # Errors
/// When an API call fails.
pub async fn of_rollback(
    client: &Client,
    stack: &str,
    to: Option<u64>,
    data_loss: DataLossArgs,
) -> anyhow::Result<DeployPlan> {
    let name = encoded(stack);
    let to = match to {
        Some(to) => to,
        None => super::revisions::last_served(client, stack).await?,
    };
    let wanted: StackRevisionBody = client.get(&format!("/stacks/{name}/revisions/{to}")).await?;
    let path = format!("/stacks/{name}/rollback?dryRun=1&to={to}{}", data_loss.query());
    let reply: StackReply = client.post(&path, &Value::Null).await?;
    eprintln!("plan for the rollback of stack {stack} to revision {to}");
    // A rollback prunes, so it leaves only one-shots, which its warnings name.
    Ok(DeployPlan { left: Vec::new(), ..planned(client, stack, &wanted.request, reply).await? })
}

/// Builds the plan from a dry run's response and the current objects.
async fn planned(
    client: &Client,
    stack: &str,
    request: &StackRequest,
    reply: StackReply,
) -> anyhow::Result<DeployPlan> {
    let label = format!("{STACK_LABEL}={stack}");
    let services = client.list("/services", &[("label", &label)]).await?;
    let tasks = client.list("/tasks", &[("label", &label), ("desired-state", "running")]).await?;
    let networks: Vec<Network> = client.get("/networks").await?;
    let nodes: Vec<Node> = client.get("/nodes").await?;
    Ok(CurrentObjects { services, tasks, networks, nodes }.plan(stack, request, reply))
}

/// The objects currently in the cluster.
#[derive(Default)]
struct CurrentObjects {
    services: Vec<Service>,
    tasks: Vec<Task>,
    networks: Vec<Network>,
    nodes: Vec<Node>,
}

impl CurrentObjects {
    fn plan(&self, stack: &str, wanted: &StackRequest, reply: StackReply) -> DeployPlan {
        let mut left = Vec::from_iter(self.services.iter().map(|it| it.spec.name.clone()));
        left.retain(|name| reply.changes.iter().all(|change| change.name != *name));
        left.sort();
        let is_unknown = |change: &StackChange| {
            change.kind == "service"
                && change.action == StackAction::Update
                && change.replaced_tasks.is_none()
        };
        let kept_paths = reply.kept_paths.unwrap_or_default();
        let wanted = super::kept_paths::apply(with_versions(wanted, &reply.changes), &kept_paths);
        let mut warnings = reply.warnings;
        if reply.changes.iter().any(is_unknown) {
            warnings.push(OLDER_MANAGERS.to_owned());
        }
        DeployPlan {
            stack: stack.to_owned(),
            left,
            changes: reply.changes.into_iter().map(|c| self.change(c, &wanted)).collect(),
            warnings,
            impacts: reply.impacts,
            kept_paths,
        }
    }

    fn change(&self, change: StackChange, wanted: &StackRequest) -> PlannedChange {
        let mut out = PlannedChange {
            action: change.action,
            kind: change.kind,
            name: change.name,
            version_of: change.version_of,
            keys: Vec::new(),
            tasks: Vec::new(),
        };
        let old = self.services.iter().find(|s| s.spec.name == out.name);
        if out.kind != "service" {
            out.keys = change.fields.into_iter().map(unknown).collect();
            return out;
        }
        let Some(old) = old else { return out };
        if out.action == StackAction::Remove {
            out.tasks = self.tasks_of(old, |_| true);
            return out;
        }
        let new = wanted.services.iter().find(|s| s.name == out.name);
        if let (StackAction::Update, Some(new)) = (out.action, new) {
            let mut new = new.clone();
            for mount in new.task_template.container_spec.iter_mut().flat_map(|it| &mut it.mounts) {
                let decided = change.bind_options.get(&mount.target).cloned();
                mount.bind_options = decided.or(mount.bind_options.take());
            }
            out.keys = self.keys(&old.spec, &new, &change.fields);
            let replaced = change.replaced_tasks.unwrap_or_default();
            let replaced: BTreeSet<&str> = replaced.iter().map(String::as_str).collect();
            out.tasks = self.tasks_of(old, |task| replaced.contains(&*task.id));
        }
        out
    }

    /// The values of the fields that the managers report as changed.
    fn keys(&self, old: &ServiceSpec, new: &ServiceSpec, fields: &[String]) -> Vec<KeyChange> {
        let json = |spec: &ServiceSpec| serde_json::to_value(spec).unwrap_or_default();
        let (mut old, new) = (json(old), json(new));
        let names = self.networks.iter().map(|n| (n.id.as_str(), n.name.as_str())).collect();
        with_names(&mut old, &names);
        without_file_ids(&mut old);
        let mut out = Vec::new();
        for field in fields {
            let (before, after) = (at(&old, field), at(&new, field));
            let changes = differences(before, after, field, Lists::ByItem);
            // The managers count the restarts, so the request has no value for them.
            if changes.is_empty() || field == "TaskTemplate.ForceUpdate" {
                out.push(unknown(field.clone()));
            } else {
                out.extend(changes);
            }
        }
        out
    }

    fn tasks_of(&self, service: &Service, which: impl Fn(&Task) -> bool) -> Vec<String> {
        let mut tasks: Vec<&Task> =
            self.tasks.iter().filter(|t| t.service_id == service.id && which(t)).collect();
        tasks.sort_by_key(|task| (task.slot, &task.node_id));
        let describe = |task: &Task| {
            let node = self.nodes.iter().find(|n| n.id == task.node_id);
            let node = node.map_or("no node yet", |n| n.description.hostname.as_str());
            match task.slot {
                0 => format!("{} on {node}", service.spec.name),
                slot => format!("{}.{slot} on {node}", service.spec.name),
            }
        };
        tasks.into_iter().map(describe).collect()
    }
}

/// A changed field whose values are unavailable.
fn unknown(path: String) -> KeyChange {
    KeyChange { path, before: None, after: None }
}

/// The value at a dotted path, whose last key may hold dots, as a label's does.
fn at<'v>(value: &'v Value, path: &str) -> &'v Value {
    let nested = || path.split_once('.').and_then(|(key, rest)| Some(at(value.get(key)?, rest)));
    value.get(path).or_else(nested).unwrap_or(&Value::Null)
}

/// Replaces network ids with names.
fn with_names(value: &mut Value, names: &BTreeMap<&str, &str>) {
    match value {
        Value::String(text) => {
            if let Some(name) = names.get(text.as_str()) {
                *text = (*name).to_owned();
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| with_names(item, names)),
        Value::Object(map) => map.values_mut().for_each(|item| with_names(item, names)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

impl DeployPlan {
    /// True when a deploy would change nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.iter().all(|c| c.action == StackAction::Keep)
    }

    /// Prints the plan after its warnings; returns whether it changes anything.
    pub fn show(&self, format: PlanFormat) -> anyhow::Result<bool> {
        crate::warnings::print(&self.warnings);
        crate::warnings::print(&self.impacts);
        super::kept_paths::note(&self.kept_paths);
        match format {
            PlanFormat::Text => print!("{}", self.text()),
            PlanFormat::Json => println!("{}", serde_json::to_string_pretty(self)?),
        }
        Ok(!self.is_empty())
    }

    fn text(&self) -> String {
        let mut out = String::new();
        for change in self.changes.iter().filter(|c| c.action != StackAction::Keep) {
            let PlannedChange { action, kind, name, version_of, keys, tasks } = change;
            let is_new = *action == StackAction::Create && !version_of.is_empty();
            let _ = match action {
                StackAction::Create if is_new => {
                    writeln!(out, "+ {kind} {version_of}: new version, {name}")
                }
                StackAction::Create => writeln!(out, "+ {kind} {name}"),
                StackAction::Remove => writeln!(out, "- {kind} {name}"),
                StackAction::Update | StackAction::Keep => writeln!(out, "~ {kind} {name}"),
            };
            for key in &as_in_files(kind, keys) {
                let _ = match (&key.before, &key.after) {
                    (None, None) => writeln!(out, "    {}", key.path),
                    _ => writeln!(out, "    {key}"),
                };
            }
            if keys.is_empty() && *action == StackAction::Update {
                out += if kind == "service" { "    credentials\n" } else { "    content\n" };
            }
            if !tasks.is_empty() {
                let word = if *action == StackAction::Remove { "stops" } else { "replaces" };
                let _ = writeln!(out, "    {word} {}", tasks.join(", "));
            }
        }
        let all = |action| self.changes.iter().filter(move |c| c.action == action);
        let replaced: usize = all(StackAction::Update).map(|c| c.tasks.len()).sum();
        if !self.is_empty() {
            out.push('\n');
        }
        let tasks = output::counted(replaced, "task");
        let _ = writeln!(
            out,
            "{} to create, {} to update ({tasks} to replace), {} to remove, {} unchanged",
            all(StackAction::Create).count(),
            all(StackAction::Update).count(),
            all(StackAction::Remove).count(),
            all(StackAction::Keep).count(),
        );
        if !self.left.is_empty() {
            let left = self.left.join(", ");
            let _ = writeln!(out, "running, and not in the files (--prune removes them): {left}");
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    fn spec(json: &str) -> ServiceSpec {
        serde_json::from_str(json).expect("a spec")
    }

    fn service(id: &str, json: &str) -> Service {
        Service { id: id.to_owned(), spec: Arc::new(spec(json)), ..Service::default() }
    }

    fn task(service: &str, slot: u64) -> Task {
        let (service_id, node_id) = (service.to_owned(), "n1".to_owned());
        Task { id: format!("{service}-{slot}"), service_id, slot, node_id, ..Task::default() }
    }

    fn now() -> CurrentObjects {
        let mut node = Node { id: "n1".into(), ..Node::default() };
        node.description.hostname = "m1".into();
        CurrentObjects {
            services: vec![
                service(
                    "1",
                    r#"{"Name":"s_web","TaskTemplate":{"ContainerSpec":{"Image":"web:1","Env":["A=1"]},
                        "Networks":[{"Target":"net1","Aliases":["web"]}]},
                        "Mode":{"Replicated":{"Replicas":2}}}"#,
                ),
                service(
                    "2",
                    r#"{"Name":"s_old","TaskTemplate":{"ContainerSpec":{"Image":"old"}}}"#,
                ),
            ],
            tasks: vec![task("1", 2), task("1", 1), task("2", 1)],
            networks: vec![Network {
                id: "net1".into(),
                name: "s_default".into(),
                ..Network::default()
            }],
            nodes: vec![node],
        }
    }

    fn change(action: StackAction, kind: &str, name: &str, fields: &[&str]) -> StackChange {
        let fields = fields.iter().map(|f| (*f).to_owned()).collect();
        let (kind, name) = (kind.to_owned(), name.to_owned());
        StackChange { action, kind, name, fields, ..StackChange::default() }
    }

    #[test]
    fn a_plan_says_what_is_added_changed_key_by_key_and_removed_and_whose_tasks_end() {
        let wanted = StackRequest {
            services: vec![spec(
                r#"{"Name":"s_web","TaskTemplate":{"ContainerSpec":{"Image":"web:2","Env":["A=1","B=2"]},
                    "Networks":[{"Target":"s_default","Aliases":["web"]}]},
                    "Mode":{"Replicated":{"Replicas":3}}}"#,
            )],
            ..StackRequest::default()
        };
        let image = "TaskTemplate.ContainerSpec.Image";
        let env = "TaskTemplate.ContainerSpec.Env";
        let reply = StackReply {
            changes: vec![
                change(StackAction::Remove, "service", "s_old", &[]),
                change(StackAction::Keep, "network", "s_default", &[]),
                change(StackAction::Create, "network", "s_front", &[]),
                change(StackAction::Update, "config", "s_conf", &[]),
                StackChange {
                    replaced_tasks: Some(vec!["1-1".to_owned(), "1-2".to_owned()]),
                    ..change(
                        StackAction::Update,
                        "service",
                        "s_web",
                        &[image, env, "Mode.Replicated.Replicas"],
                    )
                },
            ],
            ..StackReply::default()
        };
        let plan = now().plan("s", &wanted, reply);
        assert!(!plan.is_empty());
        assert_eq!(
            plan.text(),
            "- service s_old\n    \
                stops s_old.1 on m1\n\
             + network s_front\n\
             ~ config s_conf\n    \
                content\n\
             ~ service s_web\n    \
                image: \"web:1\" -> \"web:2\"\n    \
                environment.B: (none) -> \"2\"\n    \
                deploy.replicas: 2 -> 3\n    \
                replaces s_web.1 on m1, s_web.2 on m1\n\n\
             1 to create, 2 to update (2 tasks to replace), 1 to remove, 1 unchanged\n"
        );
    }

    #[test]
    fn a_changed_config_is_a_new_version_and_the_services_that_use_it_name_it() {
        let mut now = now();
        now.services[0] = service(
            "1",
            r#"{"Name":"s_web","TaskTemplate":{"ContainerSpec":{"Configs":[
                {"ConfigID":"c1","ConfigName":"s_site","File":{"Name":"/site"}}]}}}"#,
        );
        let wanted = StackRequest {
            services: vec![spec(
                r#"{"Name":"s_web","TaskTemplate":{"ContainerSpec":{"Configs":[
                    {"ConfigName":"s_site","File":{"Name":"/site"}}]}}}"#,
            )],
            ..StackRequest::default()
        };
        let field = "TaskTemplate.ContainerSpec.Configs";
        let reply = StackReply {
            changes: vec![
                StackChange {
                    version_of: "s_site".into(),
                    ..change(StackAction::Create, "config", "s_site-2", &[])
                },
                StackChange {
                    replaced_tasks: Some(vec!["1-1".to_owned()]),
                    ..change(StackAction::Update, "service", "s_web", &[field])
                },
            ],
            ..StackReply::default()
        };
        let text = now.plan("s", &wanted, reply).text();
        assert!(
            text.starts_with(
                "+ config s_site: new version, s_site-2\n\
                 ~ service s_web\n    \
                    configs[0].ConfigName: \"s_site\" -> \"s_site-2\"\n    \
                    replaces s_web.1 on m1\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn more_replicas_replace_nothing_and_services_that_stay_behind_are_named() {
        let wanted = StackRequest {
            services: vec![spec(r#"{"Name":"s_web","Mode":{"Replicated":{"Replicas":5}}}"#)],
            ..StackRequest::default()
        };
        let field = "Mode.Replicated.Replicas";
        let reply = StackReply {
            changes: vec![StackChange {
                replaced_tasks: Some(Vec::new()),
                ..change(StackAction::Update, "service", "s_web", &[field])
            }],
            ..StackReply::default()
        };
        let plan = now().plan("s", &wanted, reply);
        assert!(plan.warnings.is_empty(), "{:?}", plan.warnings);
        let text = plan.text();
        assert!(text.contains("    deploy.replicas: 2 -> 5\n\n"), "{text}");
        assert!(text.contains("(0 tasks to replace)"), "{text}");
        assert!(text.ends_with("not in the files (--prune removes them): s_old\n"), "{text}");
    }

    #[test]
    fn a_stack_as_it_should_be_is_no_change() {
        let reply = StackReply {
            changes: vec![change(StackAction::Keep, "service", "s_web", &[])],
            ..StackReply::default()
        };
        let plan = now().plan("s", &StackRequest::default(), reply);
        assert!(plan.is_empty());
        assert!(plan.text().starts_with("0 to create, 0 to update"), "{}", plan.text());
    }
}
