//! Checks that this host has the secrets and configs that a task mounts.

use model::wire::orders::{FileOrder, Orders, TaskOrder};

/// Why a task's container cannot be created. The text is the kind and name, such as `secret key`.
pub(super) enum MissingFile {
    /// Secrets are not kept on disk, so after a restart a manager has to send them again.
    NotSent(String),
    /// Orders list every file of their tasks that exists.
    Removed(String),
}

pub(super) fn missing_file(order: &TaskOrder, orders: &Orders) -> Option<MissingFile> {
    let spec = order.spec.container_spec.as_ref()?;
    let secrets = spec.secrets.iter().map(|reference| {
        let file = reference.secret().and_then(|id| orders.secrets.get(&id));
        ("secret", &reference.secret_name, file)
    });
    let configs = spec.configs.iter().map(|reference| {
        let file = reference.config().and_then(|id| orders.configs.get(&id));
        ("config", &reference.config_name, file)
    });
    secrets.chain(configs).find_map(|(kind, name, file)| match file {
        None => Some(MissingFile::Removed(format!("{kind} {name}"))),
        Some(FileOrder { data, .. }) if data.is_empty() => {
            Some(MissingFile::NotSent(format!("{kind} {name}")))
        }
        Some(_) => None,
    })
}
