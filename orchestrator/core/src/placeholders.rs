//! The values of `{{.Service.Name}}` and the like that all tasks of a slot have in common.

use model::object::{Node, Service, Slot};
use model::spec::ContainerSpec;

/// `None` for an unknown placeholder, for those of a single task, and for a node's without `node`.
pub(crate) fn value(
    word: &str,
    service: &Service,
    slot: Slot,
    node: Option<&Node>,
) -> Option<String> {
    Some(match word {
        ".Service.ID" => service.id.to_string(),
        ".Service.Name" => service.spec.name.clone(),
        ".Node.ID" => node?.id.to_string(),
        ".Node.Hostname" => node?.description.hostname.clone(),
        ".Node.Platform.OS" => node?.description.platform.os.clone(),
        ".Node.Platform.Architecture" => node?.description.platform.architecture.clone(),
        ".Task.Slot" => slot.in_name(None),
        _ => {
            let label = word.strip_prefix(".Service.Labels.").or_else(|| {
                let key = word.strip_prefix("index .Service.Labels ")?;
                key.trim().strip_prefix('"')?.strip_suffix('"')
            })?;
            service.spec.labels.get(label).cloned().unwrap_or_default()
        }
    })
}

/// Calls `fill` for each text in which Docker expands placeholders, but for the host name.
pub(crate) fn in_env_and_mounts(container: &mut ContainerSpec, fill: impl Fn(&mut String)) {
    container.env.iter_mut().for_each(&fill);
    for mount in &mut container.mounts {
        fill(&mut mount.source);
        fill(&mut mount.target);
        if let Some(options) = &mut mount.volume_options {
            let of_driver = options.driver_config.iter_mut().flat_map(|it| it.options.values_mut());
            options.labels.values_mut().chain(of_driver).for_each(&fill);
        }
    }
}
