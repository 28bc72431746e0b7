//! Gives the project's files, and the directories that were made, the client's owner and write access.
//!
//! As on one machine, the last `chown` counts, whether it was the user's or a container's. So a path
//! records the permissions that it was given, and only a change of them takes anything from its owner.

use std::collections::BTreeSet;

use model::ServiceId;
use model::archive;
use model::spec::{Mount, Permissions};
use model::storage::VolumeName;
use model::wire::orders::{Orders, TaskOrder};
use serde::{Deserialize, Serialize};

use super::tree::Tree;
use super::{WRITER, archive_of, manifest};
use crate::engine::user;
use crate::inventory;
use crate::worker::WorkerTools;
use crate::worker::data_check::on_thread;
use crate::worker::steps::StepError;

/// Keeps the record within one extended attribute.
const MAX_SERVICES: usize = 32;

/// The permissions that a path was last given.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Applied {
    permissions: Permissions,
    /// Those that have run with them. If one comes with others, it was rolled back.
    services: BTreeSet<ServiceId>,
}

impl Applied {
    /// The record once a task of `service` has come with `wanted`.
    fn after(old: Option<&Applied>, service: ServiceId, wanted: Permissions) -> Applied {
        let permissions = Permissions { is_chosen: false, ..wanted };
        let new = Applied { permissions, services: [service].into() };
        match old.cloned() {
            Some(mut old) if old.permissions == permissions => {
                old.services.insert(service);
                if old.services.len() > MAX_SERVICES { new } else { old }
            }
            // They are only those of another checkout.
            Some(old) if !wanted.is_chosen && !old.services.contains(&service) => old,
            _ => new,
        }
    }
}

/// Without an owner from the client, paths go to the user of the container, which must exist.
pub(in crate::worker) async fn hand_over(
    tools: &WorkerTools,
    orders: &Orders,
    task: &TaskOrder,
    container: &str,
) -> Result<(), StepError> {
    // Below feature level 4 they stay root's.
    let spec =
        task.spec.container_spec.as_ref().filter(|_| orders.cluster.records_anonymous_volumes);
    let Some(spec) = spec else { return Ok(()) };
    let mut secrets = spec.secrets.iter().filter_map(|it| orders.secrets.get(&it.secret()?));
    let creates = |it: &Mount| it.bind_options.as_ref().is_some_and(|it| it.create_mountpoint);
    let writable = Vec::from_iter(spec.mounts.iter().filter(|it| !it.read_only));
    if !writable.iter().any(|it| creates(it))
        && !secrets.any(|it| it.templating.as_deref() == Some(archive::DRIVER))
    {
        return Ok(());
    }
    let user = user::of(&tools.engine, container).await?;
    let access = tools.files.query_host(spec, &tools.engine).await?.access;
    if let Some((uid, gid)) = user {
        tools.files.chown_copies(task.id, access.on_host(uid, gid)).map_err(StepError::refused)?;
    }

    for mount in writable {
        let mut names = Vec::new();
        if let Some((_, seed)) = spec.seeds().find(|it| it.0.target == mount.target) {
            names.extend(archive_of(orders, seed)?.entries().map(|it| it.0.to_owned()));
            // An entrypoint's `chmod -R` would fail on it.
            names.push(manifest::name_in(mount.source.as_ref()));
        } else if !creates(mount) {
            continue;
        }
        let (root, name) = (mount.source.clone(), VolumeName(mount.source.clone()));
        let (service, wanted) = (task.service, mount.permissions());
        let work = move || {
            let _guard = WRITER.lock();
            // An empty directory may have been made for another service, which has started first.
            if names.is_empty() && matches!(inventory::has_content(root.as_ref()), Ok(false)) {
                names.push(String::new());
            }
            if names.is_empty() {
                return Ok(());
            }
            let tree = Tree::at(root.as_ref())?;
            let old = tree.applied("");
            let new = Applied::after(old.as_ref(), service, wanted);
            let granted = new.permissions;
            let owner = granted.owner.map(Into::into).or(user);
            let is_new_owner =
                old.as_ref().map_or(wanted.is_chosen, |it| it.permissions.owner != granted.owner);
            let transfer = Transfer {
                owner: owner.map(|(uid, gid)| access.on_host(uid, gid)),
                root: access.on_host(0, 0).0,
                takes_all: is_new_owner,
                opens_all: old.as_ref().is_none_or(|it| it.permissions != granted),
                granted,
                revoked: old.as_ref().map_or(0, |it| it.permissions.write_mode)
                    & !granted.write_mode,
            };
            tree.hand_over(&names, &transfer)?;
            if old.as_ref() == Some(&new) || old.is_none() && owner.is_none() {
                return Ok(());
            }
            tree.set_applied(&new)
        };
        // A file server may forbid it, and the program may only read.
        if let Err(error) = on_thread(&name, work).await? {
            tracing::warn!(%error, path = name.0, "cannot change the owner");
        }
    }
    Ok(())
}

/// What changes about the entries of a path, with the host's ids.
pub(super) struct Transfer {
    pub(super) owner: Option<(u32, u32)>,
    /// Has what was just made or delivered.
    pub(super) root: u32,
    /// Entries that are not root's get the owner too.
    pub(super) takes_all: bool,
    /// They get the write access too.
    pub(super) opens_all: bool,
    pub(super) granted: Permissions,
    /// The write bits that were granted until now.
    pub(super) revoked: u32,
}

#[cfg(test)]
mod tests {
    use model::Id;

    use super::*;

    #[test]
    fn only_a_choice_or_a_rollback_replaces_the_permissions_of_a_path() {
        let [app, worker] = [1, 2].map(|it| ServiceId(Id(it)));
        let inherited = |uid| Permissions { owner: Some([uid, uid]), ..Permissions::default() };
        let chosen = |uid| Permissions { is_chosen: true, ..inherited(uid) };
        let mut record = None;
        for (service, wanted, uid) in [
            (app, inherited(1000), 1000),
            (app, chosen(999), 999),
            (worker, inherited(501), 999),
            (worker, Permissions::default(), 999),
            (app, inherited(1000), 1000),
            (worker, chosen(472), 472),
        ] {
            let new = Applied::after(record.as_ref(), service, wanted);
            assert_eq!(new.permissions.owner, Some([uid, uid]));
            record = Some(new);
        }
    }
}
