//! Which ports the tasks of a service have to open, and what their nodes have found.

use std::collections::BTreeSet;

use model::object::{ANY_PORT, PortStatus, RolloutKind, RolloutState, Service, Task, Trial};
use model::routing::{Route, Upstream};
use model::spec::{Protocol, ServiceSpec};
use model::wire::orders::{OnListenTimeout, PortCheck};
use model::{Millis, ServiceId, TaskState};

use crate::State;
use crate::one_shot::stays_complete;
use crate::released::{level2, level3};

/// What is known about the routed ports of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PortEvidence<'a> {
    /// There is no check, or its agent is too old or unable to make it.
    Unchecked,
    /// It may still be starting. The status is that of the attempts so far.
    Pending(Option<&'a PortStatus>),
    Open,
    /// Its time is up.
    Closed(&'a PortStatus),
}

/// The check that a service has to pass. Files often publish ports that nothing listens on, so those
/// count only if the previous version listened on them.
pub(crate) fn of(state: &State, service: &Service) -> Option<PortCheck> {
    ordered(state, service).filter(|check| {
        !check.is_passive
            || service.rollout.as_ref().is_some_and(|it| check.ports.is_subset(&it.open_ports))
    })
}

/// The check that the nodes make. An app behind its own proxy names no port, so any counts there.
/// That only [paces](pacing) its updates, which one task that stops first does not need.
pub(crate) fn for_nodes(state: &State, service: &Service) -> Option<PortCheck> {
    ordered(state, service).or_else(|| {
        let spec = &service.spec;
        let check = PortCheck { ports: [ANY_PORT].into(), ..of_published_ports(service) };
        let has_others =
            crate::specs::replicas(spec) != Some(1) || spec.effective_update().starts_first();
        let is_server = spec.stack().is_some() && service.job.is_none() && !stays_complete(service);
        (is_server && has_others && check.timeout > Millis(0))
            .then_some(check)
            .filter(|_| !level3::judges_by_convergence(state))
    })
}

/// The check that a new task has to pass before the rollout stops a further one, if no node holds
/// it back for that. Its predecessors have passed it.
pub(crate) fn pacing(state: &State, service: &Service) -> Option<PortCheck> {
    let rollout = service.rollout.as_ref().filter(|it| it.state != RolloutState::Completed)?;
    for_nodes(state, service).filter(|check| {
        check.is_passive
            && check.ports.is_subset(&rollout.open_ports)
            && !level3::judges_by_convergence(state)
    })
}

/// The check of the ports that the spec names. Only that counts, so no other service can change it.
pub(crate) fn ordered(state: &State, service: &Service) -> Option<PortCheck> {
    if level2::ignores_safeguards(state) || service.job.is_some() || service.settings.is_scheduled {
        return None;
    }
    let routed = state.is_routed(&service.spec).then(|| of_routes(state, service));
    let check =
        routed.filter(|it| !it.ports.is_empty()).unwrap_or_else(|| of_published_ports(service));
    (!check.ports.is_empty() && check.timeout > Millis(0)).then_some(check)
}

/// It holds no task back: brokers and databases may need their name in DNS before they listen.
fn of_published_ports(service: &Service) -> PortCheck {
    let tcp =
        service.endpoint.ports.iter().filter(|port| port.protocol.effective() == Protocol::Tcp);
    PortCheck {
        ports: tcp.map(|port| port.target_port).collect(),
        timeout: Upstream::of(&service.spec.labels).listen_timeout,
        gated: None,
        on_timeout: OnListenTimeout::Run,
        is_passive: true,
    }
}

/// The container ports that the spec's own routes lead to.
pub(crate) fn routed_ports(state: &State, id: ServiceId, spec: &ServiceSpec) -> BTreeSet<u16> {
    let table = state.table_of([(id, spec)]);
    let own = table.routes().iter().filter(|route| route.owner == id);
    let ports = own.filter_map(Route::used_target).map(|(_, port)| port);
    ports.chain(Upstream::of(&spec.labels).port).collect()
}

fn of_routes(state: &State, service: &Service) -> PortCheck {
    let ports = routed_ports(state, service.id, &service.spec);
    let timeout = Upstream::of(&service.spec.labels).listen_timeout;
    let gate = match service.rollout.as_ref().map(|rollout| (rollout.kind, rollout.state)) {
        _ if Trial::of(service).is_some() => Some(OnListenTimeout::Fail),
        None | Some((_, RolloutState::Completed)) => None,
        Some((RolloutKind::Rollback, _)) => Some(OnListenTimeout::Run),
        Some((RolloutKind::Update, RolloutState::Paused)) => Some(OnListenTimeout::Wait),
        Some((RolloutKind::Update, RolloutState::Running)) => Some(OnListenTimeout::Fail),
    };
    let gated = gate.map(|_| service.template);
    let on_timeout = gate.unwrap_or(OnListenTimeout::Run);
    PortCheck { ports, timeout, gated, on_timeout, is_passive: false }
}

/// Whether a task has ended for good with exit code 0, which is no success if it has ports to serve.
pub(crate) fn has_quit(service: &Service, task: &Task) -> bool {
    task.status.state == TaskState::Complete
        && stays_complete(service)
        && service.is_current(task.template)
}

/// A status from before the routes changed counts for nothing.
pub(crate) fn evidence<'a>(check: Option<&PortCheck>, task: &'a Task) -> PortEvidence<'a> {
    let (Some(check), Some(container)) = (check, &task.status.container) else {
        return PortEvidence::Unchecked;
    };
    let status = container.port_status.as_deref();
    match status.filter(|it| it.ports == check.ports && it.timeout == check.timeout) {
        _ if task.status.state.is_terminal() => PortEvidence::Unchecked,
        None if container.checks_ports => PortEvidence::Pending(None),
        None | Some(PortStatus { fault: Some(_), .. }) => PortEvidence::Unchecked,
        Some(status) if status.closed.is_empty() => PortEvidence::Open,
        Some(status) if status.timed_out => PortEvidence::Closed(status),
        Some(status) => PortEvidence::Pending(Some(status)),
    }
}

impl<'a> PortEvidence<'a> {
    /// Whether it keeps the task from counting as done.
    pub(crate) fn is_lacking(self) -> bool {
        matches!(self, PortEvidence::Pending(_) | PortEvidence::Closed(_))
    }

    pub(crate) fn closed(self) -> Option<&'a PortStatus> {
        if let PortEvidence::Closed(status) = self { Some(status) } else { None }
    }

    pub(crate) fn problem(self) -> Option<String> {
        match self {
            PortEvidence::Unchecked | PortEvidence::Open => None,
            PortEvidence::Pending(None) => Some("its ports are being checked".to_owned()),
            PortEvidence::Pending(Some(status)) | PortEvidence::Closed(status) => status.problem(),
        }
    }
}
