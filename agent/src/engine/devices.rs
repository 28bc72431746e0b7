//! Detects which device requests the engine and its host can satisfy.

use std::collections::BTreeSet;
use std::ffi::OsStr;

use model::object::HostDevices;
use serde_json::Value;

/// Engines have a driver for GPUs when they find its program.
const GPU_PROGRAMS: [(&str, &str); 2] =
    [("nvidia", "nvidia-container-runtime-hook"), ("amd", "amd-container-runtime")];
/// The first engines that list the devices which they have discovered (API 1.50).
const LISTS_DEVICES: (u32, u32) = (28, 2);

/// Reads the engine's `GET /info`, and looks for the drivers' programs in `path`, which has the form of the
/// variable `PATH`.
#[must_use]
pub fn offered(info: &Value, path: &OsStr) -> HostDevices {
    let runtimes = info.get("Runtimes").and_then(Value::as_object);
    let is_here =
        |program: &str| std::env::split_paths(path).any(|dir| dir.join(program).is_file());
    let has_driver = |(driver, program): &(&str, &str)| {
        runtimes.is_some_and(|runtimes| runtimes.contains_key(*driver)) || is_here(program)
    };
    let gpu_drivers = GPU_PROGRAMS.iter().filter(|gpu| has_driver(gpu));
    HostDevices {
        gpu_drivers: gpu_drivers.map(|(driver, _)| (*driver).to_owned()).collect(),
        cdi: cdi(info),
    }
}

/// The names of CDI devices; an engine that has discovered none leaves the list out.
fn cdi(info: &Value) -> Option<BTreeSet<String>> {
    let discovered = info.get("DiscoveredDevices").and_then(Value::as_array);
    let version = info.get("ServerVersion").and_then(Value::as_str).unwrap_or("");
    let mut numbers = version.split('.').map(|part| part.parse().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    if discovered.is_none() && version < LISTS_DEVICES {
        return None;
    }
    let of_cdi = |device: &&Value| device.get("Source").is_none_or(|source| source == "cdi");
    let name = |device: &Value| device.get("ID")?.as_str().map(str::to_owned);
    Some(discovered.into_iter().flatten().filter(of_cdi).filter_map(name).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn names(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn a_gpu_driver_shows_by_its_runtime_or_its_program() {
        let folder = tempfile::tempdir().expect("a folder");
        let drivers = |info: Value| offered(&info, folder.path().as_os_str()).gpu_drivers;
        assert_eq!(drivers(json!({"Runtimes": {"runc": {}}})), names(&[]));
        assert_eq!(drivers(json!({"Runtimes": {"runc": {}, "nvidia": {}}})), names(&["nvidia"]));
        std::fs::write(folder.path().join("nvidia-container-runtime-hook"), "").expect("written");
        assert_eq!(drivers(json!({})), names(&["nvidia"]));
    }

    #[test]
    fn no_listed_device_means_none_only_where_engines_list_them() {
        let cdi = |info: Value| offered(&info, OsStr::new("")).cdi;
        let device = json!({"Source": "cdi", "ID": "nvidia.com/gpu=0"});
        assert_eq!(cdi(json!({"ServerVersion": "26.1.5+dfsg1"})), None);
        assert_eq!(cdi(json!({"ServerVersion": "28.2.2"})), Some(names(&[])));
        assert_eq!(
            cdi(json!({"ServerVersion": "29.0.0", "DiscoveredDevices": [device]})),
            Some(names(&["nvidia.com/gpu=0"]))
        );
    }
}
