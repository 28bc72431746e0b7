//! The settings that a deployer may use. Everything else needs a grant, also a field that is added
//! to the specs later.

use std::collections::BTreeSet;

use model::access::{Grant, GrantKind};
use model::spec::{
    CURRENT_VERSION_LABEL, ContainerSpec, EngineOptions, Labels, MTU_OPTION, Mount, NetworkSpec,
    ONE_OFF_LABEL, Privileges, SeLinuxContext, TaskSpec, VERSION_OF_LABEL,
};
use model::{exclusive, lease, probe};
use serde::Serialize;
use serde_json::Value;

const TASK: &str =
    "ContainerSpec Resources RestartPolicy Placement Networks LogDriver ForceUpdate Runtime";

/// The engine accepts only the sysctls of the container's own namespaces.
const CONTAINER: &str = "Image Labels Command Args Hostname Env Dir User Groups Privileges Init \
    StopSignal TTY OpenStdin ReadOnly Mounts StopGracePeriod Healthcheck Hosts DNSConfig Secrets \
    Configs Isolation Sysctls CapabilityAdd CapabilityDrop Ulimits OomScoreAdj Engine";

const ENGINE: &str = "PullPolicy Platform Domainname NetworkMode Devices SecurityOpt ShmSize \
    IpcMode CgroupnsMode Tmpfs CpuShares CpuPeriod CpuQuota CpusetCpus MemorySwap \
    MemorySwappiness BlkioWeight PostStart PreStop";

const MOUNT: &str =
    "Type Source Target ReadOnly Consistency BindOptions VolumeOptions ImageOptions TmpfsOptions";

/// Those that every container has, which a spec adds back after dropping all.
const DEFAULT_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD \
    NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";

/// The others connect from the host.
const LOG_DRIVERS: [&str; 5] = ["", "journald", "json-file", "local", "none"];

/// Reading these tells only the host's time zone.
const TIME_ZONE_PATHS: [&str; 3] = ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"];

/// The grants that a spec needs.
#[derive(Default)]
pub(super) struct Needs(pub(super) BTreeSet<Grant>);

impl Needs {
    pub(super) fn add(&mut self, kind: GrantKind, value: &str) {
        self.0.insert(Grant::new(kind, value));
    }

    pub(super) fn setting_if(&mut self, is_used: bool, name: &str) {
        if is_used {
            self.add(GrantKind::Setting, name);
        }
    }

    /// Even an empty value counts: `MaskedPaths: []` exposes the host's `/proc`.
    fn only_fields(&mut self, prefix: &str, value: &impl Serialize, allowed: &str) {
        let Ok(Value::Object(fields)) = serde_json::to_value(value) else { return };
        for (name, _) in fields.iter().filter(|(_, value)| !value.is_null()) {
            self.setting_if(!allowed.split(' ').any(|it| it == name), &format!("{prefix}{name}"));
        }
    }

    /// Our own labels steer agents and the ingress.
    fn only_labels(&mut self, labels: &Labels, allowed: &[&str]) {
        for key in labels.keys().filter(|key| key.starts_with("swarmctl.")) {
            self.setting_if(!allowed.iter().any(|it| key.starts_with(it)), key);
        }
    }

    /// Traefik's routers, services and middlewares share one namespace.
    pub(super) fn traefik_labels(&mut self, labels: &Labels) {
        let is_definition = |key: String| key.starts_with("traefik.") && key != "traefik.enable";
        let has_any = labels.keys().any(|key| is_definition(key.to_ascii_lowercase()));
        self.setting_if(has_any, "TraefikLabels");
    }

    pub(super) fn file_labels(&mut self, labels: &Labels) {
        self.only_labels(labels, &[VERSION_OF_LABEL, CURRENT_VERSION_LABEL]);
    }

    pub(super) fn network_settings(&mut self, spec: &NetworkSpec) {
        self.only_labels(&spec.labels, &[]);
        self.setting_if(spec.ingress, "Network.Ingress");
        // It could cover the addresses of hosts.
        self.setting_if(spec.ipam.as_ref().is_some_and(|it| !it.config.is_empty()), "Network.IPAM");
        self.only_fields("Network.", &spec.options, &format!("encrypted {MTU_OPTION}"));
    }

