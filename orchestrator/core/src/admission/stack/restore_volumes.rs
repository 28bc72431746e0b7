//! Restores the places of volumes, so that services return to their data.

use std::collections::BTreeSet;

use model::api::Backup;
use model::object::Volume;

use super::dry_run::DryRun;
use crate::command::Command;
use crate::english::few;
use crate::volumes::has_records;
use crate::volumes::recovery::is_alias;

/// Records in one command.
const CHUNK_SIZE: usize = 100;

/// The commands that restore the places. Names that this cluster has used keep theirs, which are newer.
pub(super) fn commands(run: &mut DryRun, backup: &Backup) -> Vec<Command> {
    let state = run.state.clone();
    let is_known =
        |saved: &Volume| state.volumes_named(&saved.name).any(|it| it.last_written.is_some());
    let mut volumes = backup.volumes.clone();
    volumes.retain(|it| it.last_written.is_some() && !is_known(it) && !is_alias(backup, &it.name));
    if !volumes.is_empty() && !has_records(&state) {
        let steps = crate::upgrade::remaining_steps(&state);
        run.warnings.push(format!(
            "the places of volumes are left out, so services may start with empty ones; to keep them, first {steps}"
        ));
        return Vec::new();
    }
    let present: BTreeSet<&str> = state.nodes().map(|it| &*it.description.hostname).collect();
    let used = volumes.iter().filter(|it| it.writers().next().is_some());
    let hosts: BTreeSet<&str> = used.map(|it| &*it.hostname).collect();
    let absent: Vec<&str> = hosts.difference(&present).copied().collect();
    if !absent.is_empty() {
        run.warnings.push(format!(
            "services with data on {} wait until their host has joined; swarmctl volume forget gives the data up. swarmctl recover instead gives those with x-backup their newest snapshot, so let hosts that still exist join before it",
            few(&absent)
        ));
    }
    volumes.chunks(CHUNK_SIZE).map(|it| Command::RestoreVolumes { volumes: it.to_vec() }).collect()
}
