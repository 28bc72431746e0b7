//! Where the files define what a refusal of the managers names.

use std::collections::BTreeMap;

use crate::source::Sources;
use crate::spec::{full_name, network, service_name};
use crate::yaml::Node;

/// The file and line of each service, volume, network, secret and config, by words such as `service shop_web`.
#[derive(Clone, Debug, Default)]
pub struct Locations(BTreeMap<String, String>);

impl Locations {
    pub(crate) fn of(stack: &str, file: &Node, sources: &Sources) -> Locations {
        let mut found = BTreeMap::new();
        for section in ["services", "volumes", "networks", "secrets", "configs"] {
            for (key, entry) in file.entries(section) {
                let subject = match section {
                    "services" => format!("service {}", service_name(stack, key)),
                    "networks" => {
                        format!("network {}", network::name_of(stack, key, Some(&entry.node)))
                    }
                    _ => format!(
                        "{} {}",
                        section.trim_end_matches('s'),
                        full_name(stack, key, Some(&entry.node))
                    ),
                };
                // An override that names the service need not have its ports.
                if let Some(ports) = entry.node.list("ports").first() {
                    let at = sources.locate(ports.span);
                    found.insert(format!("{subject}: port"), format!("{}:{}", at.file, at.line));
                }
                let at = sources.locate(entry.key);
                found.insert(subject, format!("{}:{}", at.file, at.line));
            }
        }
        Locations(found)
    }

    /// Adds its location to each line that begins with one of those subjects, or with a service's name.
    #[must_use]
    pub fn add_to(&self, refusal: &str) -> String {
        let lines = refusal.lines().map(|line| {
            let subject = Vec::from_iter(line.split([' ', ':']).take(2)).join(" ");
            let service = || format!("service {}", line.split(' ').next().unwrap_or_default());
            let port =
                self.0.get(&format!("{subject}: port")).filter(|_| line.contains(": port '"));
            let found = port.or(self.0.get(&subject)).or_else(|| self.0.get(&service()));
            found.map_or_else(|| line.to_owned(), |at| format!("{line} ({at})"))
        });
        Vec::from_iter(lines).join("\n")
    }
}
