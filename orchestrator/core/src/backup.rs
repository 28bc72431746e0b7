//! Exports everything that clients have written, as one document.
//!
//! A backup holds desired state, not observed state: specs with names instead of ids.
//!
//! Deliberately absent: tasks, the certificate authority, join tokens, nodes. A new cluster has
//! its own; hosts join it again. (An archive of a manager's disk is another kind of backup, see the
//! operations page.) API tokens are absent too, because a restore would bring revoked ones back.

use model::api::{BACKUP_FORMAT, Backup, BackupNode, BackupRecord, BackupService, Moment};
use model::object::Service;
use model::spec::ServiceSpec;

use crate::State;

/// Everything that clients have written.
#[must_use]
pub fn take(state: &State) -> Backup {
    let networks = state.live_networks().filter(|n| !n.spec.ingress);
    let services = state.live_services().filter(|s| s.one_off.is_none());
    let used = state.volumes().filter(|it| {
        it.holds_data()
            && it.last_written.is_some()
            && !crate::volumes::mounts::is_tie(state, &it.name)
    });
    Backup {
        format: BACKUP_FORMAT,
        cluster_id: state.cluster().map(|c| c.id.to_string()).unwrap_or_default(),
        created_at: Moment(state.clock()),
        revision: state.revision().0,
        program: concat!("swarmctl ", env!("CARGO_PKG_VERSION")).to_owned(),
        spec: state.cluster().map(|c| c.spec.clone()).unwrap_or_default(),
        nodes: state
            .nodes()
            .map(|node| BackupNode {
                hostname: node.description.hostname.clone(),
                role: node.spec.role,
                availability: node.spec.availability,
                labels: node.spec.labels.clone(),
            })
            .collect(),
        networks: networks.map(|n| (*n.spec).clone()).collect(),
        secrets: state
            .secrets()
            .map(|s| (*s.spec).clone())
            .chain(crate::released::acme_secrets::accounts(state))
            .collect(),
        configs: state.configs().map(|c| (*c.spec).clone()).collect(),
        services: services
            .map(|service| BackupService {
                spec: by_names(state, service),
                registry_auth: service.registry_auth.clone(),
            })
            .collect(),
        stacks: state.stacks().map(|stack| (**stack).clone()).collect(),
        stack_data: state.all_stack_data().cloned().collect(),
        repositories: state.repositories().map(|it| it.spec.clone()).collect(),
        notification_channels: state.channels().map(|channel| channel.spec.clone()).collect(),
        identity_providers: state.providers().map(|it| (**it).clone()).collect(),
        grants: state.grants().cloned().collect(),
        restored: crate::volumes::backups::all_targets(state)
            .filter_map(|it| {
                Some((it.replica.to_string(), it.data_record(state)?.restored.clone()?))
            })
            .collect(),
        volumes: used.map(|it| crate::volumes::slots::noted(state, it, |_| true)).collect(),
        unsaved: Vec::new(),
        records: records(state),
    }
}

fn records(state: &State) -> Vec<BackupRecord> {
    let secrets = state.secrets().filter_map(|it| {
        Some(BackupRecord::SecretOwner { name: it.spec.name.clone(), stack: it.owner.clone()? })
    });
    let configs = state.configs().filter_map(|it| {
        Some(BackupRecord::ConfigOwner { name: it.spec.name.clone(), stack: it.owner.clone()? })
    });
    let networks = state.live_networks().filter_map(|it| {
        Some(BackupRecord::NetworkOwner { name: it.spec.name.clone(), stack: it.owner.clone()? })
    });
    let sidecars = state.live_services().flat_map(|it| {
        let targets = it.templates.get(&it.template).into_iter().flat_map(|it| &it.sidecar_mounts);
        targets.map(|target| BackupRecord::SidecarMount {
            service: it.spec.name.clone(),
            target: target.clone(),
        })
    });
    secrets.chain(configs).chain(networks).chain(sidecars).collect()
}

/// The spec with ids replaced by names.
fn by_names(state: &State, service: &Service) -> ServiceSpec {
    let mut spec = service.shown_spec().into_owned();
    let networks = spec.task_template.networks.iter_mut().chain(&mut spec.networks);
    for network in networks {
        if let Some(known) = network.network().and_then(|id| state.network(id)) {
            network.target.clone_from(&known.spec.name);
        }
    }
    let Some(container) = &mut spec.task_template.container_spec else { return spec };
    for secret in &mut container.secrets {
        if let Some(known) = secret.secret().and_then(|id| state.secret(id)) {
            secret.secret_id.clone_from(&known.spec.name);
            secret.secret_name.clone_from(&known.spec.name);
        }
    }
    for config in &mut container.configs {
        if let Some(known) = config.config().and_then(|id| state.config(id)) {
            config.config_id.clone_from(&known.spec.name);
            config.config_name.clone_from(&known.spec.name);
        }
    }
    spec
}
