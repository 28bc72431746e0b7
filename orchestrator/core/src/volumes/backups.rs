//! Which data the backups of a service include.

use model::api::Moment;
use model::automation::{BackupMode, BackupPolicy};
use model::exclusive::exclusive_mounts;
use model::object::{
    BackupRecord, BackupSubject, OperationKind, OperationSpec, Replica, Service, Slot, Template,
    Volume,
};
use model::storage::VolumeName;
use model::{NodeId, Timestamp};

use super::{location, mounts};
use crate::State;

/// The data of one replica that is saved in one snapshot.
pub struct BackupTarget<'a> {
    pub service: &'a Service,
    pub policy: &'a BackupPolicy,
    pub replica: Replica,
    /// `None` until a task has had the data.
    pub node: Option<NodeId>,
    pub volumes: Vec<VolumeName>,
}

/// Replicas that share a copy count once. A service that is scaled to 0 keeps its first.
#[must_use]
pub fn targets<'a>(state: &State, service: &'a Service) -> Vec<BackupTarget<'a>> {
    let policy = service.settings.backup.as_deref().filter(|_| service.removed.is_none());
    let (Some(policy), Some(template)) = (policy, service.templates.get(&service.template)) else {
        return Vec::new();
    };
    let mut saved = Template::clone(template);
    if let Some(container) = &mut saved.task.container_spec {
        container.mounts.clone_from(&policy.mounts);
    }
    let mut found: Vec<BackupTarget<'a>> = Vec::new();
    for number in 1..=mounts::replicas(service).unwrap_or(0).max(1) {
        let slot = Slot::Replica(number);
        let mut claims = location::own_claims(state, service, &saved, slot);
        claims.retain(|(_, claim)| claim.since.is_some());
        let node = claims.first().map(|(copy, _)| copy.node);
        let mut all = mounts::of(
            service,
            &saved,
            slot,
            node.and_then(|it| state.node(it)).map(AsRef::as_ref),
        );
        // The data of a bind-device volume is its directory. What has no claim is a file, or shared.
        all.retain(|it| {
            it.device.is_none()
                && (node.is_none() || claims.iter().any(|(copy, _)| copy.name == it.name))
        });
        let volumes = Vec::from_iter(all.into_iter().map(|it| it.name));
        if !found.iter().any(|it| it.node == node && it.volumes == volumes) {
            let replica = Replica { service: service.spec.name.clone(), slot: number };
            found.push(BackupTarget { service, policy, replica, node, volumes });
        }
    }
    found
}

/// Those of all services.
pub fn all_targets(state: &State) -> impl Iterator<Item = BackupTarget<'_>> {
    state.services().flat_map(|service| targets(state, service))
}

impl BackupTarget<'_> {
    /// The operation that backs it up; `None` if it has no data.
    #[must_use]
    pub fn backup(&self) -> Option<OperationSpec> {
        let (repository, stops) =
            (self.policy.repository.clone(), self.policy.mode == BackupMode::Stop);
        let kind = OperationKind::Backup { repository, replica: self.replica.clone(), stops };
        Some(OperationSpec { kind, node: self.node?, source: None, volumes: self.volumes.clone() })
    }

    /// Whether a database keeps its data in what is saved, so that an empty snapshot is no backup.
    pub(crate) fn is_database(&self) -> bool {
        exclusive_mounts(self.service.task())
            .any(|mount| self.policy.mounts.iter().any(|it| it.target == mount.target))
    }

    pub(crate) fn record<'s>(&self, state: &'s State) -> Option<&'s BackupRecord> {
        state
            .repository(&self.policy.repository)?
            .record(&BackupSubject::Replica(self.replica.clone()))
    }

    /// When its last good backup ended.
    #[must_use]
    pub fn last_success(&self, state: &State) -> Option<Timestamp> {
        self.record(state)?.last_success
    }
}

/// The replica whose backups include the copy.
pub(crate) fn target_of<'a>(state: &'a State, copy: &Volume) -> Option<BackupTarget<'a>> {
    let services = copy.writers().filter_map(|claim| state.service_named(&claim.service));
    services
        .flat_map(|it| targets(state, it))
        .find(|it| it.node == Some(copy.node) && it.volumes.contains(&copy.name))
}

/// How to get lost data back, if it is backed up.
pub(crate) fn restore_advice(state: &State, copy: &Volume) -> Option<String> {
    let target = target_of(state, copy)?;
    let which = match target.last_success(state) {
        Some(at) => format!("the backup of {}", Moment(at).for_people()),
        None => "its newest backup, if there is one".to_owned(),
    };
    Some(format!("To restore {which}: `swarmctl volume restore {}`.", target.replica))
}
