//! `lab down`: removes a lab and every trace of it, also of one whose `up` died half way.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::disk::{self, remove_directory, unmount_below};
use super::names::LabName;
use super::paths::Paths;
use super::state::Lab;
use super::{cgroup, lock, net};

/// How long a killed host may take to be gone.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `lab down`; a lab that is not there is down already.
pub(super) fn run(paths: &Paths, name: LabName, all: bool) -> anyhow::Result<()> {
    let names = if all { paths.labs() } else { vec![name] };
    for name in names {
        if paths.lab_state(&name).exists() || paths.lab_run(&name).exists() {
            remove(paths, &name)?;
        }
    }
    Ok(())
}

fn remove(paths: &Paths, name: &LabName) -> anyhow::Result<()> {
    paths.ensure_own(name)?;
    let _lock = lock::lab(paths, name)?;
    // A corrupt file must not block removal; the resources are found by scanning.
    let lab = Lab::load(paths, name).ok().flatten();
    let mut groups: BTreeSet<PathBuf> = cgroup::bases(name)?.into_iter().collect();
    if let Some(lab) = &lab {
        groups.extend(lab.cgroups.iter().cloned());
        for host in &lab.hosts {
            if let Some(init) = host.init() {
                init.signal(Signal::SIGKILL);
            }
        }
    }
    // Also kills unrecorded processes, and thaws frozen ones so that they can die.
    let groups: Vec<PathBuf> = groups.into_iter().collect();
    cgroup::remove(&groups)?;
    for group in &groups {
        if let Some(parent) = group.parent() {
            // Stays when another lab is in it.
            let _ = fs::remove_dir(parent);
        }
    }
    for host in lab.iter().flat_map(|lab| &lab.hosts) {
        if let Some(init) = host.init() {
            init.wait_ended(EXIT_TIMEOUT)?;
        }
    }
    let link = lab.as_ref().map(|lab| lab.subnet.link_name());
    net::remove_switch(paths, name, link.as_deref())?;
    for entry in fs::read_dir(paths.lab_state(name)).into_iter().flatten().flatten() {
        let file = entry.file_name();
        if let Some(Ok(host)) = file.to_string_lossy().strip_suffix(".img").map(str::parse) {
            disk::erase(&paths.host(name, &host))?;
        }
    }
    for root in [paths.lab_state(name), paths.lab_run(name)] {
        unmount_below(&root)?;
        // The lab's file goes last, so that an interrupted removal can be repeated.
        for entry in fs::read_dir(&root).into_iter().flatten().flatten() {
            if entry.path().is_dir() {
                remove_directory(&entry.path())?;
            }
        }
        remove_directory(&root)?;
    }
    // Stay when another lab is in them.
    let _ = fs::remove_dir(&paths.run);
    let _ = fs::remove_dir(&paths.state);
    Ok(())
}
