//! `swarmctl lab`: hosts on one machine, each a set of namespaces with its own engine and agent.
//!
//! A lab is a switch (a Linux bridge in a network namespace of its own) and hosts. A host is a
//! pid-namespace init ([`init`]) with net, mount, uts, ipc and cgroup namespaces beside it, under
//! which everything of that host lives; one SIGKILL to it is a power-off. What a host keeps over a
//! power-off (`/etc`, `/var`) is a [`disk`] under [`paths::Paths::state`]; what it loses (`/run`)
//! is one under [`paths::Paths::run`], where the sockets can be reached from outside.
//!
//! Read [`args`] for the commands, [`state`] for a lab's state, [`file`] for its storage, [`up`]
//! and [`down`] for creation and removal, [`launch`] and [`init`] for how a host starts.

mod address;
mod args;
mod cgroup;
mod check;
mod cluster;
mod copy;
mod cuts;
mod disk;
mod down;
mod engine;
mod engine_dir;
mod exec;
mod file;
mod init;
mod launch;
mod load;
mod lock;
mod logs;
mod ls;
mod names;
mod net;
mod paths;
mod power;
mod process;
mod state;
mod up;

use std::process::ExitCode;

use args::LabCommand;
use cgroup::Motion;

pub use args::LabArgs;
pub use check::find_agent;
pub use paths::manager_socket;

/// Invalid usage: exit code 2, nothing changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Usage(pub(crate) String);

/// Runs one `swarmctl lab` command and returns its exit code.
///
/// # Errors
/// Anything but wrong usage, which is printed here and ends in exit code 2.
pub fn run(args: LabArgs) -> anyhow::Result<ExitCode> {
    match dispatch(args) {
        Err(error) if error.downcast_ref::<Usage>().is_some() => {
            eprintln!("swarmctl: {error:#}");
            Ok(ExitCode::from(2))
        }
        outcome => outcome,
    }
}

fn dispatch(args: LabArgs) -> anyhow::Result<ExitCode> {
    let paths = paths::Paths::new(args.state_dir, args.name.clone().unwrap_or_default());
    if !matches!(args.command, LabCommand::HostLaunch | LabCommand::HostInit) {
        check::is_root()?;
    }
    match args.command {
        LabCommand::Up(up) => up::run(&paths, up),
        LabCommand::Ls { format } => ls::run(&paths, args.name.is_none(), format),
        LabCommand::Exec { host, command } => return exec::run(&paths, &host, &command),
        LabCommand::Kill(it) => power::kill(&paths, &it.hosts),
        LabCommand::Start(it) => power::start(&paths, &it.hosts),
        LabCommand::Wipe(it) => power::wipe(&paths, &it.hosts),
        LabCommand::Pause(it) => power::set_motion(&paths, &it.hosts, Motion::Frozen),
        LabCommand::Resume(it) => power::set_motion(&paths, &it.hosts, Motion::Free),
        LabCommand::Restart(restart) => power::restart(&paths, &restart),
        LabCommand::Partition(it) => cuts::change(&paths, |lab| cuts::partition(lab, &it.hosts)),
        LabCommand::Cut { from, to, one_way } => {
            cuts::change(&paths, |lab| cuts::cut(lab, state::Cut { from, to }, one_way))
        }
        LabCommand::Heal { hosts } => cuts::change(&paths, |lab| cuts::heal(lab, &hosts)),
        LabCommand::Load(load) => load::run(&paths, load),
        LabCommand::Logs(logs) => logs::run(&paths, &logs),
        LabCommand::Down { all } => down::run(&paths, all),
        LabCommand::HostLaunch => return launch::host_launch(),
        LabCommand::HostInit => return init::run(),
    }?;
    Ok(ExitCode::SUCCESS)
}
