//! Every key of a service.

use super::extensions::extension;
use super::{
    ANY, BOOL, COUNT, DURATION, Field, INT, Merge, PAIRS, Shape, Short, SizeForm, TEXT,
    TEXT_OR_LIST, TEXT_SET, VARIABLES, ValueKind, WORD, WORDS_BY_KEY, build, deploy, field, mounts,
    shape,
};

/// A service.
pub const SERVICE: ValueKind = ValueKind::Object(&SERVICE_SHAPE);

/// The keys of a service.
pub const SERVICE_SHAPE: Shape = shape("a service", FIELDS);

const FIELDS: &[Field] = &[
    field("annotations", &PAIRS).to("TaskTemplate.ContainerSpec.Engine.Annotations"),
    field("attach", &BOOL).noted("nothing is attached to a terminal: see the logs"),
    field("blkio_config", &ValueKind::Object(&BLKIO)).to("TaskTemplate.ContainerSpec.Engine.Blkio"),
    field("build", &BUILD).noted("only `deploy --build` builds images"),
    field("cap_add", &TEXT_SET).to("TaskTemplate.ContainerSpec.CapabilityAdd"),
    field("cap_drop", &TEXT_SET).to("TaskTemplate.ContainerSpec.CapabilityDrop"),
    field("cgroup", &CGROUP).to("TaskTemplate.ContainerSpec.Engine.CgroupnsMode"),
    field("cgroup_parent", &TEXT).to("TaskTemplate.ContainerSpec.Engine.CgroupParent"),
    field("cgroupns_mode", &CGROUP).to("TaskTemplate.ContainerSpec.Engine.CgroupnsMode"),
    field("command", &ValueKind::Command)
        .to("TaskTemplate.ContainerSpec.Args")
        .merge(Merge::Replace),
    field("configs", &mounts::FILE_USES)
        .to("TaskTemplate.ContainerSpec.Configs")
        .merge(Merge::FileUses),
    field("container_name", &TEXT).noted(
        "others reach the service by this name; its container has it only in a plain file that mounts the Docker socket",
    ),
    field("cpu_count", &COUNT).noted("only Windows containers have it; use `cpus`"),
    field("cpu_percent", &ValueKind::Number).noted("only Windows containers have it; use `cpus`"),
    field("cpu_period", &ValueKind::Micros).to("TaskTemplate.ContainerSpec.Engine.CpuPeriod"),
    field("cpu_quota", &ValueKind::Micros).to("TaskTemplate.ContainerSpec.Engine.CpuQuota"),
    field("cpu_rt_period", &ValueKind::Micros)
        .to("TaskTemplate.ContainerSpec.Engine.CpuRealtimePeriod"),
    field("cpu_rt_runtime", &ValueKind::Micros)
        .to("TaskTemplate.ContainerSpec.Engine.CpuRealtimeRuntime"),
    field("cpu_shares", &COUNT).to("TaskTemplate.ContainerSpec.Engine.CpuShares"),
    field("cpus", &ValueKind::Cpus).to("TaskTemplate.Resources.Limits.NanoCPUs"),
    field("cpuset", &TEXT).to("TaskTemplate.ContainerSpec.Engine.CpusetCpus"),
    field("credential_spec", &ValueKind::Object(&CREDENTIAL))
        .to("TaskTemplate.ContainerSpec.Privileges.CredentialSpec"),
    field("depends_on", &DEPENDS_ON).to("DependsOn"),
    field("deploy", &ValueKind::Nullable(&DEPLOY)).to("Mode, TaskTemplate, UpdateConfig, Labels …"),
    field("develop", &ValueKind::Nullable(&DEVELOP)).noted("it is for work on one machine"),
    field("device_cgroup_rules", &TEXT_SET)
        .to("TaskTemplate.ContainerSpec.Engine.DeviceCgroupRules"),
    field("devices", &ValueKind::List(&DEVICE)).to("TaskTemplate.ContainerSpec.Engine.Devices").merge(Merge::ByPath(1)),
    field("dns", &TEXT_OR_LIST).to("TaskTemplate.ContainerSpec.DNSConfig.Nameservers"),
    field("dns_opt", &TEXT_SET).to("TaskTemplate.ContainerSpec.DNSConfig.Options"),
    field("dns_search", &TEXT_OR_LIST).to("TaskTemplate.ContainerSpec.DNSConfig.Search"),
    field("domainname", &TEXT).to("TaskTemplate.ContainerSpec.Engine.Domainname"),
    field("entrypoint", &ValueKind::Command)
        .to("TaskTemplate.ContainerSpec.Command")
        .keep_empty()
        .merge(Merge::Replace),
    field("env_file", &ValueKind::OneOrMore(&ENV_FILE)).used("its variables join `environment`"),
    field("environment", &VARIABLES).to("TaskTemplate.ContainerSpec.Env"),
    field("expose", &ValueKind::Set(&WORD))
        .noted("services on one network reach each other's every port"),
    field("extends", &EXTENDS).used("the other service's keys are the base of this one's"),
    field("external_links", &TEXT_SET).noted("share an `external` network, and give the other service `aliases` on it"),
    field("extra_hosts", &ValueKind::Hosts).to("TaskTemplate.ContainerSpec.Hosts"),
    field("gpus", &GPUS).to("TaskTemplate.ContainerSpec.Engine.DeviceRequests"),
    field("group_add", &ValueKind::Set(&WORD)).to("TaskTemplate.ContainerSpec.Groups"),
    field("healthcheck", &ValueKind::Object(&HEALTH))
        .to("TaskTemplate.ContainerSpec.Healthcheck")
        .merge(Merge::Health)
        .keep_empty(),
    field("hostname", &TEXT).to("TaskTemplate.ContainerSpec.Hostname"),
    field("image", &TEXT).to("TaskTemplate.ContainerSpec.Image"),
    field("init", &BOOL).to("TaskTemplate.ContainerSpec.Init").keep_empty(),
    field("ipc", &TEXT).to("TaskTemplate.ContainerSpec.Engine.IpcMode"),
    field("isolation", &TEXT).to("TaskTemplate.ContainerSpec.Isolation"),
    field("label_file", &TEXT_OR_LIST).used("its labels join `labels`"),
    field("labels", &PAIRS).to("TaskTemplate.ContainerSpec.Labels"),
    field("links", &TEXT_SET).to("TaskTemplate.Networks"),
    field("logging", &ValueKind::Object(&LOGGING))
        .to("TaskTemplate.LogDriver")
        .merge(Merge::Logging)
        .keep_empty(),
    field("mac_address", &TEXT).to("TaskTemplate.ContainerSpec.Engine.MacAddress"),
    field("mem_limit", &ValueKind::Size(SizeForm::Digits))
        .to("TaskTemplate.Resources.Limits.MemoryBytes"),
    field("mem_reservation", &ValueKind::Size(SizeForm::Digits))
        .to("TaskTemplate.Resources.Reservations.MemoryBytes"),
    field("mem_swappiness", &ValueKind::Int { min: -1, max: 100 })
        .to("TaskTemplate.ContainerSpec.Engine.MemorySwappiness")
        .keep_empty(),
    field("memswap_limit", &ValueKind::Size(SizeForm::OrUnlimited))
        .to("TaskTemplate.ContainerSpec.Engine.MemorySwap"),
    field("models", &MODELS)
        .noted("models are run by Docker Desktop's model runner, not by a cluster"),
    field("network_mode", &TEXT).to("TaskTemplate.ContainerSpec.Engine.NetworkMode"),
    field("networks", &NETWORKS).to("TaskTemplate.Networks"),
    field("oom_kill_disable", &BOOL).to("TaskTemplate.ContainerSpec.Engine.OomKillDisable"),
    field("oom_score_adj", &ValueKind::Int { min: -1000, max: 1000 })
        .to("TaskTemplate.ContainerSpec.OomScoreAdj"),
    field("pid", &ValueKind::Nullable(&TEXT)).to("TaskTemplate.ContainerSpec.Engine.PidMode"),
    field("pids_limit", &INT).to("TaskTemplate.Resources.Limits.Pids"),
    field("platform", &TEXT)
        .to("TaskTemplate.ContainerSpec.Engine.Platform, TaskTemplate.Placement.Platforms"),
    field("ports", &ValueKind::Ports).to("EndpointSpec.Ports").merge(Merge::Ports),
    field("post_start", &ValueKind::List(&HOOK)).to("TaskTemplate.ContainerSpec.Engine.PostStart"),
    field("pre_start", &ValueKind::List(&ANY))
        .refused("make it a service that others wait for: `service_completed_successfully`"),
    field("pre_stop", &ValueKind::List(&HOOK)).to("TaskTemplate.ContainerSpec.Engine.PreStop"),
    field("privileged", &BOOL).to("TaskTemplate.ContainerSpec.Engine.Privileged"),
    field("profiles", &TEXT_SET).used("whether the service takes part"),
    field("provider", &ValueKind::Object(&build::PROVIDER))
        .noted("a program on one machine provides it, not a container"),
    field("pull_policy", &TEXT).to("TaskTemplate.ContainerSpec.Engine.PullPolicy"),
    field("pull_refresh_after", &TEXT).noted("use `pull_policy`: `every_12h`, `daily`, `weekly`"),
    field("read_only", &BOOL).to("TaskTemplate.ContainerSpec.ReadOnly"),
    field("restart", &TEXT).to("TaskTemplate.RestartPolicy"),
    field("runtime", &TEXT).to("TaskTemplate.ContainerSpec.Engine.Runtime"),
    field("scale", &COUNT).to("Mode.Replicated.Replicas").keep_empty(),
    field("secrets", &mounts::FILE_USES)
        .to("TaskTemplate.ContainerSpec.Secrets")
        .merge(Merge::FileUses),
    field("security_opt", &TEXT_SET).to("TaskTemplate.ContainerSpec.Engine.SecurityOpt"),
    field("shm_size", &ValueKind::Size(SizeForm::AsGiven))
        .to("TaskTemplate.ContainerSpec.Engine.ShmSize"),
    field("stdin_open", &BOOL).to("TaskTemplate.ContainerSpec.OpenStdin"),
    field("stop_grace_period", &DURATION)
        .to("TaskTemplate.ContainerSpec.StopGracePeriod")
        .keep_empty(),
    field("stop_signal", &TEXT).to("TaskTemplate.ContainerSpec.StopSignal"),
    field("storage_opt", &WORDS_BY_KEY).to("TaskTemplate.ContainerSpec.Engine.StorageOpt"),
    field("sysctls", &PAIRS).to("TaskTemplate.ContainerSpec.Sysctls"),
    field("tmpfs", &TEXT_OR_LIST).to("TaskTemplate.ContainerSpec.Engine.Tmpfs").merge(Merge::ByPath(0)),
    field("tty", &BOOL).to("TaskTemplate.ContainerSpec.TTY"),
    field("ulimits", &ULIMITS).to("TaskTemplate.ContainerSpec.Ulimits"),
    field("use_api_socket", &BOOL).to("TaskTemplate.ContainerSpec.Mounts"),
    field("user", &TEXT).to("TaskTemplate.ContainerSpec.User"),
    field("userns_mode", &TEXT).to("TaskTemplate.ContainerSpec.Engine.UsernsMode"),
    field("uts", &TEXT).to("TaskTemplate.ContainerSpec.Engine.UtsMode"),
    field("volume_driver", &TEXT).noted("give the volume its driver in the section `volumes`"),
    field("volumes", &ValueKind::List(&mounts::MOUNT))
        .to("TaskTemplate.ContainerSpec.Mounts")
        .merge(Merge::Mounts),
    field("volumes_from", &TEXT_SET).to("TaskTemplate.ContainerSpec.Mounts"),
    field("working_dir", &TEXT).to("TaskTemplate.ContainerSpec.Dir"),
    extension("x-probes"),
];

