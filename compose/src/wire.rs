//! Requests as the docker CLI writes them: with the empty fields that it always sends.
//!
//! Our own types omit empty fields. Comparisons with the CLI or with an engine's log need them.

use serde_json::{Value, json};

use crate::spec::Specs;

/// `{networks, secrets, configs, services}`.
#[must_use]
pub fn specs_json(specs: &Specs) -> Value {
    let networks = Vec::from_iter(specs.networks.iter().map(|spec| network(json!(spec))));
    let services = Vec::from_iter(specs.services.iter().map(|spec| service(json!(spec))));
    let Specs { secrets, configs, .. } = specs;
    json!({"networks": networks, "secrets": secrets, "configs": configs, "services": services})
}

fn network(mut spec: Value) -> Value {
    fill(&mut spec, "", &["Driver", "Scope"], json!(""));
    fill(&mut spec, "", &["IPAM"], Value::Null);
    fill(&mut spec, "", &["Internal", "Attachable", "Ingress", "ConfigOnly"], json!(false));
    fill(&mut spec, "", &["ConfigFrom", "Options", "Labels"], Value::Null);
    fill(&mut spec, "/IPAM", &["Options"], Value::Null);
    spec
}

fn service(mut spec: Value) -> Value {
    const PRIVILEGES: &str = "/TaskTemplate/ContainerSpec/Privileges";
    fill(&mut spec, "/UpdateConfig", &["Order"], json!(""));
    fill(&mut spec, "/RollbackConfig", &["Order"], json!(""));
    fill(&mut spec, PRIVILEGES, &["CredentialSpec", "SELinuxContext"], Value::Null);
    fill(&mut spec, PRIVILEGES, &["NoNewPrivileges"], json!(false));
    spec
}

/// Adds the keys that the object at `pointer` lacks, if there is one.
fn fill(spec: &mut Value, pointer: &str, keys: &[&str], empty: Value) {
    let Some(Value::Object(object)) = spec.pointer_mut(pointer) else { return };
    for key in keys {
        object.entry(*key).or_insert(empty.clone());
    }
}
