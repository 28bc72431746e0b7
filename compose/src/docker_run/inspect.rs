//! Converts a container's `docker inspect` output to a Compose file.
//!
//! Input: the engine's JSON of the container and, if available, of its image: the image's defaults
//! are omitted. Deliberately absent: the container's data and its state.

use serde_json::Value as Json;

use super::{ConvertError, Converted, Draft, entry, list, map, text};
use crate::quantity::duration;
use crate::yaml::Value;

/// Converts a container to a Compose file.
///
/// # Errors
/// When the JSON is not that of one container.
pub fn inspected(container: &Json, image: Option<&Json>) -> Result<Converted, ConvertError> {
    let container = match container.as_array().map(Vec::as_slice) {
        Some([one]) => one,
        Some(_) => return Err(ConvertError::NotContainer),
        None => container,
    };
    let name = container["Config"]["Image"].as_str().unwrap_or_default();
    Ok(making(container, image)?.finish(name))
}

/// The service that the container would be.
pub(super) fn making(container: &Json, image: Option<&Json>) -> Result<Draft, ConvertError> {
    let config = &container["Config"];
    let name = config["Image"].as_str().ok_or(ConvertError::NotContainer)?;
    let own = image.map_or(&Json::Null, |image| &image.get(0).unwrap_or(image)["Config"]);
    let own_name = container["Name"].as_str().map(|n| n.trim_start_matches('/').to_owned());
    let mut made = Draft { name: own_name, keeps_volume_names: true, ..Draft::default() };
    made.set("image", text(name));
    process(&mut made, container, config, own);
    host(&mut made, &container["HostConfig"]);
    if wants_init(container) {
        made.set("init", Value::Bool(true));
    }
    ports(&mut made, &container["HostConfig"]["PortBindings"]);
    mounts(&mut made, container);
    networks(&mut made, container);
    health(&mut made, &config["Healthcheck"], &own["Healthcheck"]);
    Ok(made)
}

/// The command, its user and its working directory.
fn process(made: &mut Draft, container: &Json, config: &Json, own: &Json) {
    for (key, field) in [("entrypoint", "Entrypoint"), ("command", "Cmd")] {
        let words = strings(&config[field]);
        if config[field] != own[field] && !words.is_empty() {
            made.set(key, list(words.iter().map(|w| text(w)).collect()));
        }
    }
    let of_image = strings(&own["Env"]);
    // Defaults of every container, used when the image is unavailable.
    const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    for variable in strings(&config["Env"]) {
        if !of_image.contains(&variable) && variable != PATH {
            made.push("environment", text(&variable));
        }
    }
    for (key, field) in
        [("working_dir", "WorkingDir"), ("user", "User"), ("stop_signal", "StopSignal")]
    {
        if config[field] != own[field] {
            declared(made, key, &config[field]);
        }
    }
    declared(made, "domainname", &config["Domainname"]);
    // A task's is its network's, not a wish of its user.
    if config["Labels"]["swarmctl.task"].is_null() {
        declared(made, "mac_address", &config["MacAddress"]);
    }
    let id = container["Id"].as_str().unwrap_or("");
    let host = config["Hostname"].as_str().unwrap_or("");
    // By default the engine derives the host name from the container.
    if !host.is_empty() && !id.starts_with(host) && made.name.as_deref() != Some(host) {
        made.set("hostname", text(host));
    }
    flag(made, "tty", &config["Tty"]);
    flag(made, "stdin_open", &config["OpenStdin"]);
    if let Some(seconds) = config["StopTimeout"].as_i64() {
        made.set("stop_grace_period", text(&format!("{seconds}s")));
    }
    let known = own["Labels"].as_object();
    for (key, value) in config["Labels"].as_object().into_iter().flatten() {
        let set_by_tools = key.starts_with("com.docker.") || key.starts_with("swarmctl.");
        if !set_by_tools && known.and_then(|k| k.get(key)) != Some(value) {
            let value = value.as_str().unwrap_or("");
            made.push("labels", text(&format!("{key}={value}")));
        }
    }
}

