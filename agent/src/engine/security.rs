//! How the engine's security settings (`SecurityOptions` of `GET /info`) affect tasks.
//!
//! With `userns-remap` root of a container is another user on the host; on SELinux hosts a container
//! reads only files that are labelled for it; an engine without root cannot have the cluster's networks.

use serde_json::Value;

/// The message for a rootless engine.
pub const ROOTLESS: &str = "this host's Docker Engine runs rootless, where it cannot have the cluster's networks. Use the \
     system's engine (`engine` in the agent's settings), with `userns-remap` if root of a container \
     must not be root of the host";

/// How an engine's containers get read access to host files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// The host ids of a container's root user.
    pub uid: u32,
    pub gid: u32,
    /// Whether files need an SELinux label.
    pub labelled: bool,
}

impl Access {
    /// From the engine's `GET /info`.
    #[must_use]
    pub fn of(info: &Value) -> Access {
        let (uid, gid) =
            if has(info, "userns") { remapped(info).unwrap_or_default() } else { (0, 0) };
        Access { uid, gid, labelled: has(info, "selinux") }
    }

    /// Maps a container's user and group to host ids.
    #[must_use]
    pub fn on_host(&self, uid: u32, gid: u32) -> (u32, u32) {
        (self.uid.saturating_add(uid), self.gid.saturating_add(gid))
    }
}

/// Whether the engine runs without root.
#[must_use]
pub fn is_rootless(info: &Value) -> bool {
    has(info, "rootless")
}

/// Options look like `name=seccomp,profile=default`.
fn has(info: &Value, name: &str) -> bool {
    let options = info.get("SecurityOptions").and_then(Value::as_array).into_iter().flatten();
    let mut fields = options.filter_map(Value::as_str).flat_map(|option| option.split(','));
    fields.any(|field| field.strip_prefix("name=") == Some(name))
}

/// With `userns-remap` the engine keeps its data in a directory named `UID.GID`.
fn remapped(info: &Value) -> Option<(u32, u32)> {
    let (_, last) = info.get("DockerRootDir")?.as_str()?.rsplit_once('/')?;
    let (uid, gid) = last.split_once('.')?;
    Some((uid.parse().ok()?, gid.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_engine_says_who_root_of_a_container_is() {
        let access = |uid, gid, labelled| Access { uid, gid, labelled };
        for (options, directory, expected) in [
            (&["name=seccomp,profile=default"][..], "/var/lib/docker", access(0, 0, false)),
            (&["name=userns"], "/var/lib/docker/165536.231072", access(165_536, 231_072, false)),
            (&["name=selinux", "name=userns"], "/d/1000.1000", access(1000, 1000, true)),
            (&["name=cgroupns"], "/srv/100.100", access(0, 0, false)),
        ] {
            let info = json!({"SecurityOptions": options, "DockerRootDir": directory});
            assert_eq!(Access::of(&info), expected, "{info}");
            assert!(!is_rootless(&info));
        }
        assert_eq!(access(165_536, 231_072, false).on_host(7, 0), (165_543, 231_072));
        assert!(is_rootless(&json!({"SecurityOptions": ["name=seccomp", "name=rootless"]})));
        assert_eq!(Access::of(&json!({})), Access::default());
    }
}
