//! The values with which a templated secret or config is expanded for one task.
//!
//! It is written where all files of the task are: in memory, below a directory that only root can enter. So a
//! config that quotes a secret is as safe as the secret.

use data_encoding::BASE64;
use model::spec::FileTarget;
use model::wire::orders::{FileOrder, Orders, TaskOrder};
use templates::TaskContext;

use super::files::EngineHost;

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
        task_slot: order.slot.in_name(None),
        ..TaskContext::default()
    };
    let Some(spec) = &order.spec.container_spec else { return context };
    context.env.clone_from(&spec.env);
    for reference in &spec.secrets {
        let file = reference.secret().and_then(|id| orders.secrets.get(&id));
        context.secrets.extend(stored(reference.file.as_ref(), file));
    }
    for reference in &spec.configs {
        let file = reference.config().and_then(|id| orders.configs.get(&id));
        context.configs.extend(stored(reference.file.as_ref(), file));
    }
    context
}

/// A file's name and bytes as they are stored: a template that another one reads is not expanded.
fn stored(target: Option<&FileTarget>, file: Option<&FileOrder>) -> Option<(String, Vec<u8>)> {
    Some((target?.name.clone(), BASE64.decode(file?.data.as_bytes()).ok()?))
}