const BUILD: ValueKind = ValueKind::Short(Short::Key("context"), &ValueKind::Object(&build::BUILD));
const DEPLOY: ValueKind = ValueKind::Object(&deploy::DEPLOY);
const DEVELOP: ValueKind = ValueKind::Object(&build::DEVELOP);
const CGROUP: ValueKind = ValueKind::OneOf(&["host", "private"]);
const EXTENDS: ValueKind =
    ValueKind::Short(Short::Key("service"), &ValueKind::Object(&EXTENDS_SHAPE));
const EXTENDS_SHAPE: Shape =
    shape("extends", &[field("service", &TEXT), field("file", &TEXT)]).required(&["service"]);
const DEVICE: ValueKind = ValueKind::Short(Short::Device, &ValueKind::Text);
const GPUS: ValueKind = ValueKind::Short(Short::Gpus, &ValueKind::List(&deploy::DEVICE_REQUEST));

const BLKIO: Shape = shape(
    "blkio_config",
    &[
        field("device_read_bps", &RATES).to("BlkioDeviceReadBps"),
        field("device_read_iops", &RATES).to("BlkioDeviceReadIOps"),
        field("device_write_bps", &RATES).to("BlkioDeviceWriteBps"),
        field("device_write_iops", &RATES).to("BlkioDeviceWriteIOps"),
        field("weight", &ValueKind::Int { min: 0, max: 1000 }).to("BlkioWeight"),
        field("weight_device", &ValueKind::List(&WEIGHT)).to("BlkioWeightDevice"),
    ],
);
const RATES: ValueKind = ValueKind::List(&RATE);
const RATE: ValueKind = ValueKind::Object(&shape(
    "blkio_config",
    &[
        field("path", &TEXT).to("Path"),
        field("rate", &ValueKind::Size(SizeForm::Number)).to("Rate"),
    ],
));
const WEIGHT: ValueKind = ValueKind::Object(&shape(
    "weight_device",
    &[
        field("path", &TEXT).to("Path"),
        field("weight", &ValueKind::Int { min: 0, max: 1000 }).to("Weight"),
    ],
));

