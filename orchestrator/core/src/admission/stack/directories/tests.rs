//! Tests of relative paths across checkouts and stacks, and of volumes whose names collide.

use model::FeatureLevel;
use model::access::{AccessRole, Grant, GrantKind, GrantsUpdate, Permissions, RoleBinding};
use model::object::VolumeContent::{Data, Missing};
use model::object::generation::{Generation, Timeline};
use model::spec::{ACCEPT_DATA_LOSS_LABEL, STACK_LABEL};
use serde_json::{Value, json};

use super::*;
use crate::access::{Authorizer, ownership};
use crate::admission::stack::{self, DeployOptions, Jobs, Prune, RestoreMode, StackPlan};
use crate::admission::{Admitted, Context, Logins, Refusal};
use crate::command::AccessChange;
use crate::diagnosis::{impact, status};
use crate::test_kit::TestCluster;

const KEPT: Option<PathComparison> =
    Some(PathComparison { old: OldPath::Written, new: Missing, timeline: None, inode: None });
const COPIED: Option<PathComparison> =
    Some(PathComparison { old: OldPath::Written, new: Data, timeline: None, inode: None });
const MOVED: Option<PathComparison> =
    Some(PathComparison { old: OldPath::Missing, new: Data, timeline: None, inode: None });
const RELEASED: Option<PathComparison> =
    Some(PathComparison { old: OldPath::Unwritten, new: Data, timeline: None, inode: None });

/// One service. A path that ends in `+` has content in the checkout, one in `:ro` is read-only.
fn request(stack: &str, checkout: &str, paths: &[&str]) -> StackRequest {
    let mut project = Project { directory: checkout.to_owned(), ..Project::default() };
    let (name, mut mounts, mut text) = (format!("{stack}_db"), Vec::new(), String::new());
    for (index, given) in paths.iter().enumerate() {
        let (path, target) =
            (given.trim_end_matches(":ro").trim_end_matches('+'), format!("/{index}"));
        let mut mount = json!({"Type": "bind", "Source": project.absolute(path), "Target": target});
        mount["ReadOnly"] = given.ends_with(":ro").into();
        if path.starts_with('.') {
            if !given.contains('+') {
                mount["BindOptions"] = json!({"CreateMountpoint": true, "IfNew": true});
            }
            project.relative_mounts.entry(name.clone()).or_default().insert(target.clone());
        } else if !path.starts_with('/') {
            let (source, labels) = (format!("{stack}_{path}"), json!({STACK_LABEL: stack}));
            mount = json!({"Type": "volume", "Source": source, "Target": target, "VolumeOptions": {"Labels": labels}});
        }
        text += &["- ", path, ":", &target, "\n"].concat();
        mounts.push(mount);
    }
    let container: Value = json!({"Image": "db:1", "Mounts": mounts});
    let request = json!({
        "Services": [{"Name": name, "TaskTemplate": {"ContainerSpec": container}}],
        "Source": {"Directory": checkout, "Files": [{"Text": text}]},
        "Project": project,
    });
    serde_json::from_value(request).expect("well-formed")
}

fn relocating(mut request: StackRequest, path: &str) -> StackRequest {
    request.project.as_mut().expect("a project").relocated.insert(path.to_owned());
    request
}

fn leaving(mut request: StackRequest, path: &str) -> StackRequest {
    request.services[0].labels.insert(ACCEPT_DATA_LOSS_LABEL.to_owned(), path.to_owned());
    request
}

fn stack_name(request: &StackRequest) -> &str {
    request.services[0].name.trim_end_matches("_db")
}

/// Every node gives this answer, or none.
fn plan(
    world: &TestCluster,
    request: &StackRequest,
    answer: Option<PathComparison>,
) -> Result<StackPlan, Refusal> {
    let mut options = DeployOptions { prune: Prune::Services, ..DeployOptions::default() };
    for (node, pairs) in paths_to_compare(&world.state, stack_name(request), request, world.now) {
        options
            .comparisons
            .extend(pairs.into_iter().filter_map(|it| Some(((node, it.old), answer?))));
    }
    stack::deploy(
        &world.state,
        stack_name(request),
        request,
        &options,
        Context::simulated(world.now),
    )
}

