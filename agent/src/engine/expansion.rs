//! Expands a templated secret or config for one task.
//!
//! It is written where all files of the task are: in memory, below a directory that only root can enter. So a
//! config that quotes a secret is as safe as the secret.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use model::object::Slot;
use model::spec::FileTarget;
use model::wire::orders::{FileOrder, Orders, TaskOrder};
use templates::TaskContext;

use super::files::EngineHost;

/// The largest secret and config, bytes: Docker's limits, applied to expanded templates.
const SECRET_LIMIT: usize = 500 * 1024;
const CONFIG_LIMIT: usize = 1000 * 1024;

/// The values available to a task's templates.
pub(super) fn context(order: &TaskOrder, orders: &Orders, host: &EngineHost) -> TaskContext {
    let mut context = TaskContext {
        service_id: order.service.to_string(),
        service_name: order.service_name.clone(),
        service_labels: order.service_labels.clone(),
        node_id: orders.node.id.to_string(),
        node_hostname: orders.node.hostname.clone(),
        node_os: host.os.clone(),
        node_architecture: host.architecture.clone(),
        task_id: order.id.to_string(),
        task_name: order.name.clone(),
        task_slot: match order.slot {
            Slot::Replica(number) => number.to_string(),
            Slot::Node(node) => node.to_string(),
        },
        ..TaskContext::default()
    };
    let Some(spec) = &order.spec.container_spec else { return context };
    context.env.clone_from(&spec.env);
    for reference in &spec.secrets {
        let file = reference.secret().and_then(|id| orders.secrets.get(&id));
        put(&mut context.secrets, reference.file.as_ref(), file);
    }
    for reference in &spec.configs {
        let file = reference.config().and_then(|id| orders.configs.get(&id));
        put(&mut context.configs, reference.file.as_ref(), file);
    }
    context
}

/// As it is stored: a template that another one reads is not expanded.
fn put(
    files: &mut BTreeMap<String, Vec<u8>>,
    target: Option<&FileTarget>,
    file: Option<&FileOrder>,
) {
    let bytes = file.and_then(|file| BASE64.decode(file.data.as_bytes()).ok());
    if let (Some(target), Some(bytes)) = (target, bytes) {
        files.insert(target.name.clone(), bytes);
    }
}

/// Expands a secret or config.
///
/// # Errors
/// When the template is wrong, or becomes too large.
pub(super) fn expanded(
    kind: &str,
    template: &[u8],
    context: &TaskContext,
) -> Result<Vec<u8>, templates::Error> {
    let limit = if kind == "secret" { SECRET_LIMIT } else { CONFIG_LIMIT };
    templates::expand(template, context, limit)
}
