//! Which nodes can provide the devices that a container requests: GPUs and Container Device
//! Interface (CDI) devices.
//!
//! Containers share requested devices: an engine gives the first N to each that asks for N. So only
//! the node's total matters here; for exclusive use, reserve a generic resource.

use model::object::{NodeDescription, Template};
use model::spec::{DeviceRequest, GenericResource};

use crate::State;
use crate::state::generic;

/// The device requests of the template.
pub(crate) fn requests(template: &Template) -> &[DeviceRequest] {
    let options = template.task.container_spec.as_ref().and_then(|spec| spec.engine.as_ref());
    options.map_or(&[], |options| &options.device_requests)
}

/// Describes the first request that no node of the cluster can fulfil.
#[must_use]
pub fn missing(state: &State, template: &Template) -> Option<String> {
    let nowhere =
        |request: &&DeviceRequest| !state.nodes().any(|node| can_give(&node.description, request));
    let request = requests(template).iter().find(nowhere)?;
    Some(match (request.driver.as_str(), request.count) {
        ("cdi", _) => format!("no node has the device {}", request.device_ids.join(" and ")),
        (_, 2..) => format!("no node has {} GPUs", request.count),
        ("", _) => "no node has a GPU".to_owned(),
        (driver, _) => format!("no node has a GPU with the driver {driver}"),
    })
}

/// Whether the node's engine can fulfil the request, as far as that can be known beforehand.
pub(crate) fn can_give(node: &NodeDescription, request: &DeviceRequest) -> bool {
    let Some(devices) = &node.devices else { return true };
    if request.driver == "cdi" {
        let listed = devices.cdi.as_ref();
        return listed.is_none_or(|listed| request.device_ids.iter().all(|id| listed.contains(id)));
    }
    if !is_for_gpus(request) {
        return true;
    }
    let by_cdi = devices.cdi.iter().flatten().filter_map(|name| gpu_name(name)).collect::<Vec<_>>();
    // The same GPU is listed by its number and by its UUID.
    let numbered = by_cdi.iter().filter(|name| name.parse::<u32>().is_ok()).count();
    let reserved = gpus(&node.resources.generic_resources);
    let has_driver = match request.driver.as_str() {
        "" => !devices.gpu_drivers.is_empty(),
        driver => devices.gpu_drivers.contains(driver),
    };
    let total = reserved.max(i64::try_from(numbered).unwrap_or(i64::MAX));
    (has_driver || reserved > 0 || !by_cdi.is_empty()) && (total == 0 || request.count <= total)
}

/// Engines choose a driver by one of these words, or by its name.
fn is_for_gpus(request: &DeviceRequest) -> bool {
    let mut words = request.capabilities.iter().flatten().chain([&request.driver]);
    words.any(|word| matches!(word.as_str(), "gpu" | "nvidia" | "amd"))
}

/// The GPU's name in `vendor.example/gpu=NAME`; none for `all` and for other devices.
fn gpu_name(device: &str) -> Option<&str> {
    let (kind, name) = device.split_once('=')?;
    (kind.ends_with("/gpu") && name != "all").then_some(name)
}

/// How many GPUs the generic resources are, whatever their kind is called: `gpu`, `NVIDIA-GPU`.
fn gpus(resources: &[GenericResource]) -> i64 {
    let counted = resources.iter().filter_map(generic);
    counted.filter(|(kind, _)| kind.to_lowercase().contains("gpu")).map(|(_, number)| number).sum()
}

#[cfg(test)]
mod tests {
    use model::object::HostDevices;
    use serde_json::{Value, json};

    use super::*;

    fn request(text: Value) -> DeviceRequest {
        serde_json::from_value(text).expect("a request")
    }

    fn gpu(count: i64) -> DeviceRequest {
        request(json!({"Count": count, "Capabilities": [["gpu"]]}))
    }

    fn node(drivers: &[&str], cdi: Option<&[&str]>, generic: Value) -> NodeDescription {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let mut node = NodeDescription {
            devices: Some(HostDevices { gpu_drivers: names(drivers), cdi: cdi.map(names) }),
            ..NodeDescription::default()
        };
        node.resources.generic_resources = serde_json::from_value(generic).expect("resources");
        node
    }

    #[test]
    fn gpus_are_on_nodes_that_show_one_in_any_of_three_ways() {
        let two = json!([{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 2}}]);
        let named = json!([{"NamedResourceSpec": {"Kind": "NVIDIA-GPU", "Value": "UUID1"}}]);
        let ssd = json!([{"DiscreteResourceSpec": {"Kind": "ssd", "Value": 9}}]);
        let cdi = ["nvidia.com/gpu=0", "nvidia.com/gpu=GPU-1", "nvidia.com/gpu=all"];
        for (node, most) in [
            (node(&["nvidia"], None, json!([])), Some(i64::MAX)),
            (node(&[], None, two.clone()), Some(2)),
            (node(&["nvidia"], None, two), Some(2)),
            (node(&[], None, named), Some(1)),
            (node(&[], Some(&cdi), json!([])), Some(1)),
            (node(&[], Some(&["vendor.example/net=0"]), ssd), None),
            (node(&[], None, json!([])), None),
        ] {
            let all = gpu(-1);
            assert_eq!(can_give(&node, &all), most.is_some(), "{node:?}");
            if let Some(most) = most {
                assert!(can_give(&node, &gpu(most)), "{node:?}");
                assert!(most == i64::MAX || !can_give(&node, &gpu(most + 1)), "{node:?}");
            }
        }
    }

    #[test]
    fn a_driver_is_looked_for_by_its_name() {
        let amd = node(&["amd"], Some(&[]), json!([]));
        assert!(can_give(&amd, &request(json!({"Driver": "amd", "Capabilities": []}))));
        assert!(!can_give(&amd, &request(json!({"Driver": "nvidia", "Capabilities": [["gpu"]]}))));
    }

    #[test]
    fn cdi_devices_are_where_engines_list_them_or_list_none_at_all() {
        let both =
            request(json!({"Driver": "cdi", "DeviceIDs": ["a/b=0", "a/b=1"], "Capabilities": []}));
        assert!(can_give(&node(&[], Some(&["a/b=0", "a/b=1"]), json!([])), &both));
        assert!(!can_give(&node(&[], Some(&["a/b=0"]), json!([])), &both));
        assert!(can_give(&node(&[], None, json!([])), &both), "an engine that cannot list them");
    }

    #[test]
    fn unknown_device_support_excludes_no_node() {
        let tpu = request(json!({"Capabilities": [["tpu"]]}));
        assert!(can_give(&node(&[], Some(&[]), json!([])), &tpu));
        assert!(can_give(&NodeDescription::default(), &gpu(8)), "its agent is older");
    }
}
