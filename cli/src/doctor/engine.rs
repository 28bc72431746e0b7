//! Checks the Docker Engine: whether it responds, its version, and settings that matter to a
//! cluster.

use serde_json::Value;

use super::host::HostFacts;
use super::{Check, Topic, found_or};

/// The oldest engine that is tested.
const MIN_VERSION: (u32, u32) = (20, 10);
const TOPIC: Topic = Topic("engine");
const SETTINGS: Topic = Topic("engine settings");

/// The inputs of the engine checks.
#[derive(Debug)]
pub(super) struct EngineFacts {
    /// Its `GET /info`.
    pub info: Result<Value, String>,
    /// `daemon.json` (null if absent), or the read error.
    pub file: Result<Value, String>,
    /// The arguments of `dockerd`.
    pub flags: Vec<String>,
}

impl EngineFacts {
    pub(super) fn gather(host: &HostFacts) -> EngineFacts {
        let flags = dockerd().unwrap_or_default();
        let named = flags.iter().enumerate().find_map(|(i, flag)| match flag.as_str() {
            "--config-file" => flags.get(i + 1).cloned(),
            flag => flag.strip_prefix("--config-file=").map(str::to_owned),
        });
        let path = named.unwrap_or_else(|| String::from("/etc/docker/daemon.json"));
        let file = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Value::Null),
            Err(error) => Err(format!("{path}: {error}")),
            Ok(text) if text.trim().is_empty() => Ok(Value::Null),
            Ok(text) => serde_json::from_str(&text).map_err(|error| format!("{path}: {error}")),
        };
        EngineFacts { info: host.engine.clone(), file, flags }
    }

    /// Whether a flag or the file sets a boolean option to `to`.
    fn is_set(&self, key: &str, to: bool) -> bool {
        let flag = format!("--{key}");
        let value = self.flags.iter().find_map(|given| match given.strip_prefix(&flag)? {
            "" => Some(true),
            rest => rest.strip_prefix('=')?.parse().ok(),
        });
        let in_file = || self.file.as_ref().ok().and_then(|file| file.get(key)?.as_bool());
        value.or_else(in_file) == Some(to)
    }
}

/// The arguments of the engine's process.
fn dockerd() -> Option<Vec<String>> {
    let processes = std::fs::read_dir("/proc").ok()?.flatten();
    let is_engine = |path: &std::path::Path| {
        std::fs::read_to_string(path.join("comm")).is_ok_and(|name| name.trim() == "dockerd")
    };
    let process = processes.map(|entry| entry.path()).find(|path| is_engine(path))?;
    let line = std::fs::read_to_string(process.join("cmdline")).ok()?;
    Some(line.split('\0').skip(1).map(str::to_owned).collect())
}

