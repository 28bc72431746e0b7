//! The switch of a lab: a bridge in a network namespace of its own, a port for each host, and one
//! link to the machine, by which every host's published ports can be reached from outside.
//!
//! The bridge is not in the machine's own namespace because firewall rules there (Docker's own
//! among them) may apply to bridged frames too.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};

use super::address::{HostRoute, parse_routes};
use super::names::LabName;
use super::paths::Paths;
use super::process::feed;
use super::state::{Lab, LabHost};

/// The switch's port to the machine.
pub(super) const UPLINK: &str = "uplink";
/// The bridge.
const BRIDGE: &str = "switch";

/// Creates or repairs the switch, and links it to the machine.
///
/// Each step may be done already, also by an `ip` that outlived a killed command by a moment.
pub(super) fn ensure_switch(paths: &Paths, lab: &Lab) -> anyhow::Result<()> {
    let switch = paths.switch();
    if !is_mounted(&switch)? {
        in_thread(|| new_namespace(&switch)).context("cannot create the switch's namespace")?;
    }
    let bridge = format!(
        "link add {BRIDGE} address 02:00:00:00:00:02 type bridge forward_delay 0 mcast_snooping 0\n"
    );
    inside(&switch, || {
        ensure_link(&bridge)?;
        ip(&format!("link set lo up\nlink set {BRIDGE} up\n"))?;
        ip(&format!("addr replace {}/24 dev {BRIDGE}\n", lab.subnet.gateway()))?;
        // A router without routes reports other addresses as unreachable.
        run("tee", &["/proc/sys/net/ipv4/ip_forward"], "1")
    })?;
    let link = lab.subnet.link_name();
    let veth = format!("link add {link} type veth peer name {UPLINK} netns {}\n", switch.display());
    ensure_link(&veth)?;
    let outside = format!(
        "link set {link} alias {}\n\
         addr replace {}/24 brd + dev {link}\n\
         link set {link} up\n",
        alias(&lab.name),
        lab.subnet.outside(),
    );
    ip(&outside)?;
    inside(&switch, || ip(&format!("link set {UPLINK} master {BRIDGE} up\n")))
}

/// Adds a link unless one of that name exists.
fn ensure_link(add: &str) -> anyhow::Result<()> {
    match ip(add) {
        Err(error) if error.to_string().contains("File exists") => Ok(()),
        other => other,
    }
}

/// The `ip` commands for a host's namespace: one link, whose other end is a port of the switch.
pub(super) fn host_batch(switch: &Path, gateway: Ipv4Addr, host: &LabHost) -> String {
    format!(
        "link set lo up\n\
         link add eth0 address {} type veth peer name {} netns {}\n\
         addr add {}/24 brd + dev eth0\n\
         link set eth0 up\n\
         route add default via {gateway}\n",
        host.mac(),
        host.port(),
        switch.display(),
        host.address,
    )
}

/// Plugs a host's port into the bridge.
pub(super) fn plug(switch: &Path, host: &LabHost) -> anyhow::Result<()> {
    inside(switch, || ip(&format!("link set {} master {BRIDGE} up\n", host.port())))
}

/// Takes the hosts' ports out of the bridge. The hosts notice nothing, and nobody hears them.
pub(super) fn silence(switch: &Path, hosts: &[LabHost]) -> anyhow::Result<()> {
    if hosts.is_empty() {
        return Ok(());
    }
    let lines = hosts.iter().map(|host| format!("link set {} nomaster\n", host.port()));
    inside(switch, || ip(&String::from_iter(lines)))
}

/// Removes the port of a host that is off; the kernel would too, but slowly.
pub(super) fn unplug(switch: &Path, host: &LabHost) {
    let _ = inside(switch, || ip(&format!("link del {}\n", host.port())));
}

/// Removes the switch and its link to the machine; absent is fine.
///
/// The link is found by its mark, or by its name when its maker was killed before it was marked.
pub(super) fn remove_switch(paths: &Paths, link_name: Option<&str>) -> anyhow::Result<()> {
    for link in fs::read_dir("/sys/class/net")?.filter_map(Result::ok) {
        let path = link.path();
        let Ok(mark) = fs::read_to_string(path.join("ifalias")) else { continue };
        let (link, mark) = (link.file_name().to_string_lossy().into_owned(), mark.trim());
        if mark == alias(&paths.name) || (mark.is_empty() && link_name == Some(&link)) {
            let removed = ip(&format!("link del {link}\n"));
            // It also disappears with the namespace of its other end.
            if path.exists() {
                removed?;
            }
        }
    }
    let switch = paths.switch();
    while is_mounted(&switch)? {
        umount2(&switch, MntFlags::MNT_DETACH)
            .with_context(|| format!("cannot unmount {}", switch.display()))?;
    }
    Ok(())
}

