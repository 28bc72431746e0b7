//! Which new specs part a service from its data, through each way of writing them.

use model::api::StackRequest;
use model::object::VolumeContent;
use model::spec::{LOCAL_VOLUMES_LABEL, STACK_LABEL};
use model::wire::inventory::{Inventory, VolumeReport};
use model::{FeatureLevel, Millis};
use serde_json::{Value, json};

use super::*;
use crate::admission::stack::{self, DeployOptions, Prune};
use crate::admission::{Context, HostIpFrom, Logins, Request, UpdateOptions, admit};
use crate::command::{Command, RegistryAuth, ServiceChange};
use crate::test_kit::TestCluster;

mod global;
mod redis;

const PG: &str = "/var/lib/postgresql";
const LONG: Millis = Millis::from_secs(60);

/// An image, then variables and mounts. `PG` stands for PostgreSQL's home, and a directory with `+`
/// is made if it is missing. A path alone is under Compose's key `tmpfs`.
fn spec(name: &str, line: &str) -> Value {
    let line = line.replace(":PG", &format!(":{PG}")).replace("=PG", &format!("={PG}"));
    let (image, rest) = line.split_once(' ').unwrap_or((&line, ""));
    let (env, mounts): (Vec<_>, Vec<_>) = rest.split_whitespace().partition(|it| it.contains('='));
    let (mounts, tmpfs): (Vec<_>, Vec<_>) = mounts.into_iter().partition(|it| it.contains(':'));
    let mounts = mounts.iter().map(|it| {
        let (source, target) = it.split_once(':').expect("a mount");
        match source.strip_suffix('+') {
            Some(path) => json!({"Type": "bind", "Source": path, "Target": target, "BindOptions": {"CreateMountpoint": true}}),
            None if source == "tmpfs" => json!({"Type": "tmpfs", "Target": target}),
            None if source.starts_with('/') => json!({"Type": "bind", "Source": source, "Target": target}),
            None => json!({"Type": "volume", "Source": source, "Target": target}),
        }
    });
    let mut container = json!({"Image": image, "Env": env, "Mounts": Vec::from_iter(mounts)});
    for path in tmpfs {
        container["Engine"]["Tmpfs"][path] = "".into();
    }
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": container}})
}

fn deploy(
    world: &mut TestCluster,
    services: &[Value],
    options: &DeployOptions,
) -> Result<(), String> {
    send(world, json!({"Services": services}), options)
}

