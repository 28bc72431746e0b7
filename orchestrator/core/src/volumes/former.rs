//! Remembers on its claims where a stack's removed service had its data, so that
//! [`data_loss`](super::data_loss) judges its successor as it would an update.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::TaskState;
use model::object::{Meta, Service, Template, TemplateVersion, Volume, VolumeClaim, VolumeContent};
use model::spec::{LOCAL_VOLUMES_LABEL, STACK_LABEL, ServiceSpec, TaskSpec};

use crate::State;

/// Every service with backups has it.
pub(super) const REPOSITORY_LABEL: &str = "swarmctl.backup.repository";

/// Nodes look only once a minute, so an empty copy of a working service may have data by now.
pub(super) fn has_never_worked(state: &State, service: &Service, copy: &Volume) -> bool {
    let has_task = |wanted| state.tasks_of(service.id).any(|it| it.status.state == wanted);
    copy.content == VolumeContent::Empty
        && has_task(TaskState::Failed)
        && !has_task(TaskState::Running)
}

pub(super) fn outline(service: &Service) -> ServiceSpec {
    let mut labels = service.spec.labels.clone();
    labels.retain(|key, _| {
        [STACK_LABEL, LOCAL_VOLUMES_LABEL, REPOSITORY_LABEL].contains(&key.as_str())
            || service
                .task()
                .mounts()
                .any(|it| it.source.contains(".Labels") && it.source.contains(key.as_str()))
    });
    let container_spec = service.task().container_spec.as_ref().map(model::exclusive::outline);
    ServiceSpec {
        name: service.spec.name.clone(),
        labels,
        mode: Clone::clone(&service.spec.mode),
        task_template: TaskSpec { container_spec, ..TaskSpec::default() },
        ..ServiceSpec::default()
    }
}

/// The removed service of this name.
pub(crate) fn named(state: &State, name: &str) -> Option<Service> {
    let mut claims =
        state.claiming_slots(name).into_iter().flat_map(|it| state.claims_of(name, it));
    claims.find_map(|(_, it)| revived(state, it))
}

/// Those of a stack.
pub(crate) fn of_stack(state: &State, stack: &str) -> Vec<Service> {
    let claims = state.volumes().flat_map(|it| &it.claims);
    let own =
        claims.filter(|it| it.former.as_ref().is_some_and(|it| it.spec.stack() == Some(stack)));
    let by_name = BTreeMap::from_iter(own.map(|it| (&it.service, it)));
    by_name.into_values().filter_map(|it| revived(state, it)).collect()
}

fn revived(state: &State, claim: &VolumeClaim) -> Option<Service> {
    let former = claim.former.as_ref().filter(|_| state.service_named(&claim.service).is_none())?;
    let mut template = Template::of(&former.spec, None);
    let declared =
        template.task.mounts().filter(|it| model::anonymous::parse(&it.source).is_none());
    template.declared_mounts = Some(declared.cloned().collect());
    Some(Service {
        id: claim.owner.unwrap_or_default(),
        meta: Meta { created_at: former.created_at, ..Meta::default() },
        spec: Arc::new(former.spec.clone()),
        previous_spec: None,
        outcomes: Default::default(),
        template: TemplateVersion::default(),
        templates: [(TemplateVersion::default(), Arc::new(template))].into(),
        endpoint: Default::default(),
        rollout: None,
        job: None,
        one_off: None,
        registry_auth: None,
        removed: Some(former.removed_at),
        automation: Default::default(),
        settings: Default::default(),
    })
}