/// Replaces the rules of the switch atomically: nothing passes from the first port to the second.
///
/// Frames are dropped in the bridge, before any connection tracking, so established connections
/// are cut as well.
pub(super) fn set_cuts(switch: &Path, cuts: &[(String, String)]) -> anyhow::Result<()> {
    inside(switch, || run("nft", &["-f", "-"], &rules(cuts)))
}

/// The routes of the machine.
pub(super) fn routes() -> anyhow::Result<Vec<HostRoute>> {
    let text = fs::read_to_string("/proc/net/route").context("cannot read /proc/net/route")?;
    Ok(parse_routes(&text))
}

fn rules(cuts: &[(String, String)]) -> String {
    let drops: String = cuts
        .iter()
        .map(|(from, to)| format!("    iifname \"{from}\" oifname \"{to}\" drop\n"))
        .collect();
    // Naming the table first makes the deletion valid when it is not there yet.
    format!(
        "table bridge lab\n\
         delete table bridge lab\n\
         table bridge lab {{\n  \
           chain forward {{\n    \
             type filter hook forward priority 0; policy accept;\n\
         {drops}  }}\n\
         }}\n"
    )
}

/// Marks a link as this lab's, so that it is found without knowing the address range.
fn alias(lab: &LabName) -> String {
    format!("swarmctl-lab-{lab}")
}

/// Runs `ip` commands, one a line; the first that fails ends it.
pub(super) fn ip(batch: &str) -> anyhow::Result<()> {
    run("ip", &["-batch", "-"], batch)
}

fn run(program: &str, arguments: &[&str], input: &str) -> anyhow::Result<()> {
    let output = feed(Command::new(program).args(arguments), input.as_bytes())
        .with_context(|| format!("cannot start {program}"))?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {}", printed.trim().replace('\n', "; "));
    Ok(())
}

/// Does `work` in the network namespace that is mounted over `file`.
fn inside(file: &Path, work: impl FnOnce() -> anyhow::Result<()> + Send) -> anyhow::Result<()> {
    in_thread(|| {
        let at = file.display();
        let namespace = File::open(file).with_context(|| format!("cannot open {at}"))?;
        setns(namespace, CloneFlags::CLONE_NEWNET).with_context(|| format!("cannot enter {at}"))?;
        work()
    })
}

/// A network namespace belongs to a thread, and its children inherit it.
fn in_thread(work: impl FnOnce() -> anyhow::Result<()> + Send) -> anyhow::Result<()> {
    std::thread::scope(|scope| scope.spawn(work).join().expect("nothing in this thread panics"))
}

/// Moves the calling thread into a new network namespace, and mounts that over a file.
fn new_namespace(at: &Path) -> anyhow::Result<()> {
    File::create(at)?;
    unshare(CloneFlags::CLONE_NEWNET)?;
    Ok(mount(Some("/proc/thread-self/ns/net"), at, None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
}

/// Whether a namespace is mounted over the file.
fn is_mounted(file: &Path) -> anyhow::Result<bool> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").context("cannot read mountinfo")?;
    Ok(mounts.lines().any(|line| line.split(' ').nth(4).is_some_and(|at| Path::new(at) == file)))
}

/// The names that every host of the lab resolves without DNS.
pub(super) fn hosts_file(lab: &Lab) -> String {
    let mut text = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n".to_owned();
    let mut line = |address: Ipv4Addr, name: &str| text.push_str(&format!("{address} {name}\n"));
    line(lab.subnet.outside(), "outside");
    for host in &lab.hosts {
        line(host.address, host.name.as_str());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::state::HostRole;
    use super::*;

    #[test]
    fn rules_are_replaced_as_a_whole() {
        let text = rules(&[("p1".into(), "p2".into())]);
        assert_eq!(
            text,
            "table bridge lab\ndelete table bridge lab\ntable bridge lab {\n  chain forward {\n    \
             type filter hook forward priority 0; policy accept;\n    \
             iifname \"p1\" oifname \"p2\" drop\n  }\n}\n"
        );
    }

    #[test]
    fn every_host_knows_every_other_by_name() {
        let subnet = "10.210.4.0/24".parse().expect("a range");
        let mut lab = Lab::empty(LabName::default(), subnet);
        lab.grow(HostRole::Manager, 1).expect("grows");
        lab.grow(HostRole::Worker, 1).expect("grows");
        let text = hosts_file(&lab);
        assert!(text.contains("10.210.4.1 outside\n10.210.4.11 m1\n10.210.4.101 w1\n"), "{text}");
    }
}