fn commit(world: &mut TestCluster, batches: impl IntoIterator<Item = Admitted>) {
    for batch in batches {
        let responses = world.entry(batch.into_batch()).responses;
        assert!(responses.iter().all(Result::is_ok), "{responses:?}");
    }
    world.settle();
}

/// Returns the warnings.
#[track_caller]
fn deploy(
    world: &mut TestCluster,
    request: &StackRequest,
    answer: Option<PathComparison>,
) -> String {
    let plan = plan(world, request, answer).expect("valid");
    commit(world, plan.batch);
    plan.warnings.join("\n")
}

#[track_caller]
fn refused(
    world: &TestCluster,
    request: &StackRequest,
    answer: Option<PathComparison>,
    part: &str,
) {
    let refusal = plan(world, request, answer).expect_err("refused").to_string();
    assert!(refusal.contains(part), "{refusal}");
}

fn remove(world: &mut TestCluster, name: &str) {
    let plan = stack::remove(&world.state, name, Context::simulated(world.now)).expect("valid");
    commit(world, plan.batch);
}

fn roll_back_to_first(world: &mut TestCluster) {
    let first = world.state.stack("shop").expect("deployed").revisions[0].clone();
    let context = Context::simulated(world.now);
    let plan = stack::roll_back(&world.state, "shop", &first, Logins::default(), false, context);
    commit(world, plan.expect("valid").batch);
}

fn sources(world: &TestCluster) -> Vec<&str> {
    let service = world.state.service_named("shop_db").expect("deployed");
    service.spec.task_template.mounts().map(|it| it.source.as_str()).collect()
}

fn shop(checkout: &str, paths: &[&str]) -> StackRequest {
    request("shop", checkout, paths)
}

fn deployed(paths: &[&str]) -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, &shop("/a/one", paths), None);
    world
}

/// At the level before records.
fn deployed_by_a_release(requests: &[StackRequest]) -> TestCluster {
    let mut world = TestCluster::at_level(FeatureLevel::V3, 0);
    for request in requests {
        let mut batch =
            plan(&TestCluster::at_level(FeatureLevel::V3, 0), request, None).expect("valid");
        let commands = batch.batch.take().expect("a batch").into_batch().commands;
        for command in commands {
            world.propose(command).expect("written");
        }
    }
    world.settle();
    world
}

fn deployer(stack: &str) -> Permissions {
    Permissions(vec![RoleBinding { role: AccessRole::Deployer, stacks: vec![stack.to_owned()] }])
}

fn finalize(world: &mut TestCluster) {
    world.propose(Command::RaiseLevel { to: FeatureLevel::LATEST }).expect("raised");
}

#[track_caller]
fn assert_changes_no_service(
    world: &mut TestCluster,
    request: &StackRequest,
    answer: Option<PathComparison>,
) {
    let spec = |world: &TestCluster| world.state.service_named("shop_db").map(|it| it.spec.clone());
    let before = spec(world);
    deploy(world, request, answer);
    assert_eq!(spec(world), before);
}

#[test]
fn another_checkout_mounts_the_same_paths() {
    let paths = ["./data", "../up", "./s{{.Task.Slot}}", "./data/sub:ro"];
    let mut world = deployed(&paths);
    for answer in [KEPT, COPIED, None] {
        assert_changes_no_service(&mut world, &shop("/b/c/two", &paths), answer);
    }
    let kept = plan(&world, &shop("/b/two", &paths), KEPT).expect("valid").kept_paths;
    assert_eq!(kept["./data"], "/a/one/data");
    remove(&mut world, "shop");
    let shuffled = shop("/b/two", &["../up", "./data/new", "./new", paths[2]]);
    deploy(&mut world, &leaving(shuffled, "/a/one/data,/a/up,/a/one/s1"), KEPT);
    assert_eq!(sources(&world)[..3], ["/a/up", "/a/one/data/new", "/b/two/new"]);
}