pub(super) fn judge(facts: &EngineFacts) -> Vec<Check> {
    let info = match &facts.info {
        Ok(info) => info,
        Err(why) => {
            let cure = "systemctl start docker; why it stopped: journalctl -u docker";
            return vec![TOPIC.problem(format!("does not answer: {why}"), cure)];
        }
    };
    let version = info.get("ServerVersion").and_then(Value::as_str).unwrap_or_default();
    let mut numbers = version.split('.').map(|part| part.parse().unwrap_or(0));
    let short: (u32, u32) = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    let engine = if short < MIN_VERSION {
        TOPIC.problem(format!("Docker {version} is too old"), "install 20.10 or later")
    } else {
        TOPIC.ok(format!("Docker {version}"))
    };
    let options = info["SecurityOptions"].as_array().into_iter().flatten();
    let options = options.filter_map(|it| it.as_str()?.strip_prefix("name=")?.split(',').next());
    let has = |name: &str| options.clone().any(|option| option == name);
    let mut checks = Vec::new();
    if has("rootless") {
        checks.push(SETTINGS.problem(
            "the engine is rootless: it cannot use the cluster's networks",
            "run the system's engine; with \"userns-remap\" in daemon.json root of a container is nobody on the host there too",
        ));
    }
    let swarm = info["Swarm"]["LocalNodeState"].as_str();
    if matches!(swarm, Some("active" | "pending" | "error" | "locked")) {
        checks.push(SETTINGS.problem(
            "the engine itself is in a Docker swarm, which uses the same ports",
            "move its services with `swarmctl takeover`, which uses other ports, and end it with `--finish` (docs/guides/migrating-from-swarm.md)",
        ));
    }
    if info["MemoryLimit"] == false {
        checks.push(SETTINGS.warning(
            "the kernel has no memory cgroup: memory is neither limited nor measured",
            "add cgroup_enable=memory to the kernel's command line, and reboot",
        ));
    }
    if facts.is_set("iptables", false) {
        checks.push(SETTINGS.warning(
            "\"iptables\": false: containers reach nothing outside the cluster unless you write the rules yourself",
            "remove it from daemon.json and restart the engine",
        ));
    }
    if facts.is_set("init", true) {
        checks.push(SETTINGS.warning(
            "\"init\": true has no effect on tasks with a network of the cluster",
            "write `init: true` in the services that need it, and remove it from daemon.json",
        ));
    }
    if let Err(why) = &facts.file {
        checks.push(SETTINGS.unknown(format!("cannot be read: {why}")));
    }
    let restart = if info["LiveRestoreEnabled"] == true {
        "containers keep running while the engine restarts (live-restore)"
    } else {
        "a restart of the engine restarts its containers: drain the node first, or set live-restore"
    };
    let remap = if has("userns") { "; userns-remap is supported" } else { "" };
    [vec![engine], found_or(checks, SETTINGS.ok(format!("{restart}{remap}")))].concat()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::CheckState;
    use super::*;

    fn facts(info: Value, file: Value, flags: &[&str]) -> EngineFacts {
        let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
        EngineFacts { info: Ok(info), file: Ok(file), flags }
    }

    fn states(facts: &EngineFacts) -> Vec<CheckState> {
        judge(facts).into_iter().map(|check| check.state).collect()
    }

    #[test]
    fn usual_engines_are_right_and_old_or_silent_ones_are_not() {
        for version in ["20.10.24+dfsg1", "26.1.5", "29.0.0-rc.1"] {
            let usual = facts(json!({"ServerVersion": version}), Value::Null, &[]);
            assert_eq!(states(&usual), [CheckState::Ok, CheckState::Ok], "{version}");
        }
        let old = facts(json!({"ServerVersion": "19.03.9"}), Value::Null, &[]);
        assert_eq!(states(&old)[0], CheckState::Problem);
        let silent =
            EngineFacts { info: Err("refused".into()), file: Ok(Value::Null), flags: vec![] };
        assert_eq!(states(&silent), [CheckState::Problem]);
    }

    #[test]
    fn settings_count_from_the_file_and_before_it_from_flags() {
        let info = json!({"ServerVersion": "28.5.1"});
        let file = json!({"iptables": false, "init": true});
        let both = facts(info.clone(), file.clone(), &[]);
        assert_eq!(states(&both), [CheckState::Ok, CheckState::Warning, CheckState::Warning]);
        let one = facts(info.clone(), file, &["--iptables=true", "--init"]);
        assert_eq!(states(&one), [CheckState::Ok, CheckState::Warning]);
        let flag = facts(info, Value::Null, &["--iptables=false"]);
        assert_eq!(states(&flag), [CheckState::Ok, CheckState::Warning]);
    }

    #[test]
    fn rootless_engines_and_engines_in_a_swarm_are_problems_remapped_ones_are_not() {
        let with = |options: Value, swarm: &str| {
            let info = json!({"ServerVersion": "28.5.1", "SecurityOptions": options, "Swarm": {"LocalNodeState": swarm}});
            states(&facts(info, Value::Null, &[]))
        };
        assert_eq!(
            with(json!(["name=rootless"]), "inactive"),
            [CheckState::Ok, CheckState::Problem]
        );
        assert_eq!(
            with(json!(["name=seccomp,profile=default", "name=userns"]), ""),
            [CheckState::Ok; 2]
        );
        assert_eq!(with(json!([]), "active"), [CheckState::Ok, CheckState::Problem]);
    }
}
