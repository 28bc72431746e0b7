//! Remembers on its claims where a removed service had its data, so that
//! [`data_loss`](super::data_loss) judges its successor as it would an update.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::TaskState;
use model::api::StackRequest;
use model::object::{
    FormerService, Meta, Service, Template, TemplateVersion, Volume, VolumeContent,
};
use model::spec::{LOCAL_VOLUMES_LABEL, STACK_LABEL, ServiceSpec, TaskSpec};
use model::storage::VolumeName;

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

pub(crate) fn lists(request: &StackRequest, service: &str) -> bool {
    request.services.iter().any(|it| it.name == service)
}

/// Whether both are from the same files, or share a service. If not, they are two parts of a stack.
pub(crate) fn is_version_of(new: &StackRequest, old: &StackRequest) -> bool {
    let files = |request: &StackRequest| {
        let source = request.source.as_ref()?;
        let names = Vec::from_iter(source.files.iter().map(|it| it.name.clone()));
        Some((source.directory.clone(), names, source.profiles.clone()))
    };
    // Without files, only the replacement of a sole service looks like a new version.
    files(old) == files(new) && (old.source.is_some() || old.services.len() == 1)
        || old.services.iter().any(|it| lists(new, &it.name))
}

/// Whether its file has been deployed without it. Pruning it later makes no revision.
pub(crate) fn was_dropped(state: &State, service: &Service) -> bool {
    let Some(history) = service.spec.stack().and_then(|it| state.stack(it)) else { return false };
    let all = &history.revisions;
    let last = all.iter().rposition(|it| lists(&it.request, &service.spec.name));
    last.is_some_and(|at| {
        all[at + 1..].iter().any(|it| is_version_of(&it.request, &all[at].request))
    })
}

/// The service of each claim on the copy, and what is kept of it.
pub(super) fn notes(copy: &Volume) -> impl Iterator<Item = (&str, Option<&Arc<FormerService>>)> {
    let global = copy.global_claim.iter().map(|it| (it.service.as_str(), it.former.as_ref()));
    copy.claims.iter().map(|it| (it.service.as_str(), it.former.as_ref())).chain(global)
}

/// The removed services of a stack.
pub(crate) fn of_stack(state: &State, stack: &str) -> Vec<Arc<FormerService>> {
    let all = state.volumes().flat_map(|it| notes(it)).filter_map(|it| it.1);
    let own = all.filter(|it| {
        it.spec.stack() == Some(stack) && state.service_named(&it.spec.name).is_none()
    });
    BTreeMap::from_iter(own.map(|it| (&it.spec.name, it))).into_values().cloned().collect()
}

/// In the form of a service that is being removed.
pub(crate) fn revived(state: &State, former: &FormerService) -> Service {
    let claims = state.claims_of(&former.spec.name, 1);
    let mut template = Template::of(&former.spec, None);
    let declared =
        template.task.mounts().filter(|it| model::anonymous::parse(&it.source).is_none());
    template.declared_mounts = Some(declared.cloned().collect());
    Service {
        id: claims.iter().find_map(|it| it.1.owner).unwrap_or_default(),
        meta: Meta::default(),
        spec: Arc::new(former.spec.clone()),
        previous_spec: None,
        outcomes: Default::default(),
        template: TemplateVersion::default(),
        templates: [(TemplateVersion::default(), Arc::new(template))].into(),
        endpoint: Default::default(),
        rollout: None,
        job: None,
        one_off: None,
        takeover: None,
        registry_auth: None,
        removed: Some(state.clock()),
        automation: Default::default(),
        settings: Default::default(),
    }
}

/// At the first deploy of `stack`: the name of a removed stack that has left data of the same service,
/// and a note on how to go on with it. Only a caller who may see that stack gets the note.
/// A new name may be meant as a fresh start, so nothing is refused.
#[must_use]
pub fn namesake(before: &State, after: &State, stack: &str) -> Option<(String, String)> {
    after.stack_data(stack).filter(|_| before.stack_data(stack).is_none())?;
    let left = before.volumes().filter(|it| it.content == VolumeContent::Data && !it.superseded);
    let left = left.filter(|it| after.services_mounting(&it.name).is_empty()).filter_map(|copy| {
        let former = &notes(copy).find_map(|it| it.1)?.spec;
        let old = former.stack()?;
        let heir = after.service_named(&[stack, former.name.strip_prefix(old)?].concat())?;
        let target = &former.task_template.mounts().find(|it| it.source == copy.name.0)?.target;
        let new = heir.task().mounts().find(|it| it.target == *target)?;
        let is_new =
            before.volumes_named(&VolumeName(new.source.clone())).all(|it| !it.holds_data());
        (is_new && super::data_loss::is_same_program(heir.task(), &former.task_template))
            .then_some((copy, old, &heir.spec.name))
    });
    let (copy, old, service) = left.max_by_key(|it| it.0.last_written)?;
    let note = format!(
        "{service} does not get the data that the removed stack {old} has left in {} on {}. If this is that stack under a new name, deploy it as {old} instead",
        copy.name, copy.hostname
    );
    let name = &copy.name.0;
    let way = if copy.name.is_directory() {
        "mount its directories by their absolute paths".to_owned()
    } else {
        format!("declare its volumes as in `name: {name}` and `external: true`")
    };
    Some((old.to_owned(), format!("{note}, or {way}")))
}