/// Where the engine has its init, and a task's container the agent's in its place.
const INIT: &str = "/sbin/docker-init";

/// Every task's container has an init for the engine: one that waits for the network, and reaps
/// processes only if its user asked for that.
fn wants_init(container: &Json) -> bool {
    let host = &container["HostConfig"];
    let mut mounts = host["Mounts"].as_array().into_iter().flatten();
    let of_agent = mounts.find(|mount| is_agents(container, mount));
    host["Init"] == Json::Bool(true)
        && of_agent.is_none_or(|mount| {
            mount["Source"].as_str().is_some_and(|source| source.ends_with("/container-init"))
        })
}

fn is_agents(container: &Json, mount: &Json) -> bool {
    !container["Config"]["Labels"]["swarmctl.task"].is_null() && mount["Target"] == INIT
}

/// What the engine does for it.
fn host(made: &mut Draft, host: &Json) {
    let attempts = host["RestartPolicy"]["MaximumRetryCount"].as_i64().unwrap_or(0);
    match host["RestartPolicy"]["Name"].as_str() {
        Some("on-failure") if attempts > 0 => {
            made.set("restart", text(&format!("on-failure:{attempts}")))
        }
        Some(word @ ("always" | "unless-stopped" | "on-failure")) => {
            made.set("restart", text(word))
        }
        _ => {}
    }
    flag(made, "privileged", &host["Privileged"]);
    flag(made, "read_only", &host["ReadonlyRootfs"]);
    flag(made, "oom_kill_disable", &host["OomKillDisable"]);
    for (key, field) in [
        ("cap_add", "CapAdd"),
        ("cap_drop", "CapDrop"),
        ("dns", "Dns"),
        ("dns_search", "DnsSearch"),
        ("dns_opt", "DnsOptions"),
        ("extra_hosts", "ExtraHosts"),
        ("group_add", "GroupAdd"),
        ("security_opt", "SecurityOpt"),
        ("device_cgroup_rules", "DeviceCgroupRules"),
    ] {
        strings(&host[field]).iter().for_each(|item| made.push(key, text(item)));
    }
    declared(made, "pid", &host["PidMode"]);
    declared(made, "uts", &host["UTSMode"]);
    declared(made, "userns_mode", &host["UsernsMode"]);
    declared(made, "cgroup_parent", &host["CgroupParent"]);
    declared(made, "cpuset", &host["CpusetCpus"]);
    // These are there for every container.
    for (key, field, usual) in [
        ("ipc", "IpcMode", ["private", "shareable"]),
        ("cgroup", "CgroupnsMode", ["private", "host"]),
        ("runtime", "Runtime", ["runc", ""]),
    ] {
        let value = host[field].as_str().unwrap_or("");
        if !value.is_empty() && !usual.contains(&value) {
            made.set(key, text(value));
        }
    }
    for (key, field) in [
        ("mem_limit", "Memory"),
        ("mem_reservation", "MemoryReservation"),
        ("cpu_shares", "CpuShares"),
        ("cpu_period", "CpuPeriod"),
        ("cpu_quota", "CpuQuota"),
        ("cpu_rt_period", "CpuRealtimePeriod"),
        ("cpu_rt_runtime", "CpuRealtimeRuntime"),
        ("pids_limit", "PidsLimit"),
        ("oom_score_adj", "OomScoreAdj"),
    ] {
        if let Some(number) = host[field].as_i64().filter(|n| *n != 0) {
            made.set(key, Value::Int(number));
        }
    }
    let memory = host["Memory"].as_i64().unwrap_or(0);
    // The engine's default is twice the memory limit.
    if let Some(swap) =
        host["MemorySwap"].as_i64().filter(|s| *s != 0 && *s != memory.saturating_mul(2))
    {
        made.set("memswap_limit", Value::Int(swap));
    }
    if let Some(swappiness) = host["MemorySwappiness"].as_i64().filter(|s| *s >= 0) {
        made.set("mem_swappiness", Value::Int(swappiness));
    }
    if let Some(weight) = host["BlkioWeight"].as_i64().filter(|w| *w != 0) {
        made.set_under("blkio_config", "weight", Value::Int(weight));
    }
    if let Some(size) = host["ShmSize"].as_i64().filter(|s| *s != 0 && *s != 64 << 20) {
        made.set("shm_size", text(&size.to_string()));
    }
    if let Some(cpus) = host["NanoCpus"].as_f64().filter(|c| *c != 0.0) {
        made.set("cpus", Value::Float(cpus / 1e9));
    }
    for device in host["Devices"].as_array().into_iter().flatten() {
        let part = |key: &str| device[key].as_str().unwrap_or("").to_owned();
        let mut line = format!("{}:{}", part("PathOnHost"), part("PathInContainer"));
        if part("CgroupPermissions") != "rwm" {
            line.push_str(&format!(":{}", part("CgroupPermissions")));
        }
        made.push("devices", text(&line));
    }
    for (key, field) in
        [("sysctls", "Sysctls"), ("storage_opt", "StorageOpt"), ("annotations", "Annotations")]
    {
        for (name, value) in host[field].as_object().into_iter().flatten() {
            let value = text(value.as_str().unwrap_or(""));
            made.set_under(key, name, value);
        }
    }
    for (path, options) in host["Tmpfs"].as_object().into_iter().flatten() {
        let options = options.as_str().filter(|o| !o.is_empty());
        made.push("tmpfs", text(&options.map_or(path.clone(), |o| format!("{path}:{o}"))));
    }
    for limit in host["Ulimits"].as_array().into_iter().flatten() {
        let number = |key: &str| Value::Int(limit[key].as_i64().unwrap_or(0));
        let both = map([("soft", number("Soft")), ("hard", number("Hard"))]);
        made.set_under("ulimits", limit["Name"].as_str().unwrap_or(""), both);
    }
    logging(made, &host["LogConfig"]);
    if let Some(requests) = host["DeviceRequests"].as_array().filter(|r| !r.is_empty()) {
        made.notes.push(format!("write by hand as `gpus`: {}", Json::from(requests.clone())));
    }
}

