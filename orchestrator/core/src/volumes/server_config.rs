//! Reads a database's configuration file, if the cluster delivers it.

use std::path::Path;

use data_encoding::BASE64;
use model::archive::Archive;
use model::exclusive::with_redis_config;
use model::spec::{ContainerSpec, TaskSpec};

use crate::State;

/// The task as if its command had the settings of that file and of its variables. `None` if they are unknown.
pub(crate) fn applied(state: &State, task: &TaskSpec) -> Option<TaskSpec> {
    let container = task.container_spec.as_ref()?;
    let read = |path: &str| String::from_utf8(file(state, container, Path::new(path))?).ok();
    Some(TaskSpec { container_spec: Some(with_redis_config(container, read)?), ..task.clone() })
}

/// As delivered. Of a writable mount, the node may have another version.
fn file(state: &State, container: &ContainerSpec, path: &Path) -> Option<Vec<u8>> {
    let decode = |data: &str| BASE64.decode(data.as_bytes()).ok();
    let of_config = container.configs.iter().find_map(|it| {
        let is_there = Path::new("/").join(&it.file.as_ref()?.name) == path;
        decode(&state.config(it.config().filter(|_| is_there)?)?.spec.data)
    });
    of_config.or_else(|| {
        container.secrets.iter().find_map(|it| {
            let target = Path::new("/run/secrets").join(&it.file.as_ref()?.name);
            let below = path.strip_prefix(target).ok()?.to_str()?;
            let spec = &state.secret(it.secret()?)?.spec;
            if !spec.is_archive() {
                return decode(&spec.data);
            }
            let archive = Archive::decode(&decode(&spec.data)?).ok()?;
            archive.entries().find(|it| it.0 == below).map(|it| it.1.content.clone())
        })
    })
}
