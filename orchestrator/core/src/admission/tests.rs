//! Tests of admission: the same rules for every way in, and restores of released backups.

use model::api::{Backup, StackAction, StackRequest};
use model::object::Version;
use model::object::status_label::STATUS_LABEL;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::stack::{self, DeployOptions, Jobs, Prune, RestoreMode, StackPlan};
use super::{Admitted, Context, Logins, Refusal, admit};
use crate::backup;
use crate::command::{Command, CommandError, RegistryAuth, ServiceChange};
use crate::test_kit::{TestCluster, one_running_task};

const FIRST_RELEASE: &str = include_str!("../../../../tests/released/backup.json");
const SECOND_RELEASE: &str = include_str!("../../../../tests/released/11aa27a/backup.json");
const THIRD_RELEASE: &str = include_str!("../../../../tests/released/a9e1dc0d/backup.json");

fn read<T: DeserializeOwned>(value: &Value) -> T {
    serde_json::from_value(value.clone()).expect("well-formed")
}

fn service(name: &str) -> Value {
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}}})
}

fn warnings(world: &TestCluster, command: Command) -> Result<Vec<String>, Refusal> {
    Ok(admit(&world.state, command.into(), Context::simulated(world.now))?.1)
}

/// An update of `web` that names a version this far from the stored one.
fn update(world: &TestCluster, spec: &Value, offset: i64) -> Command {
    let old = world.state.service_named("web").expect("there");
    Command::UpdateService {
        id: old.id,
        version: Version(old.meta.version.0.wrapping_add_signed(offset)),
        change: ServiceChange::Spec(read(spec)),
        registry_auth: RegistryAuth::Keep,
    }
}

fn commit(world: &mut TestCluster, batches: impl IntoIterator<Item = Admitted>) {
    for batch in batches {
        let responses = world.entry(batch.into_batch()).responses;
        assert!(responses.iter().all(Result::is_ok), "{responses:?}");
    }
}

fn plan(world: &TestCluster, services: Value, prune: Prune) -> Result<StackPlan, Refusal> {
    let request: StackRequest = read(&json!({"Services": services}));
    let options = DeployOptions { prune, ..DeployOptions::default() };
    stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now))
}

fn deploy(world: &mut TestCluster, services: Value) {
    let batch = plan(world, services, Prune::Nothing).expect("valid").batch;
    commit(world, batch);
}

fn restore(world: &mut TestCluster, backup: &Backup, jobs: Jobs) -> Result<Vec<String>, Refusal> {
    let context = Context::simulated(world.now);
    let plan = stack::restore(&world.state, backup, RestoreMode::Replace, jobs, context)?;
    commit(world, plan.batches);
    Ok(plan.warnings)
}

/// The outcomes of a create, an update, a deploy and a restore of `web`.
fn every_way(spec: &Value) -> [Result<Vec<String>, Refusal>; 4] {
    let (mut empty, running) = (TestCluster::with_workers(0), one_running_task());
    [
        warnings(
            &empty,
            Command::CreateService { spec: read(spec), registry_auth: None, is_held: false },
        ),
        warnings(&running, update(&running, spec, 0)),
        plan(&empty, json!([spec]), Prune::Nothing).map(|plan| plan.warnings),
        restore(&mut empty, &read(&json!({"Format": 1, "Services": [{"Spec": spec}]})), Jobs::Run),
    ]
}

#[test]
fn invalid_spec_by_any_way_reports_all_problems() {
    let mut spec = service("web");
    spec["Labels"] = json!({"swarmctl.autoscale.max": "x", "swarmctl.probe.readiness.tcp": "80"});
    spec["TaskTemplate"]["Networks"] = json!([{"Target": "absent"}]);
    for outcome in every_way(&spec) {
        let text = outcome.expect_err("invalid").to_string();
        for problem in ["autoscale.max", "probes are container labels", "absent not found"] {
            assert!(text.contains(problem), "{problem}: {text}");
        }
    }
}

