//! Which hosts can reach which: partitions, cuts, healing.

use std::collections::BTreeSet;

use super::names::HostName;
use super::paths::Paths;
use super::state::{Cut, Lab};
use super::{Usage, lock, net};

/// The name under which the machine that the lab runs on can be cut off.
const OUTSIDE: &str = "outside";

/// `lab partition`.
pub(super) fn partition(lab: &mut Lab, hosts: &[HostName]) -> anyhow::Result<()> {
    lab.find(hosts)?;
    lab.cuts.extend(around(lab, hosts));
    Ok(())
}

/// `lab cut`.
pub(super) fn cut(lab: &mut Lab, cut: Cut, one_way: bool) -> anyhow::Result<()> {
    let Cut { from, to } = &cut;
    if port(lab, from)? == port(lab, to)? {
        anyhow::bail!(Usage(format!("`{from}` cannot be cut off from itself")));
    }
    lab.cuts.extend(if one_way { vec![cut] } else { both_ways(from, to).into() });
    Ok(())
}

/// `lab heal`.
pub(super) fn heal(lab: &mut Lab, hosts: &[HostName]) -> anyhow::Result<()> {
    for host in hosts {
        port(lab, host)?;
    }
    let touched = |cut: &Cut| hosts.contains(&cut.from) || hosts.contains(&cut.to);
    lab.cuts.retain(|cut| !hosts.is_empty() && !touched(cut));
    Ok(())
}

/// Applies the lab's cuts to the switch.
pub(super) fn apply(paths: &Paths, lab: &Lab) -> anyhow::Result<()> {
    let ports = lab.cuts.iter().map(|cut| Ok((port(lab, &cut.from)?, port(lab, &cut.to)?)));
    net::set_cuts(&paths.switch(), &ports.collect::<anyhow::Result<Vec<_>>>()?)
}

/// Edits the lab's cuts, and then records and applies them.
pub(super) fn change(
    paths: &Paths,
    edit: impl FnOnce(&mut Lab) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let (_lock, mut lab) = lock::known(paths)?;
    edit(&mut lab)?;
    lab.save(paths)?;
    apply(paths, &lab)
}

fn both_ways(one: &HostName, other: &HostName) -> [Cut; 2] {
    [(one, other), (other, one)].map(|(from, to)| Cut { from: from.clone(), to: to.clone() })
}

/// The cuts between a group of hosts and all others; the machine outside keeps seeing both sides.
fn around(lab: &Lab, group: &[HostName]) -> BTreeSet<Cut> {
    let others = lab.hosts.iter().filter(|host| !group.contains(&host.name));
    others.flat_map(|other| group.iter().flat_map(|host| both_ways(host, &other.name))).collect()
}

fn port(lab: &Lab, name: &HostName) -> anyhow::Result<String> {
    if name.as_str() == OUTSIDE {
        return Ok(net::UPLINK.into());
    }
    Ok(lab.host(name)?.port())
}

#[cfg(test)]
mod tests {
    use super::super::names::LabName;
    use super::super::state::HostRole;
    use super::*;

    fn name(text: &str) -> HostName {
        text.parse().expect("a name")
    }

    fn lab() -> Lab {
        let mut lab = Lab::empty(LabName::default(), "10.210.0.0/24".parse().expect("a range"));
        lab.grow(HostRole::Manager, 2).expect("grows");
        lab.grow(HostRole::Worker, 2).expect("grows");
        lab
    }

    #[test]
    fn a_partitioned_group_still_sees_itself() {
        let cuts = around(&lab(), &[name("m1"), name("w1")]);
        let text: Vec<_> = cuts.iter().map(|cut| format!("{}>{}", cut.from, cut.to)).collect();
        assert_eq!(text, ["m1>m2", "m1>w2", "m2>m1", "m2>w1", "w1>m2", "w1>w2", "w2>m1", "w2>w1"]);
    }

    #[test]
    fn the_machine_outside_has_a_port_too() {
        assert_eq!(port(&lab(), &name("outside")).expect("a port"), "uplink");
        assert_eq!(port(&lab(), &name("w2")).expect("a port"), "p102");
        assert!(port(&lab(), &name("w3")).is_err());
    }

    #[test]
    fn a_one_way_cut_leaves_the_way_back() {
        for (one_way, count) in [(true, 1), (false, 2)] {
            let mut lab = lab();
            cut(&mut lab, Cut { from: name("m1"), to: name("m2") }, one_way).expect("cuts");
            assert_eq!(lab.cuts.len(), count);
        }
    }
}
