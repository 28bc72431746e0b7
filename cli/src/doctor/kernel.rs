//! Checks the kernel features that overlay networks need: vxlan, bridge, nftables.

use std::collections::BTreeMap;

use super::{Check, Topic, found_or};

const TOPIC: Topic = Topic("kernel");
/// Modules by their names in `/proc/modules`, and what needs them.
const MODULES: &[(&str, &str)] = &[
    ("vxlan", "networks across hosts"),
    ("bridge", "networks"),
    ("nf_tables", "virtual addresses of services"),
];

/// Whether a kernel feature is available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KernelPart {
    Here,
    Missing,
    /// Not loaded, and there is no list of available modules.
    Unknown,
}

/// The inputs of the kernel checks.
#[derive(Debug)]
pub(super) struct KernelFacts {
    pub release: String,
    pub parts: BTreeMap<&'static str, KernelPart>,
    /// Whether `nft` is installed.
    pub nft: bool,
}

impl KernelFacts {
    /// `lists_rules`: `nft` has listed the rules, so the kernel has nftables.
    pub(super) fn gather(lists_rules: bool) -> KernelFacts {
        let read = |path: &str| std::fs::read_to_string(path).ok();
        let release = read("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned();
        let loaded = read("/proc/modules").unwrap_or_default();
        let folder = format!("/lib/modules/{release}");
        let known = read(&format!("{folder}/modules.dep"))
            .map(|text| text + &read(&format!("{folder}/modules.builtin")).unwrap_or_default());
        let part = |name: &str| {
            let is_built_in = std::path::Path::new("/sys/module").join(name).exists();
            if is_built_in || (lists_rules && name == "nf_tables") {
                KernelPart::Here
            } else {
                find(name, &loaded, known.as_deref())
            }
        };
        let path = std::env::var_os("PATH").unwrap_or_default();
        let usual = ["/usr/sbin", "/sbin"].map(std::path::PathBuf::from);
        KernelFacts {
            parts: MODULES.iter().map(|(name, _)| (*name, part(name))).collect(),
            nft: std::env::split_paths(&path).chain(usual).any(|dir| dir.join("nft").is_file()),
            release,
        }
    }
}

/// `loaded` is the text of `/proc/modules`, `known` lists the files of all modules.
fn find(name: &str, loaded: &str, known: Option<&str>) -> KernelPart {
    if loaded.lines().any(|line| line.split(' ').next() == Some(name)) {
        return KernelPart::Here;
    }
    let Some(known) = known else { return KernelPart::Unknown };
    let modules = known.lines().filter_map(|it| it.split(':').next()?.rsplit('/').next());
    let mut modules = modules.filter_map(|file| Some(file.split(".ko").next()?.replace('-', "_")));
    if modules.any(|module| module == name) { KernelPart::Here } else { KernelPart::Missing }
}

pub(super) fn judge(facts: &KernelFacts) -> Vec<Check> {
    let mut checks = Vec::new();
    for (name, what) in MODULES {
        match facts.parts.get(name) {
            Some(KernelPart::Here) => {}
            Some(KernelPart::Missing) => checks.push(TOPIC.problem(
                format!("{} has no module {name}: no {what}", facts.release),
                "install the distribution's full kernel (Debian: linux-image-amd64 instead of -cloud-; Ubuntu: linux-modules-extra) and reboot",
            )),
            Some(KernelPart::Unknown) | None => checks.push(TOPIC.unknown(
                format!("module {name} is not loaded, and /lib/modules does not say whether it could be"),
            )),
        }
    }
    if !facts.nft {
        checks.push(TOPIC.problem("the program `nft` is not installed", "apt install nftables"));
    }
    found_or(checks, TOPIC.ok(format!("{} has vxlan, bridge and nftables", facts.release)))
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    #[test]
    fn a_module_is_there_when_it_is_loaded_or_can_be() {
        let known =
            "kernel/net/bridge/bridge.ko.xz: kernel/net/llc/llc.ko.xz\nkernel/net/nf-tables.ko\n";
        let loaded = "vxlan 155648 0 - Live 0x0\n";
        assert_eq!(find("vxlan", loaded, None), KernelPart::Here);
        assert_eq!(find("bridge", loaded, Some(known)), KernelPart::Here);
        assert_eq!(find("nf_tables", loaded, Some(known)), KernelPart::Here);
        assert_eq!(find("llc", loaded, Some(known)), KernelPart::Missing);
        assert_eq!(find("llc", loaded, None), KernelPart::Unknown);
    }

    #[test]
    fn kernel_check_reports_missing_and_unknown_features() {
        let with = |vxlan, nft| {
            let parts =
                [("vxlan", vxlan), ("bridge", KernelPart::Here), ("nf_tables", KernelPart::Here)];
            let facts = KernelFacts { release: "6.1.0".into(), parts: parts.into(), nft };
            judge(&facts).into_iter().map(|check| check.state).collect::<Vec<_>>()
        };
        assert_eq!(with(KernelPart::Here, true), [CheckState::Ok]);
        assert_eq!(with(KernelPart::Missing, true), [CheckState::Problem]);
        assert_eq!(with(KernelPart::Unknown, false), [CheckState::Unknown, CheckState::Problem]);
    }
}