    pub(super) fn task_settings(&mut self, task: &TaskSpec) {
        self.only_fields("", task, TASK);
        let driver = task.log_driver.as_ref().map_or("", |it| &it.name);
        self.setting_if(!LOG_DRIVERS.contains(&driver), &format!("LogDriver.{driver}"));
        let reserved = task.resources.as_ref().and_then(|it| it.reservations.as_ref());
        let has_generic = reserved.is_some_and(|it| !it.generic_resources.is_empty());
        self.setting_if(has_generic, "GenericResources");
        task.container_spec.iter().for_each(|it| self.container(it));
    }

    fn container(&mut self, container: &ContainerSpec) {
        self.only_fields("", container, CONTAINER);
        let allowed = [probe::LABEL_PREFIX, exclusive::LABEL_PREFIX, lease::LABEL, ONE_OFF_LABEL];
        self.only_labels(&container.labels, &allowed);
        self.traefik_labels(&container.labels);
        self.setting_if(container.oom_score_adj < 0, "OomScoreAdj");
        let added = container.capability_add.iter().map(|it| Grant::new(GrantKind::Capability, it));
        self.0.extend(
            added.filter(|it| !DEFAULT_CAPABILITIES.split(' ').any(|name| name == it.value)),
        );
        container.privileges.iter().for_each(|it| self.privileges(it));
        container.engine.iter().for_each(|it| self.engine(it));
        container.mounts.iter().for_each(|it| self.mount(it));
    }

    fn privileges(&mut self, privileges: &Privileges) {
        self.only_fields("", privileges, "SELinuxContext Seccomp AppArmor NoNewPrivileges");
        let selinux = privileges.selinux_context.as_ref();
        let has_context = selinux.is_some_and(|it| *it != SeLinuxContext::default());
        self.setting_if(has_context, "SELinuxContext");
        for (name, mode) in [("Seccomp", &privileges.seccomp), ("AppArmor", &privileges.app_armor)]
        {
            let Some(mode) = mode else { continue };
            let is_default = ["", "default"].contains(&&*mode.mode) && mode.profile.is_empty();
            self.setting_if(!is_default, name);
        }
    }

    fn engine(&mut self, engine: &EngineOptions) {
        self.only_fields("", engine, ENGINE);
        let mut hooks = engine.post_start.iter().chain(&engine.pre_stop);
        self.setting_if(hooks.any(|it| it.privileged), "Privileged");
        let only_restricts =
            engine.security_opt.iter().all(|it| it.starts_with("no-new-privileges"));
        self.setting_if(!only_restricts, "SecurityOpt");
        self.setting_if(!["", "none", "private"].contains(&&*engine.ipc_mode), "IpcMode");
        self.setting_if(!["", "private"].contains(&&*engine.cgroupns_mode), "CgroupnsMode");
        if !["", "none"].contains(&&*engine.network_mode) {
            self.add(GrantKind::Network, &engine.network_mode);
        }
        engine.devices.iter().for_each(|it| self.add(GrantKind::Device, &it.path_on_host));
    }

    fn mount(&mut self, mount: &Mount) {
        self.only_fields("Mount.", mount, MOUNT);
        let bind = mount.bind_options.as_ref();
        self.only_fields(
            "Mount.",
            &bind,
            "Propagation NonRecursive CreateMountpoint IfNew Permissions",
        );
        self.only_fields("Mount.", &mount.volume_options, "NoCopy Labels Subpath DriverConfig");
        let is_shared = bind.is_some_and(|it| it.propagation.ends_with("shared"));
        self.setting_if(is_shared, "Mount.Propagation");
        // With options, the local driver mounts any path or device of the host.
        let driver = mount.volume_options.as_ref().and_then(|it| it.driver_config.as_ref());
        self.setting_if(
            driver.is_some_and(|it| !["", "local"].contains(&&*it.name) || !it.options.is_empty()),
            "Mount.DriverConfig",
        );
        let is_harmless = mount.read_only && TIME_ZONE_PATHS.contains(&&*mount.source);
        if !is_harmless && !["volume", "tmpfs", "image"].contains(&&*mount.r#type) {
            // A colon in the source must not pass for the mode.
            let source = mount.source.replace(':', "%3A");
            self.add(GrantKind::HostPath, &(source + if mount.read_only { ":ro" } else { "" }));
        }
    }
}