#[test]
fn label_valid_only_at_level_1_does_not_block_a_restore() {
    let mut spec = service("web");
    spec["Labels"] = json!({"swarmctl.node-timeout": "x"});
    let [others @ .., restored] = every_way(&spec);
    assert!(others.iter().all(Result::is_err));
    assert!(restored.expect("restored")[0].contains("node-timeout is left out"));
}

#[test]
fn unknown_field_by_any_way_warns_once() {
    let mut spec = service("web");
    spec["Odd"] = json!(1);
    for outcome in every_way(&spec) {
        let warnings = outcome.expect("valid");
        assert!(matches!(&warnings[..], [one] if one.contains("Odd is not")), "{warnings:?}");
    }
}

#[test]
fn update_of_past_or_future_version_is_stale() {
    let world = one_running_task();
    for offset in [-1, 1] {
        let outcome = warnings(&world, update(&world, &service("web"), offset));
        assert!(matches!(outcome, Err(Refusal::Command(CommandError::Stale { .. }))));
    }
}

#[test]
fn prune_unless_all_removes_only_services() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, json!([]));
    deploy(&mut world, json!([service("web")]));
    let labels = json!({"com.docker.stack.namespace": "shop"});
    let spec = read(&json!({"Name": "key", "Labels": labels, "Data": "eA=="}));
    world.client(Command::CreateSecret { spec }).expect("created");
    let spec = read(&json!({"Name": "tools", "Labels": labels}));
    world.client(Command::CreateNetwork { spec }).expect("created");
    let removed = |plan: Result<StackPlan, Refusal>| -> Vec<String> {
        let changes = plan.expect("valid").changes.into_iter();
        changes.filter(|c| c.action == StackAction::Remove).map(|c| c.name).collect()
    };
    assert_eq!(removed(plan(&world, json!([]), Prune::Nothing)), [""; 0]);
    assert_eq!(removed(plan(&world, json!([]), Prune::Services)), ["web"]);
    assert_eq!(removed(plan(&world, json!([]), Prune::All)), ["web", "key", "tools"]);
    let first = &world.state.stack("shop").expect("deployed").revisions[0];
    let context = Context::simulated(world.now);
    let back = stack::roll_back(&world.state, "shop", first, Logins::default(), false, context);
    assert_eq!(removed(back), ["web"]);
}

#[test]
fn swap_with_assigned_port_is_refused() {
    let publishing = |name, port: u16| {
        let mut spec = service(name);
        spec["EndpointSpec"] = json!({"Ports": [{"TargetPort": 80, "PublishedPort": port}]});
        spec
    };
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, json!([publishing("a", 8080), publishing("b", 0)]));
    let swapped = json!([publishing("a", 30_000), publishing("b", 8080)]);
    let text = plan(&world, swapped, Prune::Nothing).expect_err("taken").to_string();
    assert!(text.contains("port '30000' is already in use"), "{text}");
}

/// What a restore brings back, in a fixed order.
fn contents(mut backup: Backup) -> Value {
    backup.services.sort_by_key(|it| it.spec.name.clone());
    backup.networks.sort_by_key(|it| it.name.clone());
    backup.secrets.sort_by_key(|it| it.name.clone());
    backup.configs.sort_by_key(|it| it.name.clone());
    backup.nodes.sort_by_key(|it| it.hostname.clone());
    backup.spec.ca_config.force_rotate = 0;
    for service in &mut backup.services {
        service.spec.labels.remove(STATUS_LABEL);
    }
    let Backup { spec, nodes, networks, secrets, configs, services, stacks, .. } = backup;
    let nodes: Vec<_> = nodes.iter().map(|node| (&node.labels, node.availability)).collect();
    json!([spec, nodes, networks, secrets, configs, services, stacks])
}