#[test]
fn directory_above_a_recorded_one_contains_it() {
    let mut world = deployed(&["./data/db"]);
    deploy(&mut world, &leaving(shop("/b/two", &["./data", ".+:ro"]), "/a/one/data/db"), KEPT);
    assert_eq!(sources(&world), ["/a/one/data", "/b/two"]);
}

#[test]
fn written_file_stays_whether_or_not_the_checkout_has_one() {
    let mut world = deployed(&["./app.db+"]);
    assert_changes_no_service(&mut world, &shop("/b/two", &["./app.db"]), KEPT);
    let own = shop("/b/two", &["./app.db+"]);
    assert!(deploy(&mut world, &own, COPIED).contains("--relocate ./app.db"));
    refused(&world, &own, None, "m1 must be up");
    remove(&mut world, "shop");
    deploy(&mut world, &own, COPIED);
    assert_eq!(sources(&world), ["/a/one/app.db"]);
}

#[test]
fn moved_project_takes_its_record_along_also_through_a_rollback() {
    let mut world = deployed(&["./data"]);
    deploy(&mut world, &shop("/b/two", &["./data+", "/srv/x:ro"]), MOVED);
    assert_changes_no_service(&mut world, &shop("/c/three", &["./data", "/srv/x:ro"]), KEPT);
    roll_back_to_first(&mut world);
    assert_eq!(sources(&world), ["/b/two/data"]);
}

#[test]
fn new_cluster_finds_the_directory_that_the_stack_has_had() {
    for (owner, paths, expected) in [
        ("shop_db", &["/a/one/data"][..], Ok("/a/one/data")),
        ("blog_db", &["/a/one/data"], Ok("/b/two/data")),
        ("shop_db", &["/a/one/data", "/b/two/data"], Ok("/b/two/data")),
        ("shop_db", &["/a/one/data", "/c/three/data"], Err(())),
    ] {
        let mut world = TestCluster::with_workers(0);
        let mut generation = Generation::default();
        generation.writer.owner.service = owner.to_owned();
        let names = || paths.iter().map(|it| VolumeName((*it).to_owned()));
        let changes = Box::new(model::wire::inventory::Inventory {
            scan: world.state.volume_scan().number,
            volumes: names().map(|it| (it, Data.into())).collect(),
            generations: names().map(|it| (it, Some(generation.clone()))).collect(),
            ..Default::default()
        });
        let node = world.node("m1");
        world
            .propose(Command::ReportVolumes { node, changes, is_complete: true })
            .expect("written");
        let request = shop("/b/two", &["./data"]);
        match expected {
            Ok(path) => {
                deploy(&mut world, &request, KEPT);
                assert_eq!(sources(&world), [path], "{owner} {paths:?}");
            }
            Err(()) => refused(&world, &request, KEPT, "./data of this stack has been"),
        }
    }
}

#[test]
fn moved_data_does_not_pass_for_configuration() {
    let mut world = deployed(&["./data"]);
    deploy(&mut world, &shop("/b/two", &["./data+"]), MOVED);
    let changes = Box::new(model::wire::inventory::Inventory {
        missing_paths: Default::default(),
        files: Default::default(),
        scan: world.state.volume_scan().number,
        engine_id: None,
        volumes: [(VolumeName("/b/two/data".to_owned()), Data.into())].into(),
        generations: BTreeMap::new(),
    });
    let node = world.node("m1");
    world.propose(Command::ReportVolumes { node, changes, is_complete: true }).expect("written");
    refused(&world, &shop("/b/two", &["./older+"]), None, "the data in directory /b/two/data");
}

#[test]
fn only_data_that_stays_behind_is_said_to() {
    let (world, moved) = (deployed(&["./data"]), shop("/b/two", &["./data"]));
    for (request, answer, count) in
        [(moved.clone(), MOVED, 0), (relocating(moved, "./data"), KEPT, 1)]
    {
        let plan = plan(&world, &request, answer).expect("valid");
        let scope =
            impact::Scope::of_deploy(&world.state, &plan.after, &plan.changes, plan.followed);
        let impacts = impact::assess(&world.state, plan.after, &scope, world.now);
        assert_eq!(impacts.len(), count, "{impacts:?}");
    }
}

