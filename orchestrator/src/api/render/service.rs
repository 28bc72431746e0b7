//! Renders a service in Docker's format.

use model::api::{
    AutomaticAction, Endpoint, Index, JobStatus, ReplicaRange, ScheduleSummary, Service,
    ServiceAutomation, TrialStatus, VirtualIp,
};
use model::object;
use orchestrator_core::diagnosis::describe::{complete, update_status};
use orchestrator_core::state::State;

/// A service. Clients fail on a replicated service without a replica count: it is always filled in.
pub(in crate::api) fn service(state: &State, service: &object::Service) -> Service {
    let spec = complete(&service.shown_spec());
    let mut ports = service.endpoint.ports.clone();
    ports.iter_mut().for_each(super::defaults::fill_port);
    let virtual_ips = service.endpoint.vips.iter().map(|(network, address)| VirtualIp {
        network_id: network.to_string(),
        addr: format!("{address}/{}", state.network(*network).map_or(32, |it| it.subnet.prefix)),
    });
    Service {
        id: service.id.to_string(),
        version: service.meta.version.into(),
        created_at: service.meta.created_at.into(),
        updated_at: service.meta.updated_at.into(),
        endpoint: Endpoint {
            spec: spec.endpoint_spec.clone().unwrap_or_default(),
            ports,
            virtual_ips: virtual_ips.collect(),
        },
        spec,
        previous_spec: service.shown_rollback_spec().map(|spec| complete(&spec)),
        update_status: service.rollout.as_ref().map(update_status),
        service_status: None,
        job_status: job_status(service),
        automation: automation(service),
    }
}

/// A service with the counts of its tasks.
pub(in crate::api) fn counted_service(state: &State, stored: &object::Service) -> Service {
    Service { service_status: Some(super::service_status(state, stored)), ..service(state, stored) }
}

/// A service on Docker's routes. On the others `PreviousSpec` is the target of a rollback.
pub(in crate::api) fn docker_service(state: &State, stored: &object::Service) -> Service {
    Service {
        previous_spec: stored.shown_previous_spec().map(|spec| complete(&spec)),
        ..service(state, stored)
    }
}

fn automation(service: &object::Service) -> Option<ServiceAutomation> {
    let (settings, status) = (&service.settings, object::AutomationStatus::in_force(service));
    let shown = ServiceAutomation {
        schedule: settings.schedule.as_ref().map(|it| ScheduleSummary {
            cron: it.timetable.cron().to_owned(),
            time_zone: it.timetable.zone().to_owned(),
            paused: it.paused,
            problem: service.run_problem().map(|problem| problem.kind.name().to_owned()),
            last_success: service.last_success().map(Into::into),
        }),
        autoscale: settings.autoscale.as_ref().map(|it| ReplicaRange { min: it.min, max: it.max }),
        has_canary: settings.canary.is_some(),
        trial: status.trial.map(|it| TrialStatus {
            percent: it.percent,
            paused: it.paused,
            passed: it.passed,
        }),
        last_action: status.at.map(|at| AutomaticAction { at: at.into(), message: status.message }),
    };
    (shown != ServiceAutomation::default()).then_some(shown)
}

/// A job's status, which clients require.
fn job_status(service: &object::Service) -> Option<JobStatus> {
    let job = service.job.unwrap_or_default();
    let last = if job.last_execution.0 == 0 { service.meta.created_at } else { job.last_execution };
    let status =
        JobStatus { job_iteration: Index { index: job.iteration }, last_execution: last.into() };
    super::is_job(&service.spec).then_some(status)
}
