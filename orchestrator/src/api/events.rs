//! `/events`: what happened to services, nodes, networks, secrets and configs, in Docker's format.

use axum::body::Bytes;
use model::api::{Actor, Event};
use model::object::{Node, Service};
use model::spec::{Labels, ModeKind};
use orchestrator_core::State;
use orchestrator_core::command::{ChangeKind, ObjectChange, ObjectRef};
use tokio::sync::broadcast::error::RecvError;

use super::event_buffer::StackEvent;
use super::filter::Filters;
use super::request::Params;
use super::response::{ApiResult, streamed};
use super::{Api, caller};
use crate::host::clock;

/// The filters that name an object of their kind.
const KINDS: &[&str] = &[
    "config",
    "container",
    "daemon",
    "image",
    "network",
    "node",
    "plugin",
    "secret",
    "service",
    "volume",
];

/// Lines queued for a slow client.
const QUEUE: usize = 64;

pub(super) async fn list(api: Api, params: Params) -> ApiResult {
    let filters = params.filters(&[KINDS, &["event", "label", "scope", "type"]].concat())?;
    let since = params.time("since")?;
    let until = params.time("until")?;
    // Without a leader, this manager's buffer is the best there is.
    let buffer = api.event_buffer().await.unwrap_or(&api.0.event_buffer);
    let (mut events, mut place) = buffer.with_events();
    // Without `since` no past events are requested.
    if since.is_none() && until.is_none_or(|until| until > clock()) {
        events.clear();
    }
    let (lines, response) = streamed("application/json", QUEUE);
    let caller = caller::current();
    tokio::spawn(async move {
        let is_wanted = |StackEvent { event, stack }: &StackEvent| {
            let at = u64::try_from(event.time_nano / 1_000_000).unwrap_or(0);
            since.is_none_or(|since| at >= since.0)
                && until.is_none_or(|until| at <= until.0)
                && wanted(event, &filters)
                && (event.r#type == "node" || caller.sees_stack(stack.as_deref()))
        };
        let ends = async {
            match until {
                Some(until) => tokio::time::sleep(until.since(clock()).into()).await,
                None => std::future::pending().await,
            }
        };
        tokio::pin!(ends);
        loop {
            for event in events {
                if is_wanted(&event) && lines.send(Ok(line(&event.event))).await.is_err() {
                    return;
                }
            }
            events = tokio::select! {
                step = place.steps.recv() => match step {
                    Ok(step) => step.events.clone(),
                    // Events are best effort: a slow client loses those it missed.
                    Err(RecvError::Lagged(_)) => Vec::new(),
                    Err(RecvError::Closed) => return,
                },
                () = &mut ends => return,
                () = lines.closed() => return,
            };
        }
    });
    Ok(response)
}

fn line(event: &Event) -> Bytes {
    let mut text = serde_json::to_vec(event).unwrap_or_default();
    text.push(b'\n');
    text.into()
}

fn wanted(event: &Event, filters: &Filters) -> bool {
    let name = event.actor.attributes.get("name").map_or("", String::as_str);
    let is_it = |value: &str| value == event.actor.id || value == name;
    filters.is("type", &event.r#type)
        && filters.is("scope", &event.scope)
        && filters.is("event", &event.action)
        && filters.labels("label", &event.actor.attributes)
        && KINDS.iter().all(|kind| filters.any(kind, |value| *kind == event.r#type && is_it(value)))
}

/// The event for a change, if the change is visible to clients.
pub(super) fn of(before: &State, after: &State, change: &ObjectChange) -> Option<Event> {
    let mut attributes = Labels::new();
    let mut action = match change.kind {
        ChangeKind::Created => "create",
        ChangeKind::Updated => "update",
        ChangeKind::Removed => "remove",
    };
    let (id, name) = match change.object {
        ObjectRef::Service(id) => {
            let (old, new) = (before.service(id), after.service(id));
            let was_removed = old.is_some_and(|s| s.removed.is_some());
            let is_removed = new.is_none_or(|s| s.removed.is_some());
            match change.kind {
                // A removal is reported when it is accepted, not when the last task has gone.
                _ if was_removed => return None,
                ChangeKind::Updated if is_removed => action = "remove",
                ChangeKind::Updated => service_changes(old?, new?, &mut attributes)?,
                ChangeKind::Created | ChangeKind::Removed => {}
            }
            (id.to_string(), new.or(old).map(|s| s.spec.name.clone()))
        }
        ObjectRef::Node(id) => {
            let (old, new) = (before.node(id), after.node(id));
            if change.kind == ChangeKind::Updated {
                node_changes(old?, new?, &mut attributes)?;
            }
            (id.to_string(), new.or(old).map(|n| n.description.hostname.clone()))
        }
        ObjectRef::Network(id) => {
            let (old, new) = (before.network(id), after.network(id));
            let was_removed = old.is_some_and(|n| n.removed.is_some());
            let is_removed = new.is_none_or(|n| n.removed.is_some());
            match change.kind {
                _ if was_removed => return None,
                ChangeKind::Updated if is_removed => action = "remove",
                // Changes of gateway addresses are internal.
                ChangeKind::Updated => return None,
                ChangeKind::Created | ChangeKind::Removed => {}
            }
            (id.to_string(), new.or(old).map(|n| n.spec.name.clone()))
        }
        ObjectRef::Cluster | ObjectRef::Task(_) => return None,
        plain => (plain.id()?.to_string(), None),
    };
    let name = name.unwrap_or_else(|| change.name.clone());
    attributes.insert("name".to_owned(), name);
    let at = i64::try_from(after.clock().0).unwrap_or(i64::MAX / 1_000_000);
    Some(Event {
        r#type: change.object.kind().name().to_owned(),
        action: action.to_owned(),
        actor: Actor { id, attributes },
        scope: "swarm".to_owned(),
        time: at / 1_000,
        time_nano: at.saturating_mul(1_000_000),
    })
}

/// Writes `what.old` and `what.new` when they differ.
fn differs(attributes: &mut Labels, what: &str, old: &str, new: &str) -> bool {
    for (age, value) in [("old", old), ("new", new)] {
        if old != new && !value.is_empty() {
            attributes.insert(format!("{what}.{age}"), value.to_owned());
        }
    }
    old != new
}

/// None when clients see no difference.
fn service_changes(old: &Service, new: &Service, attributes: &mut Labels) -> Option<()> {
    let state = |s: &Service| s.rollout.as_ref().map_or("", |r| r.docker_state());
    let replicas = |s: &Service| match s.spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas.to_string(),
        ModeKind::Global | ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob => String::new(),
    };
    let image = |s: &Service| {
        let container = s.spec.task_template.container_spec.as_ref();
        container.map(|c| c.image.clone()).unwrap_or_default()
    };
    let mut seen = old.meta.version != new.meta.version;
    seen |= differs(attributes, "updatestate", state(old), state(new));
    seen |= differs(attributes, "replicas", &replicas(old), &replicas(new));
    seen |= differs(attributes, "image", &image(old), &image(new));
    seen.then_some(())
}

/// None when clients see no difference.
fn node_changes(old: &Node, new: &Node, attributes: &mut Labels) -> Option<()> {
    let mut seen = old.meta.version != new.meta.version;
    seen |= differs(attributes, "state", old.status.state.name(), new.status.state.name());
    let (was, is) = (old.spec.availability.name(), new.spec.availability.name());
    seen |= differs(attributes, "availability", was, is);
    seen |= differs(attributes, "role", old.spec.role.name(), new.spec.role.name());
    seen.then_some(())
}