#[test]
fn backup_of_each_release_restores_whole() {
    for text in [FIRST_RELEASE, SECOND_RELEASE, THIRD_RELEASE] {
        let saved: Backup = serde_json::from_str(text).expect("a backup");
        let mut world = TestCluster::with_workers(1);
        world.join("m2", 12);
        world.join("m3", 13);
        let warnings = restore(&mut world, &saved, Jobs::Run).expect("restored");
        assert_eq!(warnings.len(), usize::from(!saved.grants.is_empty()), "{warnings:?}");
        assert!(warnings.iter().all(|it| it.starts_with("this access is valid again")));
        assert_eq!(Vec::from_iter(world.state.grants().cloned()), saved.grants);
        assert_eq!(contents(backup::take(&world.state)), contents(saved));
    }
}

#[test]
fn restore_without_jobs_keeps_schedules_and_starts_no_run() {
    let mut saved: Backup = serde_json::from_str(SECOND_RELEASE).expect("a backup");
    saved.services.retain(|service| service.spec.mode.replicated_job.is_some());
    let mut world = TestCluster::with_workers(0);
    // The second time it replaces the job, by one that has been run by hand since.
    for _ in 0..2 {
        restore(&mut world, &saved, Jobs::Leave).expect("valid");
        world.settle();
        let names: Vec<_> = world.state.services().map(|service| &service.spec.name).collect();
        assert_eq!(names, ["traffic_tick"]);
        assert_eq!(world.state.tasks().count(), 0);
        saved.services.iter_mut().for_each(|it| it.spec.task_template.force_update += 1);
    }
}

#[test]
fn update_by_docker_cli_keeps_engine_options_and_mount_order() {
    let mut world = TestCluster::with_workers(0);
    let mut spec = service("web");
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    container["Engine"] = json!({"PullPolicy": "never"});
    container["Mounts"] =
        json!([{"Type": "tmpfs", "Target": "/b"}, {"Type": "tmpfs", "Target": "/a"}]);
    let id = world.create(&spec.to_string());
    let before = world.state.service(id).expect("there").template;
    world.update("web", |spec| {
        let container = spec.task_template.container_spec.get_or_insert_default();
        container.engine = None;
        container.mounts.reverse();
    });
    assert_eq!(world.state.service(id).expect("there").template, before);
}

#[test]
fn renamed_or_dropped_route_is_reported() {
    let routed = |name: &str| {
        let mut spec = service(name);
        spec["Labels"] = json!({"swarmctl.route.host": "a.org", "swarmctl.route.port": "80"});
        spec
    };
    let warnings = |world: &TestCluster, services, prune| {
        plan(world, services, prune).expect("valid").warnings.join("\n")
    };
    let mut world = TestCluster::with_workers(1);
    deploy(&mut world, json!([routed("web")]));

    let refusal = plan(&world, json!([routed("app")]), Prune::Nothing).expect_err("shared");
    assert!(refusal.to_string().contains("web is not in the files but still runs"), "{refusal}");
    let pruned = warnings(&world, json!([routed("app")]), Prune::Services);
    assert!(pruned.contains("passes from web to the new service app"), "{pruned}");
    let dropped = warnings(&world, json!([service("web")]), Prune::Nothing);
    assert!(dropped.contains("web no longer has the route a.org"), "{dropped}");
    let mut narrowed = routed("web");
    narrowed["Labels"]["swarmctl.route.path"] = json!("/app");
    assert!(warnings(&world, json!([narrowed]), Prune::Nothing).contains("the route a.org"));
    let mut mistyped = routed("web");
    mistyped["Labels"]["swarmctl.route.host"] = json!("a.ogr");
    assert!(warnings(&world, json!([mistyped]), Prune::Nothing).contains("the route a.org"));

    assert_eq!(warnings(&world, json!([routed("web"), routed("app")]), Prune::Nothing), "");
    deploy(&mut world, json!([routed("web"), routed("app")]));
    let left = warnings(&world, json!([routed("app")]), Prune::Nothing);
    assert!(left.contains("shares the requests for a.org"), "{left}");
    assert_eq!(warnings(&world, json!([routed("app")]), Prune::Services), "");
}

