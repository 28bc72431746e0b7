//! Tests of which mounts are exclusive, and which of them conflict.

use serde_json::{Value, json};

use super::*;

/// A container with the volume `data` at `target`.
fn task(target: &str, mut container: Value) -> TaskSpec {
    container["Mounts"] = json!([{"Type": "volume", "Source": "data", "Target": target}]);
    serde_json::from_value(json!({"ContainerSpec": container})).expect("a task")
}

fn edited(task: &TaskSpec, edit: impl FnOnce(&mut Mount)) -> TaskSpec {
    let mut task = task.clone();
    edit(&mut task.container_spec.as_mut().expect("a container").mounts[0]);
    task
}

#[test]
fn database_directories_are_exclusive_by_default() {
    for (target, container, expected) in [
        ("/var/lib/postgresql/data/", json!({}), true),
        ("/var/lib/postgresql/15/main", json!({}), true),
        ("/bitnami/redis/data", json!({}), true),
        ("/var/lib/postgresql/backups", json!({"Image": "postgres"}), false),
        (
            "/var/lib/mysql",
            json!({"Labels": {"swarmctl.exclusive./var/lib/mysql": "false"}}),
            false,
        ),
        ("/srv", json!({"Env": ["PGDATA=/srv/pg"]}), true),
        ("/srv", json!({"Args": ["--data-dir=/srv"]}), true),
        ("/srv", json!({"Args": ["sh", "-c", "init; exec postgres -D '/srv'"]}), true),
        ("/srv", json!({"Args": ["serve", "--dir", "/srv"]}), false),
        ("/data", json!({"Args": ["sh", "-c", "etcd --data-dir /data/$HOSTNAME"]}), false),
        ("/data", json!({"Image": "registry:5000/library/redis:7@sha256:00"}), true),
        ("/data", json!({"Healthcheck": {"Test": ["CMD-SHELL", "pg_isready -q"]}}), true),
        ("/data", json!({"Image": "redis-exporter"}), false),
        ("/data", json!({"Args": ["sh", "-c", "pg_isready -h postgres && serve"]}), false),
    ] {
        let task = task(target, container.clone());
        assert_eq!(exclusive_mounts(&task).next().is_some(), expected, "{target} {container}");
    }
}