#[test]
fn status_names_shared_data_until_a_file_says_so() {
    let mut api = request("shop_api", "/a/one", &["./d", "data"]);
    let mut world = deployed_by_a_release(&[shop("/a/one", &["./d", "api_data"]), api.clone()]);
    let told = |world: &TestCluster| {
        let found = status::assess(&world.state, &Default::default(), &[], None, world.now);
        assert_ne!(found.health, model::api::ClusterHealth::Critical);
        Vec::from_iter(found.problems.into_iter().map(|it| it.summary)).join("\n")
    };
    assert!(
        told(&world).contains("shop_db writes to directory /a/one/d, and so does stack shop_api")
    );
    finalize(&mut world);
    api.project.as_mut().expect("a project").relative_mounts.clear();
    deploy(&mut world, &api, None);
    assert!(
        told(&world)
            .contains("shop_api_db writes to volume shop_api_data, and so does stack shop.")
    );
    api.project.as_mut().expect("a project").named_volumes.insert("shop_api_data".to_owned());
    deploy(&mut world, &api, None);
    assert!(!told(&world).contains("writes to"), "{}", told(&world));
}

#[test]
fn vanished_data_is_replaced_only_by_a_directory_with_its_generation() {
    // Files that came with the checkout are data once they have changed.
    for (first, marks, is_data) in
        [("./data", 1, true), ("./data+", 1, true), ("./data+", 0, false)]
    {
        let mut world = deployed(&[first]);
        let (name, node) = (VolumeName("/a/one/data".to_owned()), world.node("m1"));
        let timeline = Timeline { id: model::Id(7), runs: 3, marks };
        let generation = Generation { timeline, ..Default::default() };
        let changes = Box::new(model::wire::inventory::Inventory {
            scan: world.state.volume_scan().number,
            volumes: [(name.clone(), Data.into())].into(),
            generations: [(name, Some(generation))].into(),
            ..Default::default()
        });
        let report = crate::Command::ReportVolumes { node, changes, is_complete: true };
        world.propose(report).expect("written");
        let moved = |timeline| MOVED.map(|it| PathComparison { timeline, ..it });
        let older = [Timeline { runs: 2, ..timeline }, Timeline { marks: 0, ..timeline }];
        for other in older.map(Some).into_iter().chain([None]) {
            let refusal = plan(&world, &shop("/b/two", &["./data+"]), moved(other)).err();
            let is_refused =
                refusal.is_some_and(|it| it.to_string().contains("older or other data"));
            assert_eq!(is_refused, is_data, "{first} {marks} {other:?}");
        }
        deploy(&mut world, &shop("/b/two", &["./data+"]), moved(Some(timeline)));
        assert_eq!(sources(&world), ["/b/two/data"]);
    }
}

#[test]
fn vanished_data_is_not_replaced_by_nothing() {
    let mut world = deployed(&["./data"]);
    let gone =
        Some(PathComparison { old: OldPath::Missing, new: Missing, timeline: None, inode: None });
    assert_changes_no_service(&mut world, &shop("/b/two", &["./data"]), gone);
}

#[test]
fn unwritten_configuration_is_that_of_each_release() {
    let mut world = deployed(&["./nginx.conf+"]);
    deploy(&mut world, &shop("/b/two", &["./nginx.conf+", "./cache"]), RELEASED);
    assert_eq!(sources(&world), ["/b/two/nginx.conf", "/b/two/cache"]);
    roll_back_to_first(&mut world);
    assert_eq!(sources(&world), ["/a/one/nginx.conf"]);
}

#[test]
fn new_path_in_place_of_data_is_refused() {
    let mut world = deployed(&["./postgres"]);
    let other = shop("/b/two", &["./data"]);
    refused(&world, &other, KEPT, "no longer mounts /a/one/postgres");
    refused(
        &world,
        &shop("/a/one", &["./data"]),
        KEPT,
        "without the data in directory /a/one/postgres",
    );
    plan(&world, &relocating(shop("/a/one", &["./data"]), "data"), KEPT).expect("chosen");
    plan(&world, &shop("/a", &["./one/postgres"]), KEPT).expect("the same place");
    remove(&mut world, "shop");
    refused(&world, &other, KEPT, "no longer mounts /a/one/postgres");
    deploy(&mut world, &relocating(other, "data"), KEPT);
    assert_eq!(sources(&world), ["/b/two/data"]);
}

