//! Tests of one-off commands, from their admission to their removal.

use model::api::OneOffRequest;
use model::object::{OneOff, Service};
use model::spec::{AUTO_REMOVE_LABEL, STACK_LABEL};
use model::{FeatureLevel, Millis, ServiceId, TaskState};
use serde_json::{Value, json};

use super::*;
use crate::admission::{Context, Refusal, Request, admit, stack};
use crate::command::{Command, OneOffChange, Response, ServiceChange};
use crate::test_kit::web;

fn cluster_with(container: Value) -> TestCluster {
    let mut world = TestCluster::with_workers(2);
    let spec = serde_json::from_value(json!({"Name": "net"})).expect("a network");
    world.client(Command::CreateNetwork { spec }).expect("created");
    let spec = json!({
        "Name": "web",
        "Labels": {STACK_LABEL: "shop", "prometheus.io/scrape": "true"},
        "TaskTemplate": {
            "ContainerSpec": container,
            "Networks": [{"Target": "net", "Aliases": ["www"]}],
        },
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]},
    });
    let spec = serde_json::from_value(spec).expect("a service");
    let registry_auth = Some("login".to_owned());
    world.client(Command::CreateService { spec, registry_auth, is_held: false }).expect("created");
    world.settle();
    world
}

fn with_volume(source: &str, target: &str) -> TestCluster {
    let mounts = json!([{"Type": "volume", "Source": source, "Target": target}]);
    cluster_with(json!({"Image": "web:1", "Mounts": mounts}))
}

fn create(world: &mut TestCluster, request: Value) -> Result<Service, Refusal> {
    let request: Box<OneOffRequest> = serde_json::from_value(request).expect("a request");
    let request = Request::OneOff(world.state.service_named("web").expect("there").id, request);
    let (admitted, _) = admit(&world.state, request, Context::simulated(world.now))?;
    let response = world.entry(admitted.into_batch()).responses.remove(0);
    let Ok(Response::Created { id, .. }) = response else { panic!("{response:?}") };
    world.settle();
    Ok(Service::clone(world.state.service(ServiceId(id)).expect("there")))
}

fn start(world: &mut TestCluster, job: &Service) {
    world.client(Command::OneOff(OneOffChange::Start { id: job.id })).expect("started");
    world.settle();
}

fn running() -> (TestCluster, Service) {
    let mut world = cluster_with(json!({"Image": "web:1"}));
    let job = create(&mut world, json!({"Cmd": ["migrate"]})).expect("admitted");
    assert_eq!(states(&world, &job), [TaskState::Ready]);
    start(&mut world, &job);
    assert_eq!(states(&world, &job), [TaskState::Running]);
    (world, job)
}

fn states(world: &TestCluster, job: &Service) -> Vec<TaskState> {
    world.state.tasks_of(job.id).map(|task| task.status.state).collect()
}

#[test]
fn job_inherits_environment_but_no_traffic() {
    let mut world = cluster_with(json!({
        "Image": "web:1", "Command": ["entry"], "Args": ["serve"], "Hostname": "www",
        "Env": ["A=1", "B={{.Service.Name}}.{{.Task.Slot}}@{{ .Node.ID }}"],
    }));
    let job = create(&mut world, json!({"Cmd": ["sh"], "Env": ["A=2"]})).expect("admitted");
    let task = &job.spec.task_template;
    let container = task.container_spec.as_ref().expect("a container");
    assert_eq!(container.command, ["entry"]);
    assert_eq!(container.args, ["sh"]);
    assert_eq!(container.env, ["B=web.1@{{ .Node.ID }}", "A=2"]);
    assert_eq!(container.healthcheck.as_ref().expect("set").test, ["NONE"]);
    assert!(container.hostname.is_empty() && task.networks[0].aliases.is_empty());
    assert!(job.spec.labels.is_empty() && job.endpoint.ports.is_empty());
    assert_eq!(job.registry_auth.as_deref(), Some("login"));
    assert_eq!(job.templates[&job.template].stack.as_deref(), Some("shop"));
}

#[test]
fn failed_command_is_not_repeated() {
    let (mut world, job) = running();
    world.kill(&job.spec.name, 0, 3);
    start(&mut world, &job);
    let same = ServiceChange::Spec(Box::new((*job.spec).clone()));
    assert!(world.change(&job.spec.name, same).is_err());
    world.advance(Millis::from_secs(20));
    assert_eq!(states(&world, &job), [TaskState::Failed]);
}

#[test]
fn command_on_lost_node_is_not_repeated() {
    let (mut world, job) = running();
    let shown = world.show(&job.spec.name);
    world.silence(shown.rsplit(' ').next().expect("a node"));
    world.advance(Millis::from_secs(40));
    assert_eq!(states(&world, &job), [TaskState::Orphaned]);
}

#[test]
fn job_of_silent_client_is_removed() {
    let (mut world, job) = running();
    let almost = Millis(OneOff::CLIENT_TIMEOUT.0 - 1_000);
    world.advance(almost);
    world.client(Command::OneOff(OneOffChange::Renew { id: job.id })).expect("renewed");
    world.advance(almost);
    world.change_leader();
    world.advance(almost);
    assert_eq!(states(&world, &job), [TaskState::Running]);
    world.advance(Millis::from_secs(5));
    assert!(world.state.service(job.id).is_none());
}

