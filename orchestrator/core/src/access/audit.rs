//! Completes an audit record: names the action, the object and its stack.

use model::access::{AuditRecord, ClaimMapping, GrantsUpdate};
use model::spec::Labels;

use super::ownership;
use crate::State;
use crate::command::{AccessChange, Command, CommandError, ObjectRef, VolumeChange};
use crate::upgrade::Feature;

/// # Errors
/// Below the feature level that has an audit log.
pub fn check_level(state: &State) -> Result<(), CommandError> {
    state.require(Feature::AuditLog)
}

/// `state` is that before the change. `command` is its first command, if it reached the log.
#[must_use]
pub fn describe(state: &State, mut record: AuditRecord, command: Option<&Command>) -> AuditRecord {
    let request = record.request.clone();
    let Some((method, target)) = request.split_once(' ') else { return record.bounded() };
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let words = words(path);
    let (noun, name, _) = split(&words);
    let is_plan =
        command.is_none() && query.split('&').any(|it| it == "dryRun=1") && noun == "stack";
    record.action = action(method, path) + if is_plan { " --plan" } else { "" };
    let name = query
        .split('&')
        .find_map(|it| it.strip_prefix("name="))
        .filter(|_| name.is_empty())
        .unwrap_or(name);
    let found = find(state, noun, name);
    found
        .and_then(|it| ownership::name_of(state, it))
        .map_or(name, String::as_str)
        .clone_into(&mut record.object);
    let stack = match noun {
        "stack" => Some(name),
        "volume" => ownership::of_name(state, name),
        _ => found.and_then(|it| ownership::of_object(state, it)),
    };
    stack.unwrap_or_default().clone_into(&mut record.stack);
    if let Some(command) = command.filter(|_| !matches!(noun, "stack" | "cluster")) {
        describe_command(state, &mut record, command);
    }
    record.bounded()
}

/// What a request does, in the words of the command line: `node update`.
#[must_use]
pub fn action(method: &str, path: &str) -> String {
    let words = words(path);
    let (noun, name, verbs) = split(&words);
    format!("{noun} {}", verb(method, noun, name, verbs))
}

fn words(path: &str) -> Vec<&str> {
    path.split('/').filter(|it| !it.is_empty()).collect()
}

/// The kind of object in a path, its name or id, and the words after that.
fn split<'a>(words: &'a [&'a str]) -> (&'a str, &'a str, &'a [&'a str]) {
    match words {
        ["access", rest @ ..] | ["swarm", rest @ ..]
            if rest.first().is_some_and(|it| it.ends_with('s') || *it == "session") =>
        {
            split(rest)
        }
        ["swarm" | "_swarm" | "access", rest @ ..] => ("cluster", "", rest),
        ["cluster-volumes", rest @ ..] => ("volume", "", rest),
        ["explain" | "usage", kind, name] => (kind, name, &words[..1]),
        ["login", ..] => ("session", "", &["create"]),
        [
            "backup" | "rebalance" | "audit" | "explain" | "history" | "events" | "watch"
            | "status" | "ingress" | "metrics" | "prometheus",
            ..,
        ]
        | [] => ("cluster", "", words),
        [kind, rest @ ..] => {
            let noun =
                if *kind == "repositories" { "repository" } else { kind.trim_end_matches('s') };
            match rest {
                ["create" | "prune" | "load" | "json"] if noun != "stack" => (noun, "", rest),
                [name, verbs @ ..] => (noun, name, verbs),
                [] => (noun, "", rest),
            }
        }
    }
}

fn verb(method: &str, noun: &str, name: &str, verbs: &[&str]) -> String {
    let verb = match (method, verbs) {
        ("GET" | "HEAD", [] | ["json"])
            if name.is_empty() && !matches!(noun, "cluster" | "session") =>
        {
            "list"
        }
        ("GET" | "HEAD", [] | ["json"]) => "inspect",
        ("DELETE", []) => "remove",
        (_, []) if noun == "stack" => "deploy",
        (_, []) if noun == "token" => "create",
        (_, []) => "set",
        ("POST", ["backup"]) if noun == "cluster" => "restore",
        (_, ["disk"]) => "backup",
        (_, ["archive"]) => "cp",
        _ => return verbs.join(" "),
    };
    verb.to_owned()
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
            let changes = add
                .iter()
                .map(|it| format!("granted {it}"))
                .chain(remove.iter().map(|it| format!("revoked {it}")));
            (stack, Vec::from_iter(changes).join(", "))
        }
    };
    (record.object, record.detail) = (object.clone(), detail);
}