#[test]
fn relocation_changes_only_the_path_that_it_names() {
    let mut world = deployed(&["./data", "./uploads"]);
    let other = shop("/b/two", &["./data", "./uploads"]);
    refused(&world, &relocating(other.clone(), "./dta"), KEPT, "no service mounts");
    deploy(&mut world, &relocating(other, "./data"), KEPT);
    deploy(&mut world, &shop("/a/one", &["./data", "./uploads"]), KEPT);
    assert_eq!(sources(&world), ["/b/two/data", "/a/one/uploads"]);
}

#[test]
fn stack_of_a_release_is_protected_before_and_kept_after_the_upgrade() {
    let paths = ["./data", "../up+", "/a/one/absolute"];
    for is_removed in [false, true] {
        let mut world = deployed_by_a_release(&[shop("/a/one", &paths)]);
        let mut other = shop("/b/two", &paths);
        refused(&world, &other, KEPT, "once the upgrade is finalized");
        finalize(&mut world);
        if is_removed {
            remove(&mut world, "shop");
            deploy(&mut world, &other, KEPT);
        }
        // An older client.
        other.project = None;
        assert_changes_no_service(&mut world, &other, KEPT);
        assert_eq!(sources(&world), ["/a/one/data", "/a/up", "/a/one/absolute"]);
    }
}

#[test]
fn record_is_part_of_snapshots_and_backups() {
    let mut world = deployed(&["./data"]);
    remove(&mut world, "shop");
    assert_eq!(State::from_bytes(&world.state.to_bytes()).expect("a snapshot"), world.state);
    let (backup, mut new) = (crate::backup::take(&world.state), TestCluster::with_workers(0));
    let context = Context::simulated(new.now);
    let plan = stack::restore(&new.state, &backup, RestoreMode::Refuse, Jobs::Leave, context);
    commit(&mut new, plan.expect("valid").batches);
    deploy(&mut new, &shop("/b/two", &["./data"]), None);
    assert_eq!(sources(&new), ["/a/one/data"]);
}

#[test]
fn second_stack_shares_a_directory_only_if_its_file_says_so() {
    let mut world = deployed(&["./data"]);
    for path in ["./data", "./data/staging"] {
        let staging = request("staging", "/a/one", &[path]);
        refused(&world, &staging, None, "where stack shop keeps data");
        refused(&world, &relocating(staging, path), None, "where stack shop keeps data");
    }
    for path in ["./data:ro", "./other", "/a/one/data"] {
        let staging = leaving(request("staging", "/a/one", &[path]), "/a/one/other");
        assert_eq!(deploy(&mut world, &staging, None), "");
    }
    remove(&mut world, "shop");
    assert_eq!(deploy(&mut world, &shop("/a/one", &["./data"]), None), "");
}

#[test]
fn directory_that_its_stack_no_longer_mounts_can_be_taken_over() {
    let mut world = deployed(&["./data"]);
    deploy(&mut world, &shop("/a/one", &[]), None);
    let heir = request("heir", "/a/one", &["./data"]);
    refused(&world, &heir, None, "--relocate ./data takes it over");
    deploy(&mut world, &relocating(heir, "./data"), None);
    refused(&world, &shop("/a/one", &["./data"]), None, "where stack heir keeps data");
}

#[test]
fn stacks_that_share_already_go_on_and_are_told() {
    let both = |checkout| {
        [
            request("shop", checkout, &["./conf+", "api_data"]),
            request("shop_api", checkout, &["./conf+", "data"]),
        ]
    };
    let mut world = deployed_by_a_release(&both("/a/one"));
    finalize(&mut world);
    for checkout in ["/a/one", "/b/two", "/c/three"] {
        for (index, request) in both(checkout).iter().enumerate() {
            let warnings = deploy(&mut world, request, RELEASED);
            assert!(warnings.contains("uses volume shop_api_data too"), "{warnings}");
            assert!(
                index == 0 || warnings.contains("which stack shop writes to too"),
                "{warnings}"
            );
        }
    }
}

