//! Redis loads one kind of file, and starts empty beside the other.

use data_encoding::BASE64;
use model::exclusive::database_files;

use super::*;
use crate::volumes::server_config;

#[test]
fn redis_that_would_load_another_file_is_refused() {
    let with = |line: &str, args: &str| {
        let mut new = spec("db", line);
        new["TaskTemplate"]["ContainerSpec"]["Args"] = json!(Vec::from_iter(args.split(' ')));
        new
    };
    for line in ["redis a:/data", "redis"] {
        let mut world = running(FeatureLevel::LATEST, line);
        for (args, file) in [("--appendonly yes", "CONFIG SET"), ("--dbfilename b", "only b.")] {
            let refusal = update(&world, with(line, args), false).expect_err(args);
            assert!(refusal.contains(file), "{refusal}");
        }
        let mut elsewhere = spec("db", line);
        elsewhere["TaskTemplate"]["ContainerSpec"]["Dir"] = json!("/tmp");
        assert!(update(&world, elsewhere, false).is_err_and(|it| it.contains("/tmp/dump.rdb")));
        update(&world, with(line, "--appendonly no --maxmemory 1g"), false).expect("the same file");
        deploy(&mut world, &[with(line, "--appendonly yes")], &accepting()).expect("accepted");
        update(&world, spec("db", line), false).expect("it saves a snapshot as it stops");
        remove(&mut world);
        deploy(&mut world, &[with(line, "--appendonly yes")], &DeployOptions::default())
            .expect("as it was");
        deploy(&mut world, &[with(line, "--appendonly yes --save ''")], &DeployOptions::default())
            .expect("the same file");
        update(&world, with(line, "--save 60 1"), false).expect_err("it saves no snapshot");
        remove(&mut world);
        deploy(&mut world, &[spec("db", line)], &DeployOptions::default()).expect_err("nor has it");
    }
}

#[test]
fn configuration_file_counts_as_the_command_does() {
    let with = |world: &mut TestCluster, name: &str, text: &str| {
        let mut service = spec("db", "redis a:/data");
        let container = &mut service["TaskTemplate"]["ContainerSpec"];
        container["Args"] = json!(["redis-server", "/etc/redis.conf"]);
        container["Configs"] = json!([{"ConfigName": name, "File": {"Name": "/etc/redis.conf"}}]);
        let config = json!({"Name": name, "Data": BASE64.encode(text.as_bytes())});
        send(world, json!({"Services": [service], "Configs": [config]}), &DeployOptions::default())
    };
    let mut world = TestCluster::with_workers(0);
    with(&mut world, "a", "# appendonly yes\ndir ./\ndbfilename dump.rdb").expect("deployed");
    let task = world.state.service_named("db").expect("db").task();
    let task = server_config::applied(&world.state, task).expect("readable");
    assert_eq!(database_files(&task, task.mounts().next().expect("a")), [Path::new("dump.rdb")]);
    with(&mut world, "b", "maxmemory 1g\r\nappendonly no\r\n").expect("the same file");
    let refusal = with(&mut world, "c", "save 60 1\n  appendonly \"yes\"\n").expect_err("empty");
    assert!(refusal.contains("CONFIG SET"), "{refusal}");
}

#[test]
fn variable_counts_as_the_command_does() {
    let with = |line: &str| {
        let mut service = spec("db", line);
        service["TaskTemplate"]["ContainerSpec"]["Args"] =
            json!(["sh", "-c", "exec redis-server --appendonly ${AOF:-no}"]);
        service
    };
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, &[with("redis a:/data")], &DeployOptions::default()).expect("deployed");
    update(&world, with("redis a:/data AOF=no"), false).expect("the same file");
    update(&world, with("redis a:/data AOF=yes"), false).expect_err("empty");
}

#[test]
fn append_only_file_is_left_only_after_a_clean_stop_and_not_returned_to_unasked() {
    let with = |value: &str| {
        let mut service = spec("db", "redis a:/data");
        service["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["--appendonly", value]);
        service["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==w1"]});
        service
    };
    for is_lost in [false, true] {
        let mut world = TestCluster::with_workers(1);
        deploy(&mut world, &[with("yes")], &DeployOptions::default()).expect("deployed");
        if is_lost {
            world.silence("w1");
            world.advance(LONG);
        }
        assert_eq!(deploy(&mut world, &[with("no")], &DeployOptions::default()).is_err(), is_lost);
        let db = world.state.service_named("db").expect("db");
        assert_eq!(super::super::of_automatic_rollback(&world.state, db).is_none(), is_lost);
    }
}

#[test]
fn append_only_file_is_not_left_at_0_replicas() {
    let with = |value: &str, replicas: u64| {
        let mut service = spec("db", "redis a:/data");
        service["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["--appendonly", value]);
        service["Mode"] = json!({"Replicated": {"Replicas": replicas}});
        service
    };
    let mut world = TestCluster::with_workers(0);
    for replicas in [1, 0] {
        deploy(&mut world, &[with("yes", replicas)], &DeployOptions::default()).expect("deployed");
    }
    let refusal =
        update(&world, with("no", 1), false).expect_err("a restore may have come between");
    assert!(refusal.contains("only while the server runs"), "{refusal}");
}