const CREDENTIAL: Shape = shape(
    "credential_spec",
    &[
        field("config", &TEXT).to("Config"),
        field("file", &TEXT).to("File"),
        field("registry", &TEXT).to("Registry"),
    ],
);

const DEPENDS_ON: ValueKind = ValueKind::Short(Short::DependsOn, &ValueKind::Named(&DEPENDENCY));
const DEPENDENCY: ValueKind = ValueKind::Object(&DEPENDENCY_SHAPE);
const DEPENDENCY_SHAPE: Shape = shape(
    "depends_on",
    &[
        field(
            "condition",
            &ValueKind::OneOf(&[
                "service_started",
                "service_healthy",
                "service_completed_successfully",
            ]),
        )
        .to("Condition"),
        field("restart", &BOOL).to("Restart"),
        field("required", &BOOL).to("Optional").keep_empty(),
    ],
)
.required(&["condition"]);

const ENV_FILE: ValueKind =
    ValueKind::Short(Short::Key("path"), &ValueKind::Object(&ENV_FILE_SHAPE));
const ENV_FILE_SHAPE: Shape = shape(
    "env_file",
    &[
        field("path", &TEXT),
        field("required", &BOOL).keep_empty(),
        field("format", &ValueKind::OneOf(&["raw"])),
    ],
)
.required(&["path"]);