#[test]
fn returning_traefik_is_not_refused_for_its_own_routers() {
    let mut world = TestCluster::with_workers(1);
    let mut cluster = model::object::Cluster::clone(world.state.cluster().expect("started"));
    cluster.spec.labels.insert("swarmctl.ingress.traefik_labels".into(), "on".into());
    world.client(Command::update_cluster(cluster.meta.version, cluster.spec)).expect("accepted");
    let mut spec = service("traefik");
    spec["Labels"] = json!({
        "traefik.http.routers.dash.rule": "Host(`a.org`)",
        "traefik.http.routers.dash.service": "api@internal",
    });
    let create = |spec: &Value| Command::CreateService {
        spec: read(spec),
        registry_auth: None,
        is_held: false,
    };
    assert!(warnings(&world, create(&spec)).is_err());
    spec["EndpointSpec"] = json!({"Ports": [{"TargetPort": 80, "PublishedPort": 80}]});
    warnings(&world, create(&spec)).expect("it takes the ports");
}

/// Deploys services to the network `n`, each with its static address unless that is empty. Returns
/// the warnings or the refusal.
fn deploy_at(world: &mut TestCluster, subnet: &str, services: &[(&str, &str)]) -> String {
    let services = services.iter().map(|(name, address)| {
        let mut spec = service(name);
        spec["TaskTemplate"]["Networks"] = json!([{"Target": "n"}]);
        if !address.is_empty() {
            spec["Labels"] = json!({"swarmctl.address.n": address});
        }
        spec
    });
    let services = Vec::from_iter(services);
    let network = json!({"Name": "n", "IPAM": {"Config": [{"Subnet": subnet}]}});
    let request: StackRequest = read(&json!({"Networks": [network], "Services": services}));
    let context = Context::simulated(world.now);
    match stack::deploy(&world.state, "shop", &request, &DeployOptions::default(), context) {
        Ok(plan) => {
            commit(world, plan.batch);
            plan.warnings.join("\n")
        }
        Err(refusal) => refusal.to_string(),
    }
}

const SUBNET: &str = "172.29.5.0/24";

fn virtual_address(world: &TestCluster, name: &str) -> String {
    let service = world.state.service_named(name).expect("there");
    service.endpoint.vips.values().next().expect("an address").to_string()
}

#[test]
fn a_static_address_becomes_the_virtual_address_or_is_refused() {
    let mut world = TestCluster::with_workers(0);
    deploy_at(&mut world, SUBNET, &[("a", ""), ("b", "172.29.5.2")]);
    assert_eq!(virtual_address(&world, "b"), "172.29.5.2");
    for (wanted, words) in [
        (("c", "172.29.5.2"), "service b has it"),
        (("c", "172.29.5.1"), "it is in use"),
        (("c", "172.29.5.255"), "a host address of 172.29.5.0/24"),
        (("b", "172.29.5.9"), "it keeps 172.29.5.2"),
    ] {
        let before = world.state.revision();
        let told = deploy_at(&mut world, SUBNET, &[wanted]);
        assert!(told.contains(words), "{told}");
        assert_eq!(world.state.revision(), before);
    }
}

#[test]
fn a_service_that_ran_without_its_static_address_keeps_the_one_it_has() {
    let mut world = TestCluster::with_workers(0);
    deploy_at(&mut world, SUBNET, &[("a", "")]);
    for _ in 0..2 {
        let told = deploy_at(&mut world, SUBNET, &[("a", "172.29.5.9")]);
        assert!(told.contains("it keeps 172.29.5.2"), "{told}");
        assert!(world.state.service_named("a").expect("there").spec.has_static_address());
        assert_eq!(virtual_address(&world, "a"), "172.29.5.2");
    }
}

#[test]
fn a_refused_network_is_not_reported_again_for_its_services() {
    let told = deploy_at(&mut TestCluster::with_workers(0), "nonsense", &[("a", "")]);
    assert!(told.contains("invalid subnet") && !told.contains("not found"), "{told}");
}
