//! Completes an audit record: names the action, the object and its stack.

use model::access::{AuditRecord, ClaimMapping, GrantsUpdate};
use model::api_routes::ApiRoute;
use model::diff::{Lists, differences};
use model::spec::Labels;
use serde_json::{Value, json};

use super::ownership;
use crate::State;
use crate::command::{AccessChange, Command, ObjectRef, VolumeChange};

/// `state` is that before the change. `command` is its first command, if it reached the log.
#[must_use]
pub fn describe(state: &State, mut record: AuditRecord, command: Option<&Command>) -> AuditRecord {
    let request = record.request.clone();
    let Some((method, target)) = request.split_once(' ') else { return record.bounded() };
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (action, name) = action_and_object(method, path);
    let noun = action.split(' ').next().unwrap_or_default();
    let is_plan =
        command.is_none() && query.split('&').any(|it| it == "dryRun=1") && noun == "stack";
    record.action = action.clone() + if is_plan { " --plan" } else { "" };
    let in_query = query.split('&').find_map(|it| it.strip_prefix("name="));
    let name = in_query.filter(|_| name.is_empty()).unwrap_or(name);
    let found = find(state, noun, name);
    let stored = found.and_then(|it| ownership::name_of(state, it));
    stored.map_or(name, String::as_str).clone_into(&mut record.object);
    let stack = match noun {
        "stack" => Some(name),
        "volume" => ownership::of_volume(state, name),
        _ => found.and_then(|it| ownership::of_object(state, it)),
    };
    stack.unwrap_or_default().clone_into(&mut record.stack);
    if let Some(command) = command.filter(|_| noun == "cluster") {
        describe_settings(state, &mut record, command);
    } else if let Some(command) = command.filter(|_| noun != "stack") {
        describe_command(state, &mut record, command);
    }
    record.bounded()
}

/// What a request does, in the words of the command line: `node update`.
#[must_use]
pub fn action(method: &str, path: &str) -> String {
    action_and_object(method, path).0
}

fn action_and_object<'a>(method: &str, path: &'a str) -> (String, &'a str) {
    ApiRoute::find(method, path)
        .and_then(|route| route.audit_action(path))
        .unwrap_or_else(|| from_path(method, path))
}

/// Names a request that has no action in the table. The engine's paths read `/KINDS/NAME/VERB`, and so
/// does that of a node's image whose name has a slash.
fn from_path<'a>(method: &str, path: &'a str) -> (String, &'a str) {
    let words = Vec::from_iter(path.split('/').filter(|it| !it.is_empty()));
    let (first, rest) = words.split_first().unwrap_or((&"cluster", &[]));
    let noun = match *first {
        "containers" | "images" | "networks" | "nodes" | "plugins" | "volumes" => {
            first.trim_end_matches('s')
        }
        other => other,
    };
    let (name, verbs) = match rest {
        [] | ["create" | "prune" | "load" | "json"] => ("", rest),
        [name, verbs @ ..] => (*name, verbs),
    };
    let verb = match (method, verbs) {
        ("GET" | "HEAD", [] | ["json"]) if name.is_empty() => "list",
        ("GET" | "HEAD", [] | ["json"]) => "inspect",
        ("DELETE", []) => "remove",
        (_, []) => "set",
        (_, ["archive"]) => "cp",
        _ => &verbs.join(" "),
    };
    (format!("{noun} {verb}"), name)
}

fn find(state: &State, noun: &str, text: &str) -> Option<ObjectRef> {
    Some(match noun {
        _ if text.is_empty() => return None,
        "service" => ObjectRef::Service(state.find_service(text).one()?.id),
        "node" => ObjectRef::Node(state.find_node(text).one()?.id),
        "network" => ObjectRef::Network(state.find_network(text).one()?.id),
        "secret" => ObjectRef::Secret(state.find_secret(text).one()?.id),
        "config" => ObjectRef::Config(state.find_config(text).one()?.id),
        "task" | "container" if let Some((service, _)) = text.split_once('.') => {
            ObjectRef::Service(state.service_named(service)?.id)
        }
        "task" => ObjectRef::Task(state.find_task(text).one()?.id),
        "container" if text.len() >= crate::SHORT_ID => {
            ObjectRef::Task(state.tasks_with_container(text).next()?.id)
        }
        _ => return None,
    })
}

/// Names the settings that change. Free text is not shown, because it may be a key.
fn describe_settings(state: &State, record: &mut AuditRecord, command: &Command) {
    let Command::UpdateCluster { spec, rotate_worker_token, rotate_manager_token, .. } = command
    else {
        return;
    };
    let (old, new) = (json!(state.cluster().map(|it| &it.spec)), json!(spec));
    let changes = differences(&old, &new, "", Lists::Whole).into_iter().map(|it| match it.after {
        Some(value @ (Value::Bool(_) | Value::Number(_))) => format!("{}={value}", it.path),
        Some(Value::String(scope)) if it.path == "NetworkEncryption.Scope" => {
            format!("{}={scope}", it.path)
        }
        Some(_) => it.path,
        None => format!("{} unset", it.path),
    });
    let tokens = [("worker", rotate_worker_token), ("manager", rotate_manager_token)];
    let rotated = tokens.iter().filter(|it| it.1.is_some());
    let all = changes.chain(rotated.map(|(role, _)| format!("new {role} join token")));
    record.detail = Vec::from_iter(all).join(", ");
}

/// Adds the names that are in the body of a request.
fn describe_command(state: &State, record: &mut AuditRecord, command: &Command) {
    let mut created = |name: &str, labels: &Labels| {
        name.clone_into(&mut record.object);
        ownership::of_labelled(state, name, labels)
            .unwrap_or_default()
            .clone_into(&mut record.stack);
    };
    match command {
        Command::CreateService { spec, .. } => created(&spec.name, &spec.labels),
        Command::CreateNetwork { spec } => created(&spec.name, &spec.labels),
        Command::CreateSecret { spec } => created(&spec.name, &spec.labels),
        Command::CreateConfig { spec } => created(&spec.name, &spec.labels),
        Command::Access(change) => describe_access(record, change),
        Command::Volumes(change) if let VolumeChange::Begin(spec) = &**change => {
            record.detail = Vec::from_iter(spec.volumes.iter().map(ToString::to_string)).join(", ");
        }
        _ => {}
    }
}

fn describe_access(record: &mut AuditRecord, change: &AccessChange) {
    let (object, detail) = match change {
        AccessChange::CreateToken { token, .. } => {
            if token.provider.is_some() {
                record.user.clone_from(&token.user);
            }
            (&token.name, token.roles.to_string())
        }
        AccessChange::RevokeToken { name } | AccessChange::RemoveProvider { name } => {
            (name, String::new())
        }
        AccessChange::SetProvider(spec) => (&spec.name, spec.issuer.clone()),
        AccessChange::AddMapping { provider, mapping }
        | AccessChange::RemoveMapping { provider, mapping } => {
            let ClaimMapping { claims, binding } = mapping;
            let claims: String =
                claims.iter().map(|(name, value)| format!("{name}={value} ")).collect();
            (provider, format!("{claims}as {binding}"))
        }
        AccessChange::UpdateGrants(GrantsUpdate { stack, add, remove }) => {
            record.stack.clone_from(stack);
            let granted = add.iter().map(|it| format!("granted {it}"));
            let changes = granted.chain(remove.iter().map(|it| format!("revoked {it}")));
            (stack, Vec::from_iter(changes).join(", "))
        }
    };
    (record.object, record.detail) = (object.clone(), detail);
}