#[test]
fn colliding_volume_belongs_to_the_stack_that_declared_it() {
    let mut world = deployed(&["api_data"]);
    let mut api = request("shop_api", "/b/two", &["data"]);
    refused(&world, &api, None, "volume shop_api_data belongs to stack shop");
    api.project.as_mut().expect("a project").named_volumes.insert("shop_api_data".to_owned());
    assert_eq!(deploy(&mut world, &api, None), "");
    assert_eq!(ownership::of_volume(&world.state, "shop_api_data"), Some("shop"));
    let may_deploy = |request: &StackRequest| {
        let permissions = deployer(stack_name(request));
        Authorizer::new(&world.state, &permissions, |_| Vec::new())
            .deploy(stack_name(request), request)
            .is_ok()
    };
    assert!(may_deploy(&shop("/a/one", &["api_data"])) && !may_deploy(&api));
}

#[test]
fn deployer_needs_the_grant_for_the_path_that_is_mounted() {
    let mut world = deployed(&["./data"]);
    let add = vec![Grant::new(GrantKind::HostPath, "/a/one/data")];
    let update = GrantsUpdate { stack: "shop".to_owned(), add, remove: Vec::new() };
    world.propose(AccessChange::UpdateGrants(update).into()).expect("granted");
    let permissions = deployer("shop");
    let is_allowed = |request: &StackRequest, answer| {
        let batch = plan(&world, request, answer).expect("valid").batch.expect("a batch");
        let authorizer = || Authorizer::new(&world.state, &permissions, |_| Vec::new());
        authorizer().deploy("shop", request).and(authorizer().admitted(batch.commands())).is_ok()
    };
    let other = shop("/b/two", &["./data"]);
    assert!(is_allowed(&other, KEPT));
    assert!(!is_allowed(&other, MOVED));
    assert!(!is_allowed(&relocating(other, "./data"), KEPT));
}

#[test]
fn data_in_a_temporary_checkout_gets_a_warning() {
    for (checkout, count) in [("/tmp/ci", 1), ("/srv", 0)] {
        let request = request("shop", checkout, &["./data"]);
        let plan = plan(&TestCluster::with_workers(0), &request, None).expect("a plan");
        assert_eq!(plan.warnings.iter().filter(|it| it.contains("may empty /tmp")).count(), count);
    }
}

#[test]
fn relocation_to_content_that_no_node_has_is_refused() {
    let world = deployed(&["./data"]);
    let other = relocating(shop("/b/two", &["./data+"]), "./data");
    refused(&world, &other, KEPT, "no node has /b/two/data");
    plan(&world, &other, COPIED).expect("a node has it");
}

#[test]
fn directory_that_is_filled_on_the_node_stays_for_its_reader_and_is_open_to_writers() {
    let mut world = deployed(&["./music:ro"]);
    assert_changes_no_service(&mut world, &shop("/b/two", &["./music:ro"]), KEPT);
    assert_eq!(deploy(&mut world, &request("loader", "/a/one", &["./music"]), None), "");
    refused(&world, &shop("/a/one", &["./music"]), None, "stack loader keeps data");
}

#[test]
fn directory_whose_data_lies_in_two_checkouts_is_mounted_only_with_all_its_parts() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, &request("shop", "/one", &["./v/db"]), KEPT);
    deploy(&mut world, &request("shop", "/two", &["./v/db", "./v/plugins"]), KEPT);
    let mut whole = request("shop", "/two", &["./v/db", "./v/plugins", "./v:ro"]);
    refused(&world, &whole, KEPT, "Mount that too: ./v/plugins:/2/plugins");
    let container = whole.services[0].task_template.container_spec.as_mut().expect("there");
    container.mounts.push(Mount { target: "/2/plugins".into(), ..container.mounts[1].clone() });
    let project = whole.project.as_mut().expect("a project");
    project.relative_mounts.entry("shop_db".into()).or_default().insert("/2/plugins".into());
    deploy(&mut world, &whole, KEPT);
}