fn logging(made: &mut Draft, log: &Json) {
    let driver = log["Type"].as_str().unwrap_or("");
    let options = log["Config"].as_object().filter(|o| !o.is_empty());
    if options.is_none() && matches!(driver, "" | "json-file") {
        return;
    }
    made.set_under("logging", "driver", text(driver));
    if let Some(options) = options {
        let map = options.iter().map(|(k, v)| (k.into(), entry(text(v.as_str().unwrap_or("")))));
        let map = Value::Map(map.collect());
        made.set_under("logging", "options", map);
    }
}

/// `{"80/tcp": [{"HostIp": "", "HostPort": "8080"}]}`
fn ports(made: &mut Draft, bindings: &Json) {
    for (port, hosts) in bindings.as_object().into_iter().flatten() {
        let (target, protocol) = port.split_once('/').unwrap_or((port, "tcp"));
        let suffix = if protocol == "tcp" { String::new() } else { format!("/{protocol}") };
        for host in hosts.as_array().into_iter().flatten() {
            let part = |key: &str| host[key].as_str().unwrap_or("");
            let line = match (part("HostIp"), part("HostPort")) {
                ("" | "0.0.0.0" | "::", "" | "0") => format!("{target}{suffix}"),
                ("" | "0.0.0.0" | "::", published) => format!("{published}:{target}{suffix}"),
                (address, published) if address.contains(':') => {
                    format!("[{address}]:{published}:{target}{suffix}")
                }
                (address, published) => format!("{address}:{published}:{target}{suffix}"),
            };
            made.push("ports", text(&line));
        }
    }
}

