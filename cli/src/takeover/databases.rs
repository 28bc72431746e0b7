//! Whether a database that returns with the Swarm's spec finds the files that it writes now. Pure.

use std::path::Path;

use model::exclusive::{
    database_directories, exclusive_mounts, innermost_mount, redis_file, with_redis_config,
};
use model::spec::TaskSpec;

/// What it would miss, and how to keep that.
pub fn other_files(now: &TaskSpec, former: &TaskSpec) -> Option<String> {
    let place = |task: &TaskSpec, path: &Path| {
        let mount = innermost_mount(task, path)?;
        Some(
            Path::new(&super::specs::for_slot(&mount.source, 1))
                .join(mount.subpath())
                .join(path.strip_prefix(&mount.target).ok()?),
        )
    };
    for mount in exclusive_mounts(now) {
        let Some((own, candidates)) = database_directories(now, mount, former) else { continue };
        if candidates.iter().all(|it| place(former, it) != place(now, &own)) {
            return Some(format!(
                "its database is in {} now, and the Swarm would start it on the one from before. To keep the data, dump it and load it there afterwards",
                place(now, &own)?.display()
            ));
        }
    }
    let (now, former) = (now.container_spec.as_ref()?, former.container_spec.as_ref()?);
    redis_file(now)?;
    // A configuration file is unknown here, and may have changed.
    let file = |it| redis_file(&with_redis_config(it, |_| None)?);
    file(now).is_none_or(|own| Some(own) != file(former)).then(|| {
        "with the Swarm's options, Redis may load an older file than the one that it writes now. To keep the data, stop its writes, and run `redis-cli save` in the container. If the Swarm's Redis had `appendonly yes`, run `redis-cli config set appendonly yes` instead".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn another_file_or_directory_is_named() {
        let task = |line: &str| -> TaskSpec {
            let [image, volume, target, env, args @ ..] = &Vec::from_iter(line.split(' '))[..]
            else {
                panic!("too short")
            };
            let mounts = json!([{"Type": "volume", "Source": volume, "Target": target}]);
            let container = json!({"Image": image, "Env": [env], "Args": args, "Mounts": mounts});
            serde_json::from_value(json!({"ContainerSpec": container})).expect("a spec")
        };
        let (redis, postgres) = ("redis a /data A=1 redis-server", "postgres:17 a /pg PGDATA=/pg");
        for (former, now, is_named) in [
            (redis, "redis:8 a /data A=2 redis-server", false),
            (redis, "redis a /data A=1 redis-server --appendonly yes", true),
            (redis, "redis a /data A=1 redis-server /etc/redis.conf", true),
            (postgres, "postgres:17.1 a /db PGDATA=/db", false),
            (postgres, "postgres:17 a /pg PGDATA=/pg/new", true),
            (postgres, "postgres:17 b /pg PGDATA=/pg", true),
        ] {
            assert_eq!(other_files(&task(now), &task(former)).is_some(), is_named, "{now}");
        }
    }
}
