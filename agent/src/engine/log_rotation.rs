//! Makes `json-file` logs rotate, unless the spec or the engine's settings give them a size.
//!
//! An engine shows its default options only in a container that it has created. So its first unbounded
//! container is created twice, and teaches what the others need.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde_json::{Value, json};

const DRIVER: &str = "json-file";
const OPTIONS: [(&str, &str); 2] = [("max-size", "20m"), ("max-file", "3")];

/// For each requested driver, empty for the default: whether the engine leaves its logs unbounded.
#[derive(Default)]
pub(super) struct LogRotation(Mutex<BTreeMap<String, bool>>);

impl LogRotation {
    /// Adds the options to a create request. Returns false if it is not known whether they are needed.
    pub fn apply(&self, create: &mut Value) -> bool {
        if !is_unbounded(create, &["", DRIVER]) {
            return true;
        }
        let known = self.0.lock().get(driver(create)).copied();
        if known == Some(true) {
            let config = &mut create["HostConfig"]["LogConfig"];
            config["Type"] = json!(DRIVER);
            for (key, value) in OPTIONS {
                if config["Config"][key].is_null() {
                    config["Config"][key] = json!(value);
                }
            }
        }
        known.is_some()
    }

    /// Returns whether the container that the engine made of the request is unbounded.
    pub fn learn(&self, create: &Value, container: &Value) -> bool {
        let is_unbounded = is_unbounded(container, &[DRIVER]);
        self.0.lock().insert(driver(create).to_owned(), is_unbounded);
        is_unbounded
    }

    /// The engine may have other settings now.
    pub fn forget(&self) {
        self.0.lock().clear();
    }
}

fn driver(container: &Value) -> &str {
    container["HostConfig"]["LogConfig"]["Type"].as_str().unwrap_or("")
}

fn is_unbounded(container: &Value, drivers: &[&str]) -> bool {
    drivers.contains(&driver(container))
        && container["HostConfig"]["LogConfig"]["Config"]["max-size"].is_null()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_added_only_where_nobody_has_chosen() {
        let with = |driver, options| json!({"HostConfig": {"LogConfig": {"Type": driver, "Config": options}}});
        let (none, sized) = (|| json!({}), || json!({"max-size": "1g"}));
        for (mut request, made, size) in [
            (none(), with(DRIVER, none()), json!("20m")),
            (none(), with(DRIVER, sized()), Value::Null),
            (none(), with("journald", none()), Value::Null),
            (with(DRIVER, sized()), with(DRIVER, none()), json!("1g")),
        ] {
            let rotation = LogRotation::default();
            rotation.learn(&request, &made);
            assert!(rotation.apply(&mut request));
            assert_eq!(request["HostConfig"]["LogConfig"]["Config"]["max-size"], size);
        }
    }
}