const HEALTH: Shape = shape(
    "healthcheck",
    &[
        field("test", &ValueKind::HealthTest).to("Test").merge(Merge::Replace),
        field("interval", &DURATION).to("Interval").keep_empty(),
        field("timeout", &DURATION).to("Timeout").keep_empty(),
        field("retries", &COUNT).to("Retries").keep_empty(),
        field("start_period", &DURATION).to("StartPeriod").keep_empty(),
        field("start_interval", &DURATION).to("StartInterval").keep_empty(),
        field("disable", &BOOL).to("Test"),
    ],
);

const LOGGING: Shape = shape(
    "logging",
    &[field("driver", &TEXT).to("Name"), field("options", &ValueKind::Map(&OPTION)).to("Options")],
);
const OPTION: ValueKind = ValueKind::WordOrEmpty;

const MODELS: ValueKind = ValueKind::Short(Short::Names, &ValueKind::Named(&MODEL_USE));
const MODEL_USE: ValueKind = ValueKind::Nullable(&MODEL_USE_OBJECT);
const MODEL_USE_OBJECT: ValueKind = ValueKind::Object(&build::MODEL_USE);

const NETWORKS: ValueKind = ValueKind::Short(Short::Names, &ValueKind::Named(&NETWORK_USE));
const NETWORK_USE: ValueKind = ValueKind::Nullable(&NETWORK_USE_OBJECT);
const NETWORK_USE_OBJECT: ValueKind = ValueKind::Object(&shape(
    "networks",
    &[
        field("aliases", &TEXT_SET).to("Aliases").merge(Merge::Replace),
        field("driver_opts", &WORDS_BY_KEY).to("DriverOpts"),
        field("ipv4_address", &TEXT).used("it becomes the service's virtual address"),
        field("ipv6_address", &TEXT).noted("networks have no IPv6 addresses"),
        field("link_local_ips", &TEXT_SET).noted("tasks get their addresses from the network"),
        field("mac_address", &TEXT).to("TaskTemplate.ContainerSpec.Engine.MacAddress"),
        field("interface_name", &TEXT).noted("interfaces are named by the engine"),
        field("priority", &ValueKind::Number)
            .noted("networks are joined in the order of their names"),
        field("gw_priority", &ValueKind::Number).noted("the way out is chosen by the node"),
    ],
));

const HOOK: ValueKind = ValueKind::Object(&HOOK_SHAPE);
const HOOK_SHAPE: Shape = shape(
    "hooks",
    &[
        field("command", &ValueKind::HookCommand).to("Command"),
        field("user", &TEXT).to("User"),
        field("privileged", &BOOL).to("Privileged"),
        field("working_dir", &TEXT).to("WorkingDir"),
        field("environment", &VARIABLES).to("Env"),
    ],
)
.required(&["command"]);

/// Resource limits by name.
pub const ULIMITS: ValueKind = ValueKind::Map(&ULIMIT);
const ULIMIT: ValueKind = ValueKind::Short(Short::Ulimit, &ANY);
/// The long form of a limit.
pub const ULIMIT_SHAPE: Shape = shape(
    "ulimits",
    &[field("soft", &INT).to("Soft").keep_empty(), field("hard", &INT).to("Hard").keep_empty()],
)
.required(&["soft", "hard"]);
