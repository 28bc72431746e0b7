//! `lab down`: removes a lab and every trace of it, also of one whose `up` died half way.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use super::disk::{self, remove_directory, unmount_below};
use super::paths::{Paths, entries};
use super::process::ProcessRef;
use super::state::{Lab, LabHost};
use super::{cgroup, lock, net};

/// Runs `lab down`; a lab that is not there is down already.
pub(super) fn run(paths: &Paths, all: bool) -> anyhow::Result<()> {
    let labs = if all { paths.labs() } else { vec![paths.clone()] };
    labs.iter().filter(|it| it.lab_state().exists() || it.lab_run().exists()).try_for_each(remove)
}

fn remove(paths: &Paths) -> anyhow::Result<()> {
    paths.ensure_own()?;
    let _lock = lock::lab(paths)?;
    // A corrupt file must not block removal; the resources are found by scanning.
    let lab = Lab::load(paths).ok().flatten();
    let mut groups: BTreeSet<PathBuf> = cgroup::bases(&paths.name)?.into_iter().collect();
    groups.extend(lab.iter().flat_map(|lab| lab.cgroups.clone()));
    let inits = || lab.iter().flat_map(|lab| &lab.hosts).filter_map(LabHost::init);
    inits().for_each(ProcessRef::kill);
    // Also kills unrecorded processes, and thaws frozen ones so that they can die.
    let groups: Vec<PathBuf> = groups.into_iter().collect();
    cgroup::remove(&groups)?;
    for parent in groups.iter().filter_map(|group| group.parent()) {
        // Stays when another lab is in it.
        let _ = fs::remove_dir(parent);
    }
    inits().try_for_each(ProcessRef::wait_ended)?;
    let link = lab.as_ref().map(|lab| lab.subnet.link_name());
    net::remove_switch(paths, link.as_deref())?;
    for entry in fs::read_dir(paths.lab_state()).into_iter().flatten().flatten() {
        let file = entry.file_name();
        if let Some(Ok(host)) = file.to_string_lossy().strip_suffix(".img").map(str::parse) {
            disk::erase(&paths.host(&host))?;
        }
    }
    for root in [paths.lab_state(), paths.lab_run()] {
        unmount_below(&root)?;
        // The lab's file goes last, so that an interrupted removal can be repeated.
        entries(&root).filter(|path| path.is_dir()).try_for_each(|path| remove_directory(&path))?;
        remove_directory(&root)?;
    }
    // Stay when another lab is in them.
    let _ = fs::remove_dir(&paths.run);
    let _ = fs::remove_dir(&paths.state);
    Ok(())
}