fn send(world: &mut TestCluster, request: Value, options: &DeployOptions) -> Result<(), String> {
    let request: StackRequest = serde_json::from_value(request).expect("valid");
    let plan = stack::deploy(&world.state, "s", &request, options, Context::simulated(world.now));
    if let Some(batch) = plan.map_err(|it| it.to_string())?.batch {
        assert!(world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
    }
    world.advance(LONG);
    Ok(())
}

fn report(world: &mut TestCluster, name: &str, content: impl Into<VolumeReport>) {
    let changes = Box::new(Inventory {
        missing_paths: Default::default(),
        files: Default::default(),
        scan: world.state.volume_scan().number,
        engine_id: None,
        volumes: [(VolumeName(name.to_owned()), content.into())].into(),
        generations: BTreeMap::new(),
    });
    let node = world.node("m1");
    world.propose(Command::ReportVolumes { node, changes, is_complete: true }).expect("written");
}

/// `/given` has had content before the service. A Redis has its image's volume.
fn running(level: FeatureLevel, line: &str) -> TestCluster {
    let mut world = TestCluster::at_level(level, 0);
    report(&mut world, "/given", VolumeContent::Data);
    deploy(&mut world, &[spec("db", line)], &DeployOptions::default()).expect("deployed");
    if line.starts_with("redis") {
        world.describe(&world.newest("db", 1), |it| it.anonymous_volumes = vec!["/data".into()]);
    }
    world
}

fn write(
    world: &TestCluster,
    change: ServiceChange,
    accepts_data_loss: bool,
) -> Result<(), String> {
    let host_ip_from = HostIpFrom::Spec;
    write_with(
        world,
        change,
        UpdateOptions { accepts_data_loss, host_ip_from, ..Default::default() },
    )
}

fn write_with(
    world: &TestCluster,
    change: ServiceChange,
    options: UpdateOptions,
) -> Result<(), String> {
    let service = world.state.service_named("db").expect("there");
    let (id, version) = (service.id, service.meta.version);
    let command = Command::UpdateService { id, version, change, registry_auth: RegistryAuth::Keep };
    admit(&world.state, Request::Write(command, options), Context::simulated(world.now))
        .map(drop)
        .map_err(|it| it.to_string())
}

fn update(world: &TestCluster, spec: Value, accepts_data_loss: bool) -> Result<(), String> {
    let spec = serde_json::from_value(spec).expect("a spec");
    write(world, ServiceChange::Spec(spec), accepts_data_loss)
}

fn remove(world: &mut TestCluster) {
    let plan = stack::remove(&world.state, "s", Context::simulated(world.now));
    let batch = plan.expect("valid").batch.expect("a batch").into_batch();
    assert!(world.entry(batch).responses.iter().all(Result::is_ok));
    world.advance(LONG);
}

fn accepting() -> DeployOptions {
    DeployOptions { accepts_data_loss: true, ..DeployOptions::default() }
}

#[test]
fn update_and_deploy_refuse_other_data_without_consent() {
    const ANONYMOUS: &str = "volume db.1.anonymous.data";
    for (old, new, data) in [
        ("app a:/d", "app b:/d", "volume a"),
        ("app a:/d", "app /b+:/d", "volume a"),
        ("app a:/d b:/e", "app b:/d a:/e", "volume a"),
        ("app a:/d/e", "app b:/d", "volume a"),
        ("app a:/d", "app a:/d b:/d/uploads", "volume a"),
        ("app a:/d", "app a:/d /b+:/d/uploads", "volume a"),
        ("app a:/d", "app a:/d a:/d/uploads", "volume a"),
        ("app a:/d", "app a:/d :/d/uploads", "volume a"),
        ("app a:/d", "app a:/d /unknown:/d/uploads", "volume a"),
        ("app a:/d", "app a:/d tmpfs:/d/uploads", "volume a"),
        ("app a:/d", "app a:/d /d/uploads", "volume a"),
        ("postgres:17 a:PG", "postgres:17 a:PG /var/lib/postgresql/data", "volume a"),
        ("redis", "redis /data", ANONYMOUS),
        ("app /a+:/d", "app /a+:/d /a/files+:/d/uploads", "directory /a"),
        ("app a:/d", "app:2 a:/e", "volume a"),
        ("app a:/d", "app a{{.Task.Slot}}:/d", "volume a"),
        ("app /a+:/d", "app /given:/d", "directory /a"),
        ("app /given:/d", "app /b+:/d", "directory /given"),
        ("mysql /given:/var/lib/mysql", "mysql /b:/var/lib/mysql", "directory /given"),
        ("mysql a:/var/lib/mysql", "mysql", "volume a"),
        ("mysql a:/var/lib/mysql", "mysql a:/var/lib/mysq", "volume a"),
        ("postgres:17 a:PG/data", "postgres:18 a:PG", "volume a"),
        ("postgres:17 a:PG/data", "postgres:18 a:PG/data", "volume a"),
        ("postgres:18.1 a:PG", "postgres:19-alpine a:PG", "volume a"),
        ("postgres a:PG/data", "postgres a:PG", "volume a"),
        ("postgres a:PG/data", "postgres a:PG/data PGDATA=PG/data/pgdata", "volume a"),
        ("postgres a:/pg PGDATA=/pg/one", "postgres a:/pg PGDATA=/pg/two", "volume a"),
        ("postgres a:/pg PGDATA=/pg", "postgres a:/pg", "volume a"),
        ("bitnami/redis a:/bitnami/redis/data", "redis a:/bitnami/redis/data", "volume a"),
        (
            "bitnami/postgresql a:/bitnami/postgresql",
            "postgres:17 a:/bitnami/postgresql",
            "volume a",
        ),
        ("redis", "redis a:/data", ANONYMOUS),
        ("redis", "redis tmpfs:/data", ANONYMOUS),
    ] {
        let (mut world, case) = (running(FeatureLevel::LATEST, old), format!("{old} -> {new}"));
        let new = spec("db", new);
        let refusal = update(&world, new.clone(), false).expect_err(&case);
        let (way, flag) = (refusal.find("To keep it"), refusal.find("--accept-data-loss"));
        assert!(
            refusal.contains(&format!("{data} on m1")) && way.is_some() && way < flag,
            "{refusal}"
        );
        let of_deploy = deploy(&mut world, std::slice::from_ref(&new), &DeployOptions::default());
        assert_eq!(of_deploy, Err(refusal));
        update(&world, new.clone(), true).expect(&case);
        deploy(&mut world, &[new], &accepting()).expect(&case);
    }
}

#[test]
fn ordinary_changes_pass() {
    for (old, new) in [
        ("app a:/d", "app:2 a:/d b:/e"),
        ("app a:/cache b:/d", "app b:/d"),
        ("app a:/d/cache b:/d", "app b:/d"),
        ("postgres:17 a:PG/data b:/backups", "postgres:17 a:PG/data"),
        ("app a:/d", "app a:/d /given:/d/theme"),
        ("app /a+:/d", "app /a+:/d /a/uploads+:/d/uploads"),
        ("app a:/cache", "app tmpfs:/cache"),
        ("app a:/d /d/cache", "app:2 a:/d /d/cache /tmp"),
        ("app a:/d tmpfs:/d/cache", "app:2 a:/d /d/cache"),
        ("app a:/d", "app a:/e DATA=/e"),
        ("app a:/var/log/app", "app b:/var/log/app"),
        ("app /given:/conf", "app /next:/conf"),
        ("app /a/b+:/d/b", "app /a+:/d"),
        ("app a{{.Task.Slot}}:/d", "app a1:/d"),
        ("postgres:16 a:PG/data", "postgres:17 a:PG/data/"),
        ("postgres a:PG", "postgres:18 a:PG"),
        ("postgres:17 a:PG/data", "postgres:18 a:PG/data PGDATA=PG/data"),
        ("postgres:17 a:PG/data", "postgres:17 a:/pg PGDATA=/pg"),
        ("postgres a:/pg PGDATA=/pg", "postgres a:PG/data"),
        ("bitnami/redis a:/bitnami/redis/data", "bitnamilegacy/redis a:/bitnami/redis/data"),
        ("redis:7", "redis:8 a:/other"),
        ("redis", "redis db.1.anonymous.data:/data"),
    ] {
        let world = running(FeatureLevel::LATEST, old);
        assert_eq!(update(&world, spec("db", new), false), Ok(()), "{old} -> {new}");
    }
    update(&running(FeatureLevel::V3, "app a:/d"), spec("db", "app b:/d"), false)
        .expect("released");
}

#[test]
fn stack_file_drops_no_volume_for_a_tmpfs() {
    for new in ["app tmpfs:/d", "app /d"] {
        let mut world = running(FeatureLevel::LATEST, "app a:/d");
        report(&mut world, "a", VolumeContent::Data);
        let refusal = deploy(&mut world, &[spec("db", new)], &DeployOptions::default());
        assert!(refusal.is_err_and(|it| it.contains("volume a on m1")), "{new}");
    }
}

#[test]
fn single_sqlite_file_keeps_its_journal() {
    for (old, new, passes) in [
        ("a:/d /db/f:/d/f", "a:/d /db:/db F=/db/f", false),
        ("a:/d /db/f:/d/f", "a:/d /db/f:/d/f /db:/db", false),
        ("a:/d /db/f:/d/f", "a:/d /db/f:/e/f F=/e/f", false),
        ("/db/f:/d/f", "/db/f:/d/f /db:/db", false),
        ("/db/f:/d/f", "/db:/d", true),
        ("/db/f:/d/f", "/db/f:/e/f F=/e/f", true),
        ("/db/f:/d/f", "a:/d /db/f:/d/f", true),
        ("a:/d /db/f:/d/f", "a:/e /db/f:/e/f F=/e/f G=/e", true),
    ] {
        let mut world = running(FeatureLevel::LATEST, &format!("app {old}"));
        let file = VolumeReport { is_file: true, has_sqlite: true, ..VolumeContent::Data.into() };
        report(&mut world, "/db/f", file);
        let outcome = update(&world, spec("db", &format!("app {new}")), false);
        let is_refused = outcome.as_ref().is_err_and(|it| it.contains("wal_checkpoint"));
        assert!(if passes { outcome.is_ok() } else { is_refused }, "{old} -> {new}: {outcome:?}");
    }
}

#[test]
fn label_accepts_only_the_loss_that_it_names() {
    let world = running(FeatureLevel::LATEST, "app a:/d");
    for (label, value, passes) in [
        (ACCEPT_DATA_LOSS_LABEL, "x, a", true),
        (ACCEPT_DATA_LOSS_LABEL, "true", false),
        (LOCAL_VOLUMES_LABEL, "move", true),
        (LOCAL_VOLUMES_LABEL, "per-node", true),
    ] {
        let mut new = spec("db", "app b:/d");
        new["Labels"] = json!({label: value});
        assert_eq!(update(&world, new, false).is_ok(), passes, "{label}={value}");
    }
}

#[test]
fn stopped_service_keeps_its_data_too() {
    let mut world = running(FeatureLevel::LATEST, "app a:/d");
    world.update("db", |spec| spec.mode = model::spec::ServiceMode::replicated(0));
    world.advance(LONG);
    update(&world, spec("db", "app b:/d"), false).expect_err("refused");
}

#[test]
fn removed_service_comes_back_only_with_its_data() {
    let stack = |text: &str| {
        Vec::from_iter(
            text.split(", ").filter_map(|it| it.split_once(' ')).map(|it| spec(it.0, it.1)),
        )
    };
    for (old, new, passes) in [
        ("app a:/d", "db app b:/d", false),
        ("app a:/d", "db app a:/e", false),
        ("app a:/d", "db app b:/d, side tool a:/e", false),
        ("app a:/d", "store app b:/d, worker app", false),
        ("app /a+:/d", "db app /a/pg+:/d", false),
        ("app /given:/d", "db app b:/d", false),
        ("mysql /given:/var/lib/mysql", "db mysql /b:/var/lib/mysql", false),
        ("postgres:17 a:PG/data", "db postgres:18 a:PG", false),
        ("postgres a:/pg PGDATA=/pg/one", "db postgres a:/pg PGDATA=/pg/two", false),
        ("redis", "db redis a:/data", false),
        ("redis", "store redis", false),
        ("redis", "db redis, second redis", true),
        ("postgres a:/pg PGDATA=/pg/one", "db postgres a:/pg PGDATA=/pg/one", true),
        ("app a:/d", "db app:2 a:/d, second app b:/d", true),
        ("app a:/d", "store app a:/d, second app b:/d", true),
        ("app a:/d", "worker app", true),
        ("minio a:/data", "cache redis b:/data", true),
        ("app a:/d", "store fork b:/e", true),
        ("app a:/d", "store fork b:/d", false),
        ("postgres:17 a:PG/data", "cache redis b:/data", true),
        ("postgres:17 a:PG/data", "store own b:/bitnami/postgresql", false),
        ("app a:/d", "store fork a:/e, cache redis b:/data", true),
        ("app a:/d", "web nginx /given:/conf", true),
        ("redis a:/data", "cache valkey b:/data", false),
        ("app a:/var/log/app", "db app b:/var/log/app", true),
        ("app /given:/conf", "db app /next:/conf", true),
    ] {
        let mut world = running(FeatureLevel::LATEST, old);
        remove(&mut world);
        let deployed = deploy(&mut world, &stack(new), &DeployOptions::default());
        assert_eq!(deployed.is_ok(), passes, "{old} -> {new}: {deployed:?}");
    }
}

#[test]
fn consent_to_a_removed_services_loss_is_asked_for_once() {
    for name in ["db", "store"] {
        let mut world = running(FeatureLevel::LATEST, "app a:/d");
        remove(&mut world);
        let both = [spec(name, "app b:/d"), spec("second", "app c:/d")];
        deploy(&mut world, &both[..1], &accepting()).expect("accepted");
        deploy(&mut world, &both, &DeployOptions::default()).expect("a second one");
        remove(&mut world);
        deploy(&mut world, &[spec("db", "app a:/d")], &DeployOptions::default())
            .expect_err("older data");
        deploy(&mut world, &both[..1], &DeployOptions::default()).expect("as it was");
    }
}

#[test]
fn rename_that_is_pruned_later_counts_as_one() {
    let pruning = DeployOptions { prune: Prune::Services, ..DeployOptions::default() };
    let renamed = |line: &str| {
        let mut world = running(FeatureLevel::LATEST, "app a:/d");
        deploy(&mut world, &[spec("store", line)], &accepting()).expect("renamed");
        deploy(&mut world, &[spec("store", line)], &pruning).expect("pruned");
        world
    };
    deploy(&mut renamed("app b:/d"), &[spec("db", "app a:/d")], &pruning).expect_err("older data");
    let both = [spec("store", "app a:/d"), spec("second", "app b:/d")];
    deploy(&mut renamed("app a:/d"), &both, &pruning).expect("a second one");
}

#[test]
fn renamed_service_that_has_not_started_yet_needs_the_data_too() {
    let pruning = DeployOptions { prune: Prune::Services, ..DeployOptions::default() };
    let stuck = |line: &str| {
        let mut spec = spec("store", line);
        spec["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==typo"]});
        spec
    };
    for first in [&pruning, &DeployOptions::default()] {
        let mut world = running(FeatureLevel::LATEST, "app a:/d");
        deploy(&mut world, &[stuck("app a:/d")], first).expect("renamed");
        let refusal =
            deploy(&mut world, &[spec("store", "app b:/d")], &pruning).expect_err("empty");
        assert!(refusal.contains("store would start without the data in volume a"), "{refusal}");
        deploy(&mut world, &[spec("store", "app a:/d")], &pruning).expect("the same data");
    }
    let (mut world, db) = (running(FeatureLevel::LATEST, "app a:/d"), spec("db", "app a:/d"));
    deploy(&mut world, &[db.clone(), stuck("app a:/d")], &pruning).expect("a second one");
    deploy(&mut world, &[db, spec("store", "app b:/d")], &pruning).expect("its own volume");
}

