//! The options of `docker run`, and where each goes in a Compose file.

use crate::nearest::nearest;

/// One option.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    pub name: &'static str,
    pub letter: Option<char>,
    pub takes_value: bool,
    pub to: ComposeTarget,
}

/// The Compose key that an option maps to.
#[derive(Clone, Copy, Debug)]
pub(super) enum ComposeTarget {
    /// A string under this key.
    Text(&'static str),
    Int(&'static str),
    Bool(&'static str),
    /// A further item of this list.
    Item(&'static str),
    /// A string under a key under a key.
    Under(&'static str, &'static str),
    /// A number of seconds.
    Seconds(&'static str),
    Retries,
    NoHealth,
    LogOption,
    Ulimit,
    Gpus,
    Volume,
    Mount,
    Network,
    Alias,
    Name,
    /// Nowhere, for this reason.
    Nothing(&'static str),
}

const fn value(name: &'static str, to: ComposeTarget) -> Flag {
    Flag { name, letter: None, takes_value: true, to }
}

const fn switch(name: &'static str, to: ComposeTarget) -> Flag {
    Flag { name, letter: None, takes_value: false, to }
}

const fn or(flag: Flag, letter: char) -> Flag {
    Flag { letter: Some(letter), ..flag }
}

/// The option of this name.
pub(super) fn long(name: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|f| f.name == name)
}

/// The option of this letter.
pub(super) fn short(letter: char) -> Option<&'static Flag> {
    FLAGS.iter().find(|f| f.letter == Some(letter))
}

/// The option that was perhaps meant.
pub(super) fn near(name: &str) -> Option<String> {
    nearest(name, FLAGS.iter().map(|f| f.name)).map(|n| format!("--{n}"))
}

static FLAGS: &[Flag] = &[
    value("add-host", ComposeTarget::Item("extra_hosts")),
    value("annotation", ComposeTarget::Item("annotations")),
    or(value("attach", ComposeTarget::Nothing("nothing is attached to a terminal")), 'a'),
    value("blkio-weight", ComposeTarget::Under("blkio_config", "weight")),
    value("cap-add", ComposeTarget::Item("cap_add")),
    value("cap-drop", ComposeTarget::Item("cap_drop")),
    value("cgroup-parent", ComposeTarget::Text("cgroup_parent")),
    value("cgroupns", ComposeTarget::Text("cgroup")),
    value("cidfile", ComposeTarget::Nothing("a task's container is found by its service")),
    value("cpu-period", ComposeTarget::Int("cpu_period")),
    value("cpu-quota", ComposeTarget::Int("cpu_quota")),
    value("cpu-rt-period", ComposeTarget::Int("cpu_rt_period")),
    value("cpu-rt-runtime", ComposeTarget::Int("cpu_rt_runtime")),
    or(value("cpu-shares", ComposeTarget::Int("cpu_shares")), 'c'),
    value("cpus", ComposeTarget::Text("cpus")),
    value("cpuset-cpus", ComposeTarget::Text("cpuset")),
    value("cpuset-mems", ComposeTarget::Nothing("Compose has no key for it")),
    or(switch("detach", ComposeTarget::Nothing("services always run in the background")), 'd'),
    value("detach-keys", ComposeTarget::Nothing("nothing is attached to a terminal")),
    value("device", ComposeTarget::Item("devices")),
    value("device-cgroup-rule", ComposeTarget::Item("device_cgroup_rules")),
    switch("disable-content-trust", ComposeTarget::Nothing("it concerns pulling by hand")),
    value("dns", ComposeTarget::Item("dns")),
    value("dns-option", ComposeTarget::Item("dns_opt")),
    value("dns-opt", ComposeTarget::Item("dns_opt")),
    value("dns-search", ComposeTarget::Item("dns_search")),
    value("domainname", ComposeTarget::Text("domainname")),
    value("entrypoint", ComposeTarget::Item("entrypoint")),
    or(value("env", ComposeTarget::Item("environment")), 'e'),
    value("env-file", ComposeTarget::Item("env_file")),
    value("expose", ComposeTarget::Item("expose")),
    value("gpus", ComposeTarget::Gpus),
    value("group-add", ComposeTarget::Item("group_add")),
    value("health-cmd", ComposeTarget::Under("healthcheck", "test")),
    value("health-interval", ComposeTarget::Under("healthcheck", "interval")),
    value("health-retries", ComposeTarget::Retries),
    value("health-start-interval", ComposeTarget::Under("healthcheck", "start_interval")),
    value("health-start-period", ComposeTarget::Under("healthcheck", "start_period")),
    value("health-timeout", ComposeTarget::Under("healthcheck", "timeout")),
    or(value("hostname", ComposeTarget::Text("hostname")), 'h'),
    switch("init", ComposeTarget::Bool("init")),
    or(switch("interactive", ComposeTarget::Bool("stdin_open")), 'i'),
    value("ip", ComposeTarget::Nothing("tasks get their addresses from the network: use names")),
    value("ip6", ComposeTarget::Nothing("tasks get their addresses from the network: use names")),
    value("ipc", ComposeTarget::Text("ipc")),
    value("isolation", ComposeTarget::Text("isolation")),
    or(value("label", ComposeTarget::Item("labels")), 'l'),
    value("label-file", ComposeTarget::Item("label_file")),
    value("link", ComposeTarget::Nothing("services on one network find each other by name")),
    value("log-driver", ComposeTarget::Under("logging", "driver")),
    value("log-opt", ComposeTarget::LogOption),
    value("mac-address", ComposeTarget::Text("mac_address")),
    or(value("memory", ComposeTarget::Text("mem_limit")), 'm'),
    value("memory-reservation", ComposeTarget::Text("mem_reservation")),
    value("memory-swap", ComposeTarget::Text("memswap_limit")),
    value("memory-swappiness", ComposeTarget::Int("mem_swappiness")),
    value("mount", ComposeTarget::Mount),
    value("name", ComposeTarget::Name),
    value("net", ComposeTarget::Network),
    value("network", ComposeTarget::Network),
    value("net-alias", ComposeTarget::Alias),
    value("network-alias", ComposeTarget::Alias),
    switch("no-healthcheck", ComposeTarget::NoHealth),
    switch("oom-kill-disable", ComposeTarget::Bool("oom_kill_disable")),
    value("oom-score-adj", ComposeTarget::Int("oom_score_adj")),
    value("pid", ComposeTarget::Text("pid")),
    value("pids-limit", ComposeTarget::Int("pids_limit")),
    value("platform", ComposeTarget::Text("platform")),
    switch("privileged", ComposeTarget::Bool("privileged")),
    or(value("publish", ComposeTarget::Item("ports")), 'p'),
    or(switch("publish-all", ComposeTarget::Nothing("name the ports to publish")), 'P'),
    value("pull", ComposeTarget::Text("pull_policy")),
    or(switch("quiet", ComposeTarget::Nothing("it concerns the command's own output")), 'q'),
    switch("read-only", ComposeTarget::Bool("read_only")),
    value("restart", ComposeTarget::Text("restart")),
    switch("rm", ComposeTarget::Nothing("ended tasks are cleaned up by the cluster")),
    value("runtime", ComposeTarget::Text("runtime")),
    value("security-opt", ComposeTarget::Item("security_opt")),
    value("shm-size", ComposeTarget::Text("shm_size")),
    switch("sig-proxy", ComposeTarget::Nothing("nothing is attached to a terminal")),
    value("stop-signal", ComposeTarget::Text("stop_signal")),
    value("stop-timeout", ComposeTarget::Seconds("stop_grace_period")),
    value("storage-opt", ComposeTarget::Nothing("write it by hand as `storage_opt`")),
    value("sysctl", ComposeTarget::Item("sysctls")),
    value("tmpfs", ComposeTarget::Item("tmpfs")),
    or(switch("tty", ComposeTarget::Bool("tty")), 't'),
    value("ulimit", ComposeTarget::Ulimit),
    switch("use-api-socket", ComposeTarget::Bool("use_api_socket")),
    or(value("user", ComposeTarget::Text("user")), 'u'),
    value("userns", ComposeTarget::Text("userns_mode")),
    value("uts", ComposeTarget::Text("uts")),
    or(value("volume", ComposeTarget::Volume), 'v'),
    value(
        "volume-driver",
        ComposeTarget::Nothing("give the volume its driver in the section `volumes`"),
    ),
    value("volumes-from", ComposeTarget::Item("volumes_from")),
    or(value("workdir", ComposeTarget::Text("working_dir")), 'w'),
];
