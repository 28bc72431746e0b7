//! `lab up`: creates a lab, or brings an existing one to the requested state.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::Context;

use super::address::{Subnet, free_subnet};
use super::args::{LabFormat, UpArgs};
use super::paths::Paths;
use super::state::{ClusterMode, HostRole, Lab, Power};
use super::{Usage, cgroup, check, cluster, cuts, engine_dir, launch, lock, ls, net, power};

/// The default number of hosts.
const DEFAULT_MANAGERS: u8 = 1;
const DEFAULT_WORKERS: u8 = 2;

/// Runs `lab up`.
pub(super) fn run(paths: &Paths, args: UpArgs) -> anyhow::Result<()> {
    check::has_programs()?;
    check::has_cgroups()?;
    paths.ensure_own()?;
    let lock = lock::lab(paths)?;
    let outcome = bring_up(paths, args);
    if outcome.is_err() && !paths.lab_file().exists() {
        // Refused before there was anything: leave no empty directory behind.
        let _ = fs::remove_dir(paths.lab_run());
        let _ = fs::remove_dir(&paths.run);
    }
    let lab = outcome?;
    drop(lock);
    print(paths, &lab)
}

fn bring_up(paths: &Paths, args: UpArgs) -> anyhow::Result<Lab> {
    let mut lab = plan(paths, args)?;
    net::ensure_switch(paths, &lab)?;
    cuts::apply(paths, &lab)?;
    launch::refresh_hosts_files(paths, &lab)?;
    let names: Vec<_> = lab.hosts.iter().map(|host| host.name.clone()).collect();
    power::ensure_up_to_date(paths, &mut lab)?;
    power::ensure_on(paths, &mut lab, &names)?;
    power::wait_booted(paths, &lab, &names)?;
    if lab.cluster == ClusterMode::Formed {
        cluster::ensure_formed(paths, &lab)?;
    }
    Ok(lab)
}

/// Records the lab's desired state; creates nothing yet.
fn plan(paths: &Paths, args: UpArgs) -> anyhow::Result<Lab> {
    let name = &paths.name;
    let agent = match (args.no_cluster, args.agent) {
        (true, None) => None,
        (_, named) => Some(check::find_agent(named)?),
    };
    // No other command may choose a range until this lab is recorded.
    let addresses = lock::addresses(paths)?;
    let mut lab = match Lab::load(paths)? {
        Some(lab) if args.subnet.is_none_or(|subnet| subnet == lab.subnet) => lab,
        Some(Lab { subnet, .. }) => anyhow::bail!(Usage(format!(
            "lab `{name}` has the range {subnet}; another one needs `swarmctl lab down` first"
        ))),
        None => Lab::empty(name.clone(), choose_subnet(paths, args.subnet)?),
    };
    if lab.hosts.is_empty() {
        lab.disk_size = args.disk_size;
    } else if args.disk_size.is_some_and(|size| Some(size) != lab.disk_size) {
        let size = lab.disk_size.map_or("no fixed size".into(), |size| size.to_string());
        anyhow::bail!(Usage(format!(
            "lab `{name}` has disks of {size}; another size needs `swarmctl lab down` first"
        )));
    }
    if lab.disk_size.is_some() {
        check::can_make_disks()?;
    }
    let present = |role, fallback| Some(lab.count(role)).filter(|n| *n > 0).unwrap_or(fallback);
    let managers = args.managers.unwrap_or_else(|| present(HostRole::Manager, DEFAULT_MANAGERS));
    let fallback = if lab.hosts.is_empty() { DEFAULT_WORKERS } else { 0 };
    let workers = args.workers.unwrap_or_else(|| present(HostRole::Worker, fallback));
    lab.cluster = if args.no_cluster { ClusterMode::Bare } else { ClusterMode::Formed };
    if lab.cluster == ClusterMode::Formed && managers == 0 {
        anyhow::bail!(Usage("a cluster needs a manager; or use --no-cluster".into()));
    }
    if managers == 0 && workers == 0 {
        anyhow::bail!(Usage("a lab needs a host".into()));
    }
    lab.grow(HostRole::Manager, managers)?;
    lab.grow(HostRole::Worker, workers)?;
    lab.programs.agent = agent;
    if let Some(flags) = args.agent_flags {
        lab.programs.agent_flags = flags.split_whitespace().map(str::to_owned).collect();
    }
    if let Some(flags) = args.engine_flags {
        lab.programs.engine_flags = flags.split_whitespace().map(str::to_owned).collect();
    }
    lab.programs.image_store = args.image_store.unwrap_or(lab.programs.image_store);
    engine_dir::choose(&mut lab, &args.engine)?;
    engine_dir::check_image_store(&lab)?;
    lab.cgroups.extend(cgroup::bases(name)?);
    let state = paths.lab_state();
    fs::create_dir_all(&state).with_context(|| format!("cannot create {}", state.display()))?;
    // Hosts' disks hold copies of `/etc/shadow` and of secrets.
    fs::set_permissions(&state, fs::Permissions::from_mode(0o700))?;
    lab.save(paths)?;
    drop(addresses);
    Ok(lab)
}

fn choose_subnet(paths: &Paths, requested: Option<Subnet>) -> anyhow::Result<Subnet> {
    // An unreadable lab must not block another one.
    let labs = paths.labs().into_iter().filter_map(|other| Lab::load(&other).ok()?);
    let taken: Vec<_> = labs.map(|lab| lab.subnet).collect();
    let routes = net::routes()?;
    match requested {
        Some(subnet) if subnet.is_free(&taken, &routes) => Ok(subnet),
        Some(used) => anyhow::bail!(Usage(format!("the range {used} is in use on this machine"))),
        None => free_subnet(&taken, &routes)
            .context("every range 10.210.N.0/24 is in use on this machine; name one with --subnet"),
    }
}

fn print(paths: &Paths, lab: &Lab) -> anyhow::Result<()> {
    ls::print(&ls::rows(paths, lab), LabFormat::Table)?;
    let on = lab.hosts.iter().find(|host| host.power != Power::Off);
    if let Some(host) = on {
        let place = paths.host(&host.name);
        let socket = match lab.cluster {
            ClusterMode::Formed => place.cluster_socket(),
            ClusterMode::Bare => place.engine_socket(),
        };
        eprintln!("try: docker -H unix://{} info", socket.display());
    }
    Ok(())
}