#[test]
fn claims_conflict_only_on_the_same_exclusive_data() {
    let plain = task("/data", json!({}));
    let database = task("/var/lib/mysql", json!({}));
    let declared = task("/data", json!({"Labels": {"swarmctl.exclusive./data": "true"}}));
    let pgdata = |path: &str| task("/srv", json!({"Env": [format!("PGDATA={path}")]}));
    let subpath = |path: &str| {
        edited(&declared, |m| m.volume_options.get_or_insert_default().subpath = path.into())
    };
    let bind =
        |path: &str| edited(&declared, |m| (m.r#type, m.source) = ("bind".into(), path.into()));
    for (one, other, expected) in [
        (&plain, &plain, false),
        (&database, &plain, false),
        (&database, &database, true),
        (&declared, &plain, true),
        (&declared, &edited(&declared, |m| m.read_only = true), false),
        (&declared, &edited(&declared, |m| m.source.clear()), false),
        (&declared, &edited(&declared, |m| m.source.push('2')), false),
        (&subpath("a"), &subpath("b"), false),
        (&subpath("a"), &plain, true),
        (&pgdata("/srv/a"), &pgdata("/srv/b"), false),
        (&pgdata("/srv/a"), &subpath("a"), true),
        (&bind("/srv/x/../db"), &bind("/srv/db/wal"), true),
        (&bind("/data"), &declared, false),
    ] {
        for (a, b) in [(one, other), (other, one)] {
            let found = claims(a).any(|(_, a)| claims(b).any(|(_, b)| a.conflicts_with(&b)));
            assert_eq!(found, expected, "{a:?} {b:?}");
        }
    }
}

#[test]
fn backup_tool_at_database_path_does_not_conflict() {
    let claim = |image: &str| {
        let mount = json!({"Type": "volume", "Source": "data", "Target": "/var/lib/mysql"});
        let task = json!({"ContainerSpec": {"Image": image, "Mounts": [mount]}});
        let task: TaskSpec = serde_json::from_value(task).expect("a spec");
        claims(&task).next().expect("a claim").1
    };
    assert!(!claim("mysql:8").conflicts_with(&claim("xtrabackup")));
    assert!(claim("mysql:8").conflicts_with(&claim("mariadb")));
    assert!(claim("acme/db:1").conflicts_with(&claim("acme/db:2")));
}

#[test]
fn databases_share_a_directory_only_if_their_kinds_are_known_to_differ() {
    let claim = |image: &str, source: &str, target: &str| {
        let task = task(target, json!({"Image": image}));
        let task = edited(&task, |it| (it.r#type, it.source) = ("bind".into(), source.into()));
        claims(&task).next().expect("a claim").1
    };
    let redis = claim("redis:7", "/srv/data", "/data");
    for (other, conflicts) in [
        (claim("postgres:17", "/srv/data/postgres", "/var/lib/postgresql/data"), false),
        (claim("mongo:8", "/srv/data", "/data/db"), false),
        (claim("valkey/valkey", "/srv/data", "/data"), true),
        (claim("etcd", "/srv/data", "/data"), true),
    ] {
        assert_eq!(redis.conflicts_with(&other), conflicts, "{other:?}");
        assert_eq!(other.conflicts_with(&redis), conflicts, "{other:?}");
    }
    let with_other_word = |image| claim(image, "/srv/data", "/var/lib/mysql");
    assert!(with_other_word("redis").conflicts_with(&with_other_word("mariadb")));
}

#[test]
fn databases_conflict_on_one_directory_under_any_name() {
    let plain = task("/var/lib/postgresql/data", json!({"Image": "postgres"}));
    let on_device = |name: &str, device: &str| {
        let options =
            json!({"DriverConfig": {"Options": {"type": "none", "o": "bind", "device": device}}});
        edited(&plain, |it| {
            it.source = name.to_owned();
            it.volume_options = serde_json::from_value(options).expect("options");
        })
    };
    let bound = edited(&plain, |it| (it.r#type, it.source) = ("bind".into(), "/srv/pg".into()));
    let claim = |task: &TaskSpec| claims(task).next().expect("a claim").1;
    let own = claim(&on_device("data", "/srv/pg"));
    for (other, conflicts) in [
        (on_device("staging", "/srv/pg/"), true),
        (on_device("staging", "/srv/pg2"), false),
        (bound, true),
        (plain.clone(), true),
    ] {
        assert_eq!(own.conflicts_with(&claim(&other)), conflicts, "{other:?}");
    }
}

#[test]
fn leased_database_keeps_its_anonymous_volume_unless_it_has_shared_storage() {
    let container = json!({"Image": "redis:7", "Labels": {crate::lease::LABEL: "true"}});
    let bare = serde_json::from_value(json!({"ContainerSpec": container})).expect("a task");
    assert!(crate::lease::of(&bare).is_some() && is_database(&bare, "/data"));
    assert!(!is_database(&task("/data", container), "/data"));
}

#[test]
fn redis_needs_the_file_that_its_options_name() {
    for (args, files) in [
        ("--maxmemory 1g", "dump.rdb"),
        ("/run/secrets/redis", ""),
        ("$OPTIONS", ""),
        ("--dbfilename shop.rdb", "shop.rdb"),
        ("--appendonly yes", "appendonlydir appendonly.aof"),
        ("--dir /data/r --appendonly yes", "r/appendonlydir r/appendonly.aof"),
        ("--dir /data/r", "r"),
        ("/etc/redis.conf --appendonly yes", ""),
    ] {
        let task = task("/data", json!({"Image": "redis:7", "Args": [args]}));
        let mount = task.mounts().next().expect("a mount");
        let expected = Vec::from_iter(files.split_whitespace().map(PathBuf::from));
        assert_eq!(database_files(&task, mount), expected, "{args}");
        assert!(may_have_other_files(&task, mount));
    }
}

#[test]
fn redis_gets_time_for_its_last_snapshot() {
    for (args, seconds) in [
        ("redis-server", 60),
        ("--save 60 1", 60),
        ("--save ''", 10),
        ("--appendonly yes", 10),
        ("sleep 1", 10),
    ] {
        let task = task("/data", json!({"Image": "redis:7", "Args": [args]}));
        assert_eq!(stop_grace_period(&task), Millis::from_secs(seconds), "{args}");
    }
    let given = task("/data", json!({"Image": "redis:7", "StopGracePeriod": 1_000_000_000}));
    assert_eq!(stop_grace_period(&given), Millis::from_secs(1));
}