#[test]
fn removed_service_leaves_no_secret() {
    let mut new = spec("db", "redis a:/d PASSWORD=hunter2");
    new["TaskTemplate"]["ContainerSpec"]["Args"] =
        json!(["--dir", "/d/x", "-phunter2", "u:hunter2@h/mysql", "hunter2"]);
    new["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] = json!({"DriverConfig": {"Options": {"type": "davfs", "device": "x", "o": "password=hunter2"}}});
    let mut world = running(FeatureLevel::LATEST, "app");
    deploy(&mut world, &[new], &accepting()).expect("deployed");
    remove(&mut world);
    let kept = json!(former::of_stack(&world.state, "s")[0].spec).to_string();
    assert!(kept.contains("/d/x") && !kept.contains("hunter2"), "{kept}");
}

#[test]
fn docker_does_not_create_a_removed_service_of_a_stack_on_other_data() {
    let mut world = running(FeatureLevel::LATEST, "app a:/d");
    report(&mut world, "a", VolumeContent::Empty);
    remove(&mut world);
    for (labels, passes) in [
        (json!({STACK_LABEL: "s"}), false),
        (json!({STACK_LABEL: "s", LOCAL_VOLUMES_LABEL: "shared"}), false),
        (json!({STACK_LABEL: "s", ACCEPT_DATA_LOSS_LABEL: "a"}), true),
        (json!({}), true),
    ] {
        let mut new = spec("db", "app b:/d");
        new["Labels"] = labels.clone();
        let spec = serde_json::from_value(new).expect("a spec");
        let command = Command::CreateService { spec, registry_auth: None, is_held: false };
        let admitted = admit(&world.state, command.into(), Context::simulated(world.now));
        assert_eq!(admitted.is_ok(), passes, "{labels}");
    }
}

#[test]
fn mount_of_a_database_that_never_started_can_be_corrected() {
    let mut world = running(FeatureLevel::LATEST, "postgres:18 a:PG/data PGDATA=PG/data");
    report(&mut world, "a", VolumeContent::Empty);
    update(&world, spec("db", "postgres:18 a:PG"), false).expect_err("it may have data by now");
    world.kill("db", 1, 1);
    update(&world, spec("db", "postgres:18 a:PG"), false).expect("it is empty");
}

#[test]
fn rollbacks_refuse_older_data_unless_they_are_automatic() {
    let mut world = running(FeatureLevel::LATEST, "app a:/d");
    deploy(&mut world, &[spec("db", "app b:/d")], &accepting()).expect("accepted");
    let refusal = write(&world, ServiceChange::Rollback, false).expect_err("refused");
    assert!(refusal.contains("volume b on m1"), "{refusal}");
    write(&world, ServiceChange::Rollback, true).expect("accepted");
    let first = world.state.stack("s").expect("deployed").revisions[0].clone();
    for accepts in [false, true] {
        let context = Context::simulated(world.now);
        let plan = stack::roll_back(&world.state, "s", &first, Logins::default(), accepts, context);
        assert_eq!(plan.is_ok(), accepts);
    }

    world.break_image("app:2", 1);
    let mut broken = spec("db", "app:2 c:/d");
    broken["UpdateConfig"] = json!({"FailureAction": "rollback"});
    deploy(&mut world, &[broken], &accepting()).expect("accepted");
    let service = world.state.service_named("db").expect("there");
    assert_eq!(Vec::from_iter(service.task().mounts().map(|it| &*it.source)), ["b"]);
}

#[test]
fn renamed_database_needs_its_formerly_anonymous_volume() {
    for prune in [Prune::Nothing, Prune::Services] {
        let options = DeployOptions { prune, ..DeployOptions::default() };
        let renamed = |services: &[Value]| {
            deploy(&mut running(FeatureLevel::LATEST, "redis:7"), services, &options)
        };
        let refusal = renamed(&[spec("store", "redis:8")]).expect_err("refused");
        assert!(refusal.contains("`name: db.1.anonymous.data`"), "{refusal}");
        renamed(&[spec("store", "redis:8 db.1.anonymous.data:/data")]).expect("the same data");
        renamed(&[spec("db", "redis:7"), spec("store", "redis:7")]).expect("a second one");
        renamed(&[spec("web", "app")]).expect("a removal");
    }
}

#[test]
fn read_only_mount_does_not_take_the_place_of_written_data() {
    for (old, new, passes) in [
        ("app a:/d", "app b:/d", false),
        ("app a:/d", "app /given:/d", false),
        ("app /given:/d", "app /next:/d", true),
    ] {
        let mut new = spec("db", new);
        new["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["ReadOnly"] = json!(true);
        assert_eq!(
            update(&running(FeatureLevel::LATEST, old), new, false).is_ok(),
            passes,
            "{old}"
        );
    }
}

#[test]
fn service_is_not_renamed_together_with_its_volume() {
    let renamed = |line, prune| {
        let options = DeployOptions { prune, ..DeployOptions::default() };
        deploy(&mut running(FeatureLevel::LATEST, "app a:/d"), &[spec("new", line)], &options)
    };
    assert!(renamed("app b:/d", Prune::Services).is_err_and(|it| it.contains("volume a on m1")));
    renamed("fork b:/d", Prune::Services).expect_err("its image has another name too");
    renamed("other b:/e", Prune::Services).expect("another service");
    renamed("app a:/d", Prune::Services).expect("the same data");
    renamed("app b:/d", Prune::Nothing).expect_err("a later deploy would prune the old one");
    renamed("app", Prune::Nothing).expect("a worker");
}

#[test]
fn directory_whose_files_have_changed_or_moved_is_no_configuration() {
    use model::object::generation::Generation;
    let mut written = Generation::default();
    written.timeline.marks = 1;
    let moved = Generation::default().branched(model::Id(1));
    for (generation, passes) in [(Generation::default(), true), (written, false), (moved, false)] {
        let mut world = running(FeatureLevel::LATEST, "app /given:/d");
        let changes = Box::new(Inventory {
            missing_paths: Default::default(),
            files: Default::default(),
            scan: world.state.volume_scan().number,
            engine_id: None,
            volumes: BTreeMap::new(),
            generations: [(VolumeName("/given".to_owned()), Some(generation))].into(),
        });
        let node = world.node("m1");
        world
            .propose(Command::ReportVolumes { node, changes, is_complete: true })
            .expect("written");
        assert_eq!(update(&world, spec("db", "app /next:/d"), false).is_ok(), passes);
    }
}

#[test]
fn deploy_drops_no_mount_with_content_that_the_program_may_expect() {
    use VolumeContent::{Data, Empty};
    for (content, new, passes) in [
        (Data, "app", false),
        (Data, "app RELEASE=2", false),
        (Data, "fork", false),
        (Data, "app a:/typo RELEASE=2", false),
        (Data, "app a:/e DATA=/e/files", true),
        (Empty, "app STORAGE=s3", true),
        (Empty, "app", true),
        (Empty, "app a:/typo", false),
    ] {
        let mut world = running(FeatureLevel::LATEST, "app a:/d");
        report(&mut world, "a", content);
        let deployed = deploy(&mut world, &[spec("db", new)], &DeployOptions::default());
        assert_eq!(deployed.is_ok(), passes, "{content:?}, {new}");
    }
}

#[test]
fn only_a_deliberate_update_drops_a_mount_with_content() {
    let mut world = running(FeatureLevel::LATEST, "app");
    deploy(&mut world, &[spec("db", "app a:/d")], &DeployOptions::default()).expect("deployed");
    report(&mut world, "a", VolumeContent::Data);
    let mut bare = spec("db", "app");
    bare["Labels"] = json!({STACK_LABEL: "s"});
    update(&world, bare.clone(), false).expect("--mount-rm");
    let of_docker = ServiceChange::Spec(serde_json::from_value(bare).expect("a spec"));
    for change in [of_docker, ServiceChange::Rollback] {
        let refusal = write_with(&world, change, UpdateOptions::default()).expect_err("refused");
        assert!(refusal.contains("volume a on m1"), "{refusal}");
    }
}

#[test]
fn volume_does_not_become_one_of_a_file_server_unasked() {
    let mut new = spec("db", "app a:/d");
    let options = json!({"type": "nfs", "o": "addr=192.0.2.1", "device": ":/a"});
    new["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] =
        json!({"DriverConfig": {"Options": options}});
    let refusal = update(&running(FeatureLevel::LATEST, "app a:/d"), new, false);
    assert!(refusal.is_err_and(|it| it.contains("volume a on m1")));
}

#[test]
fn advice_for_a_mount_above_the_data_directory_is_not_refused() {
    let mut world = running(FeatureLevel::LATEST, "postgres:17 a:PG");
    world.describe(&world.newest("db", 1), |it| it.anonymous_volumes = vec![format!("{PG}/data")]);
    let corrected = spec("db", "postgres:17 a:PG/data");
    let refusal = update(&world, corrected.clone(), false).expect_err("a has no database");
    assert!(refusal.contains("leave the mounts and the data directory"), "{refusal}");
    assert!(!refusal.contains("mount that volume"), "{refusal}");
    update(&world, spec("db", "postgres:17.1 a:PG"), false).expect("the same mounts");
    update(&world, corrected, true).expect("accepted");
}

#[test]
fn second_database_is_a_rename_only_in_the_file_that_had_the_first() {
    let file = |name: &str, services: &[Value]| json!({"Services": services, "Source": {"Files": [{"Name": name}]}});
    let first = [spec("db", "postgres a:PG/data"), spec("web", "app")];
    let second = [spec("other", "postgres b:PG/data"), spec("web", "app")];
    for (name, count, passes) in [("b.yml", 1, true), ("a.yml", 1, false), ("b.yml", 2, false)] {
        let (mut world, options) = (TestCluster::with_workers(0), DeployOptions::default());
        send(&mut world, file("a.yml", &first), &options).expect("deployed");
        let sent = send(&mut world, file(name, &second[..count]), &options);
        assert_eq!(sent.is_ok(), passes, "{name} {count}: {sent:?}");
    }
}

#[test]
fn service_that_the_stack_went_on_without_has_no_successor() {
    for prune in [Prune::Nothing, Prune::Services] {
        let options = DeployOptions { prune, ..DeployOptions::default() };
        let mut world = running(FeatureLevel::LATEST, "app a:/d");
        let both = [spec("web", "nginx"), spec("store", "other b:/d")];
        deploy(&mut world, &both[..1], &options).expect("a removal");
        deploy(&mut world, &both, &options).expect("an addition");
        deploy(&mut world, &[spec("db", "app c:/d")], &options).expect_err("its own name counts");
    }
}

#[test]
fn swap_for_another_program_passes_and_names_the_data_that_stays() {
    for is_removed in [false, true] {
        let mut world = running(FeatureLevel::LATEST, "minio a:/data");
        if is_removed {
            remove(&mut world);
        }
        let request = json!({"Services": [spec("cache", "redis b:/data")]});
        let request: StackRequest = serde_json::from_value(request).expect("valid");
        let options = DeployOptions { prune: Prune::Services, ..DeployOptions::default() };
        let plan =
            stack::deploy(&world.state, "s", &request, &options, Context::simulated(world.now));
        let warnings = plan.expect("a swap").warnings.join("\n");
        assert!(warnings.contains("the data of db stays in volume a on m1"), "{warnings}");
    }
}

#[test]
fn volume_that_is_named_after_its_service_does_not_follow_a_rename() {
    const LINE: &str = "app {{.Service.Name}}-{{.Task.Slot}}:/d";
    for prune in [Prune::Nothing, Prune::Services] {
        let options = DeployOptions { prune, ..DeployOptions::default() };
        let mut world = running(FeatureLevel::LATEST, LINE);
        deploy(&mut world, &[spec("db", LINE)], &options).expect("the same name");
        let refusal = deploy(&mut world, &[spec("store", LINE)], &options).expect_err("empty");
        assert!(refusal.contains("`name: db-1`"), "{refusal}");
        deploy(&mut world, &[spec("store", "app db-1:/d")], &options).expect("as advised");
    }
}

#[test]
fn renamed_worker_does_not_hide_the_empty_volume_of_a_renamed_server() {
    let proxy = || spec("proxy", "nginx");
    let old = [proxy(), spec("web", "app d:/d u:/uploads"), spec("worker", "app d:/d")];
    for prune in [Prune::Nothing, Prune::Services] {
        let options = DeployOptions { prune, ..DeployOptions::default() };
        let mut world = TestCluster::with_workers(0);
        deploy(&mut world, &old, &options).expect("deployed");
        let new = |uploads| [proxy(), spec("jobs", "app d:/d"), spec("site", uploads)];
        let refusal =
            deploy(&mut world, &new("app d:/d u2:/uploads"), &options).expect_err("empty");
        assert!(refusal.contains("site would start without the data in volume u on"), "{refusal}");
        deploy(&mut world, &new("app d:/d u:/uploads"), &options).expect("the same data");
    }
}

#[test]
fn stack_under_a_new_name_is_told_where_the_old_one_left_its_data() {
    let request = |stack: &str, image: &str| -> StackRequest {
        let mounts = format!("{image} {stack}_data:/d /{stack}/data+:/e");
        let (mut service, labels) =
            (spec(&format!("{stack}_db"), &mounts), json!({STACK_LABEL: stack}));
        service["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] =
            json!({"Labels": labels});
        service["Labels"] = labels;
        serde_json::from_value(json!({"Services": [service]})).expect("valid")
    };
    let note = |world: &TestCluster, image| {
        let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
        let plan = stack::deploy(&world.state, "t", &request("t", image), &options, context);
        volumes::namesake(&world.state, &plan.expect("valid").after, "t").map(|it| it.1)
    };
    for data in ["s_data", "/s/data"] {
        let mut world = TestCluster::with_workers(0);
        send(&mut world, json!(request("s", "app")), &DeployOptions::default()).expect("deployed");
        report(&mut world, data, VolumeContent::Data);
        assert_eq!(note(&world, "app"), None);
        remove(&mut world);
        assert!(note(&world, "app").is_some_and(|it| it.contains(data)), "{data}");
        assert_eq!(note(&world, "other"), None);
    }
}

#[test]
fn neither_a_tool_nor_the_successor_of_another_service_passes_for_the_renamed_one() {
    let (queue, mut tool) = (spec("queue", "redis q:/data"), spec("tool", "redis s:/data"));
    tool["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["sleep", "999"]);
    let options = DeployOptions { prune: Prune::Services, ..DeployOptions::default() };
    for mut services in [vec![queue.clone(), tool], vec![spec("jobs", "redis q:/data")]] {
        let mut world = TestCluster::with_workers(0);
        deploy(&mut world, &[queue.clone(), spec("db", "redis s:/data")], &options)
            .expect("deployed");
        services.push(spec("store", "redis s2:/data"));
        let refusal = deploy(&mut world, &services, &options).expect_err("empty");
        assert!(refusal.contains("store would start without the data in volume s on"), "{refusal}");
    }
}

#[test]
fn rename_over_two_deploys_needs_its_data() {
    let stack = |text: &str| {
        let own = text.split(", ").filter_map(|it| it.split_once(' ')).map(|it| spec(it.0, it.1));
        Vec::from_iter(own.chain([spec("web", "nginx")]))
    };
    for (deploys, passes) in [
        ("db app a:/d;;store app b:/d", false),
        ("db app a:/d;;side tool;store app:2 b:/d", true),
        ("db redis a:/data;;store valkey b:/data", false),
        ("db app a:/d, two app c:/d;two app c:/d;two app c:/d, store app b:/d", false),
        ("db redis a:/data;db redis a:/data, two redis b:/data;two redis b:/data", true),
        ("db app a:/d;;store app a:/d", true),
        ("db app a:/d;;worker app", true),
        ("db app a:/d;db app a:/d, store app a:/d;store app a:/d", true),
        ("db app a:/d;db app a:/d, two app b:/d;db app a:/d", true),
        ("db app a:/d, two app b:/d;two app b:/d", true),
        ("db app a:/d, two app b:/d;;two app b:/d", true),
        ("db app a:/d, two app a:/d;two app a:/d;two app a:/d, store app b:/d", true),
    ] {
        for prune in [Prune::Nothing, Prune::Services] {
            let options = DeployOptions { prune, ..DeployOptions::default() };
            let mut world = TestCluster::with_workers(0);
            let (earlier, last) = deploys.rsplit_once(';').expect("several");
            for text in earlier.split(';') {
                deploy(&mut world, &stack(text), &options).expect(deploys);
            }
            let deployed = deploy(&mut world, &stack(last), &options);
            assert_eq!(deployed.is_ok(), passes, "{deploys}: {deployed:?}");
            deploy(&mut world, &stack(last), &accepting()).expect(deploys);
            deploy(&mut world, &stack(last), &options).expect("consent is asked for once");
        }
    }
}

#[test]
fn built_service_is_recognised_although_its_image_is_renamed_with_it() {
    let line =
        |name: &str, mount: &str| format!("swarmctl.invalid/{name}:{} {mount}", "0".repeat(32));
    let task = |line: String| {
        serde_json::from_value::<ServiceSpec>(spec("any", &line)).expect("a spec").task_template
    };
    for (mount, is_same) in [("b:/files", true), ("b:/data", false), ("b:/other", false)] {
        let (old, new) = (task(line("db", "a:/data c:/files")), task(line("store", mount)));
        assert_eq!(is_same_program(&old, &new), is_same);
    }
}

#[test]
fn database_outside_of_a_stack_is_not_created_again_on_other_data() {
    for (old, new, passes) in [
        ("postgres:17 a:PG/data", "postgres:17 b:PG/data", false),
        ("postgres:17 a:PG/data", "postgres:17 a:PG/data", true),
        ("postgres:17 a:PG/data", "mysql b:/var/lib/mysql", true),
        ("app a:/d", "app b:/d", true),
    ] {
        let mut world = TestCluster::with_workers(0);
        world.create(&spec("db", old).to_string());
        world.advance(LONG);
        world.remove("db");
        world.advance(LONG);
        let spec = serde_json::from_value(spec("db", new)).expect("a spec");
        let command = Command::CreateService { spec, registry_auth: None, is_held: false };
        let admitted = admit(&world.state, command.into(), Context::simulated(world.now));
        assert_eq!(admitted.is_ok(), passes, "{old} -> {new}");
    }
}

#[test]
fn volume_gets_no_other_device_unasked() {
    let with = |device: Option<&str>| {
        let mut new = spec("db", "app a:/d");
        let options = json!({"type": "none", "o": "bind", "device": device});
        new["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] =
            json!(device.map(|_| json!({"DriverConfig": {"Options": options}})));
        new
    };
    for (old, new, passes) in [
        (None, Some("/new"), false),
        (Some("/old"), Some("/new"), false),
        (Some("/old"), None, true),
    ] {
        let mut world = TestCluster::with_workers(0);
        report(&mut world, "/old", VolumeContent::Data);
        deploy(&mut world, &[with(old)], &DeployOptions::default()).expect("deployed");
        report(&mut world, "a", VolumeContent::Data);
        let refusal = deploy(&mut world, &[with(new)], &DeployOptions::default()).err();
        assert_eq!(refusal.is_none(), passes, "{old:?} to {new:?}: {refusal:?}");
        assert!(refusal.is_none_or(|it| it.contains("the device /new")));
    }
}

#[test]
fn data_stays_the_services_own_while_it_only_reads_it() {
    for new in ["app b:/d", "app"] {
        let mut world = running(FeatureLevel::LATEST, "app a:/d");
        report(&mut world, "a", VolumeContent::Data);
        let mut frozen = spec("db", "app a:/d");
        frozen["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["ReadOnly"] = json!(true);
        deploy(&mut world, &[frozen.clone()], &DeployOptions::default()).expect("the same data");
        frozen["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["RELEASE=2"]);
        deploy(&mut world, &[frozen], &DeployOptions::default()).expect("the same data");
        let refusal = deploy(&mut world, &[spec("db", new)], &DeployOptions::default());
        assert!(refusal.is_err_and(|it| it.contains("volume a on m1")), "{new}");
    }
}

#[test]
fn restart_does_not_drop_the_anonymous_volume_that_a_takeover_has_named() {
    let mut moved: ServiceSpec = serde_json::from_value(spec("db", "app")).expect("a spec");
    moved.labels.insert(model::takeover::FROM_SWARM_LABEL.to_owned(), "true".to_owned());
    model::takeover::name_volume(&mut moved, "/uploads", "db_anonymous");
    let mut world = TestCluster::with_workers(0);
    report(&mut world, "db_anonymous", VolumeContent::Data);
    world.create(&json!(moved).to_string());
    world.advance(LONG);
    moved.task_template.force_update += 1;
    let refusal = update(&world, json!(moved), false).expect_err("it has files");
    assert!(refusal.contains("db_anonymous"), "{refusal}");
    update(&world, json!(moved), true).expect("accepted");
}