fn mounts(made: &mut Draft, container: &Json) {
    for bind in strings(&container["HostConfig"]["Binds"]) {
        made.volume(&bind);
    }
    let mounts = container["HostConfig"]["Mounts"].as_array().into_iter().flatten();
    for mount in mounts.filter(|mount| !is_agents(container, mount)) {
        let (volume, tmpfs) = (&mount["VolumeOptions"], &mount["TmpfsOptions"]);
        let word = |key: &str, value: &Json| format!("{key}={}", value.as_str().unwrap_or(""));
        let optional = |key, value: &Json| (!value.as_str()?.is_empty()).then(|| word(key, value));
        let positive = |value: &Json| value.as_i64().filter(|number| *number > 0);
        let words = [
            Some(word("type", &mount["Type"])),
            Some(word("target", &mount["Target"])),
            optional("source", &mount["Source"]),
            (mount["ReadOnly"] == true).then(|| "readonly".to_owned()),
            (volume["NoCopy"] == true).then(|| "volume-nocopy".to_owned()),
            positive(&tmpfs["Mode"]).map(|mode| format!("tmpfs-mode={mode:o}")),
            optional("bind-propagation", &mount["BindOptions"]["Propagation"]),
            optional("volume-subpath", &volume["Subpath"]),
            positive(&tmpfs["SizeBytes"]).map(|size| format!("tmpfs-size={size}")),
        ];
        made.mount(&Vec::from_iter(words.into_iter().flatten()).join(","));
    }
    strings(&container["HostConfig"]["VolumesFrom"]).iter().for_each(|from| {
        made.notes.push(format!("the volumes of the container `{from}` are not in the file"));
    });
}

fn networks(made: &mut Draft, container: &Json) {
    let mode = container["HostConfig"]["NetworkMode"].as_str().unwrap_or("");
    if mode.starts_with("container:") {
        made.notes.push(format!("`{mode}` is left out: a task has its own network"));
    } else if matches!(mode, "host" | "none") {
        made.network(mode);
    } else if let Some(joined) = container["NetworkSettings"]["Networks"].as_object() {
        joined.keys().for_each(|name| made.network(name));
    }
}

fn health(made: &mut Draft, check: &Json, own: &Json) {
    let test = strings(&check["Test"]);
    if test.is_empty() || check == own {
        return;
    }
    if test == ["NONE"] {
        made.set_under("healthcheck", "disable", Value::Bool(true));
        return;
    }
    let test = list(test.iter().map(|w| text(w)).collect());
    made.set_under("healthcheck", "test", test);
    for (key, field) in [
        ("interval", "Interval"),
        ("timeout", "Timeout"),
        ("start_period", "StartPeriod"),
        ("start_interval", "StartInterval"),
    ] {
        if let Some(nanos) = check[field].as_i64().filter(|n| *n > 0) {
            made.set_under("healthcheck", key, text(&duration::text(nanos)));
        }
    }
    if let Some(retries) = check["Retries"].as_i64().filter(|n| *n > 0) {
        made.set_under("healthcheck", "retries", Value::Int(retries));
    }
}

fn declared(made: &mut Draft, key: &str, value: &Json) {
    if let Some(value) = value.as_str().filter(|v| !v.is_empty()) {
        made.set(key, text(value));
    }
}

fn flag(made: &mut Draft, key: &str, value: &Json) {
    if value.as_bool() == Some(true) {
        made.set(key, Value::Bool(true));
    }
}

pub(super) fn strings(value: &Json) -> Vec<String> {
    // Old engines have a single text where newer ones have a list.
    if let Some(one) = value.as_str() {
        return vec![one.to_owned()];
    }
    let items = value.as_array().into_iter().flatten();
    items.filter_map(|i| i.as_str().map(str::to_owned)).collect()
}