#[test]
fn detached_command_runs_and_is_removed_without_a_client() {
    let mut world = cluster_with(json!({"Image": "web:1"}));
    let job = create(&mut world, json!({"Cmd": ["migrate"], "Detach": true})).expect("admitted");
    world.advance(Millis::from_secs(700));
    assert_eq!(states(&world, &job), [TaskState::Running]);
    world.kill(&job.spec.name, 0, 3);
    world.change_leader();
    world.advance(Millis::from_secs(500));
    assert_eq!(states(&world, &job), [TaskState::Failed]);
    world.advance(Millis::from_secs(200));
    assert!(world.state.service(job.id).is_none());
}

#[test]
fn job_with_auto_remove_is_removed_only_after_its_end() {
    for mode in ["ReplicatedJob", "GlobalJob"] {
        let mut world = TestCluster::with_workers(1);
        world.break_image("done:1", 0);
        world.break_image("kept:1", 0);
        world.break_image("failed:1", 3);
        let jobs = ["done", "failed", "running", "kept"].map(|name| {
            let spec = json!({
                "Name": name,
                "Labels": {AUTO_REMOVE_LABEL: (name != "kept").to_string()},
                "Mode": {mode: {}},
                "TaskTemplate": {
                    "ContainerSpec": {"Image": format!("{name}:1")},
                    "RestartPolicy": {"Condition": "none"},
                },
            });
            world.create(&spec.to_string())
        });
        for expected in [[true; 4], [false, false, true, true]] {
            world.advance(Millis::from_secs(400));
            assert_eq!(jobs.map(|id| world.state.service(id).is_some()), expected, "{mode}");
        }
    }
}

#[test]
fn job_is_no_part_of_stack_but_is_removed_with_it() {
    let (world, job) = running();
    assert_eq!(stack::services_of(&world.state, "shop").len(), 1);
    assert_eq!(crate::backup::take(&world.state).services.len(), 1);
    let plan = stack::remove(&world.state, "shop", Context::simulated(world.now)).expect("planned");
    assert!(plan.after.service(job.id).is_none_or(|job| job.removed.is_some()));
}

#[test]
fn command_follows_data_and_leaves_no_claim() {
    let mut world = with_volume("files", "/files");
    let job = create(&mut world, json!({})).expect("admitted");
    start(&mut world, &job);
    assert_eq!(world.newest(&job.spec.name, 0).node, world.newest("web", 1).node);
    world.remove(&job.spec.name);
    world.advance(Millis::from_secs(5));
    let claims = world.state.volumes().flat_map(|volume| &volume.claims);
    assert_eq!(claims.map(|claim| claim.service.as_str()).collect::<Vec<_>>(), ["web"]);
}

#[test]
fn exclusive_volume_in_use_is_refused_with_ways_out() {
    for source in ["data", "data-{{.Task.Slot}}"] {
        let mut world = with_volume(source, "/var/lib/mysql");
        let home = world.newest("web", 1).node;
        let refusal = create(&mut world, json!({})).expect_err("in use").to_string();
        assert!(refusal.contains("--no-volumes") && refusal.contains("web=0"), "{refusal}");
        create(&mut world, json!({"NoVolumes": true})).expect("admitted");
        scale(&mut world, 0);
        world.advance(Millis::from_secs(5));
        let job = create(&mut world, json!({})).expect("admitted");
        assert_eq!(world.newest(&job.spec.name, 0).node, home);
        assert!(create(&mut world, json!({})).is_err(), "the first command has it");
    }
}

#[test]
fn command_below_level_3_is_refused() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 0);
    world.create(&web(1));
    let refusal = create(&mut world, json!({})).expect_err("too early").to_string();
    assert!(refusal.contains("cluster finalize"), "{refusal}");
}

#[test]
fn helper_of_an_inactive_profile_gets_the_present_secrets() {
    let mut world = TestCluster::with_workers(1);
    let container = json!({"Image": "web:1", "Secrets": [{"SecretName": "key"}]});
    for (names, data) in [(&["app", "web"][..], "b2xk"), (&["app"], "bmV3")] {
        let services = names
            .iter()
            .map(|it| json!({"Name": it, "TaskTemplate": {"ContainerSpec": container}}));
        let request = json!({"Services": Vec::from_iter(services), "Secrets": [{"Name": "key", "Data": data}]});
        let request = serde_json::from_value(request).expect("a stack");
        let context = Context::simulated(world.now);
        let plan = stack::deploy(&world.state, "shop", &request, &Default::default(), context);
        let _ = world.entry(plan.expect("valid").batch.expect("a change").into_batch());
        world.settle();
    }
    let job = create(&mut world, json!({"Cmd": ["true"]})).expect("created");
    let secret = &job.task().container_spec.as_ref().expect("a container").secrets[0];
    assert_eq!(
        (&*secret.secret_name, secret.file.as_ref().map(|it| &*it.name)),
        ("key-2", Some("key"))
    );
}
