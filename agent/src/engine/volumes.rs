//! Detects existing volumes whose options differ from those that a task requests. Pure.
//!
//! An engine creates a volume once, with the options of the first container that uses it, and
//! silently ignores later options.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Options whose values are shown. Others may have passwords in them, as `o` of a CIFS mount has.
const SHOWN: [&str; 2] = ["device", "type"];

/// Named volumes that a create body has options for: name and options.
pub(super) fn wanted(create: &Value) -> Vec<(String, BTreeMap<String, String>)> {
    let mounts = create.pointer("/HostConfig/Mounts").and_then(Value::as_array);
    let named = mounts.into_iter().flatten().filter_map(|mount| {
        let name = mount.get("Source")?.as_str().filter(|name| !name.is_empty())?;
        let is_volume = mount.get("Type").and_then(Value::as_str) == Some("volume");
        let options = mount.get("VolumeOptions")?;
        let driver = options.get("DriverConfig");
        // An external volume is referenced without labels or driver.
        let labels = options.get("Labels").and_then(Value::as_object);
        let is_own = driver.is_some() || labels.is_some_and(|labels| !labels.is_empty());
        (is_volume && is_own).then(|| (name.to_owned(), map(driver.and_then(|d| d.get("Options")))))
    });
    named.collect()
}

/// A warning if the volume (`GET /volumes/{name}`) differs from the requested one.
pub(super) fn difference(volume: &Value, wanted: &BTreeMap<String, String>) -> Option<String> {
    let has = map(volume.get("Options"));
    let keys: BTreeSet<&String> = has.keys().chain(wanted.keys()).collect();
    let differ = keys.into_iter().filter(|key| has.get(*key) != wanted.get(*key));
    let told = Vec::from_iter(differ.map(|key| {
        let [old, new] = [&has, wanted].map(|it| it.get(key).map_or("unset", String::as_str));
        let is_shown = SHOWN.contains(&key.as_str());
        if is_shown { format!("{key} {old}, not {new}") } else { format!("another {key}") }
    }));
    let name = volume.get("Name").and_then(Value::as_str).unwrap_or("");
    (!told.is_empty()).then(|| {
        format!(
            "volume {name} exists with other options and is used as it is ({}); to change them, stop its services, \
             copy its data to the new place, and give it a new name",
            told.join("; ")
        )
    })
}

fn map(options: Option<&Value>) -> BTreeMap<String, String> {
    let options = options.and_then(Value::as_object).into_iter().flatten();
    options.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn body(options: &Value) -> Value {
        json!({"HostConfig": {"Mounts": [
            {"Type": "volume", "Source": "share", "Target": "/d", "VolumeOptions": options},
            {"Type": "bind", "Source": "/a", "Target": "/b"},
        ]}})
    }

    #[test]
    fn changed_options_are_told_without_what_may_be_secret() {
        let wanted = wanted(&body(&json!({"DriverConfig": {"Options":
            {"type": "cifs", "device": "//new/x", "o": "password=b"}}})));
        let volume = |device: &str, o: &str| json!({"Name": "share", "Options": {"type": "cifs", "device": device, "o": o}});
        let (name, options) = &wanted[0];
        assert_eq!((wanted.len(), name.as_str()), (1, "share"));
        assert_eq!(difference(&volume("//new/x", "password=b"), options), None);
        let told = difference(&volume("//old/x", "password=a"), options).expect("a difference");
        assert!(told.contains("(device //old/x, not //new/x; another o)"), "{told}");
        assert!(!told.contains("password"));
    }

    #[test]
    fn options_that_were_taken_away_differ_but_not_those_of_a_volume_of_somebody_else() {
        let volume = json!({"Name": "share", "Options": {"device": "/a"}});
        let own = wanted(&body(&json!({"Labels": {"com.docker.stack.namespace": "s"}})));
        assert!(difference(&volume, &own[0].1).is_some());
        assert!(difference(&json!({"Name": "share", "Options": null}), &own[0].1).is_none());
        assert_eq!(wanted(&body(&json!({"NoCopy": true}))), []);
    }
}
