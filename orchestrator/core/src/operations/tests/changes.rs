//! Deploys, rotations, encryption and copies of images.

mod dead_host;
mod retries;

use model::object::{AnswerVerdict, DeployOutcome, NodeTrust, RootRotation};
use model::spec::{EncryptionScope, NetworkEncryption, NetworkSpec, ServiceMode};
use model::wire::mesh::MeshReport;
use serde_json::Value;

use super::*;
use crate::admission::Logins;
use crate::admission::stack::{self, DeployOptions};
use crate::command::{Command, RootChange};
use crate::operations::image_copy;

/// The first node that is behind takes the certificate and the step of the mesh that it is told to.
pub(super) fn follow_orders(world: &mut TestCluster) {
    let state = world.state.clone();
    for old in state.nodes() {
        let (node, mut description) = (old.id, Box::new(old.description.clone()));
        description.trust = crate::project::orders(&state, node, 1).cluster.trust;
        description.mesh = state.mesh().map(|mesh| {
            let keys = mesh.order.generations().map(|it| (it, [1; 32])).collect();
            let last = old.description.mesh.as_deref().cloned().unwrap_or_default();
            Box::new(MeshReport { step: mesh.order.step, keys, ..last })
        });
        if *description != old.description {
            if let Some(trust) = description.trust.clone().map(Box::new) {
                world.propose(Command::ManagerTrust { node, trust }).expect("written");
            }
            world.propose(Command::DescribeNode { node, description }).expect("written");
            return;
        }
    }
}

fn app(image: &str) -> Value {
    let ports = json!({"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]});
    json!({"Name": "app", "TaskTemplate": {"ContainerSpec": {"Image": image}}, "EndpointSpec": ports})
}

impl Rig {
    fn deploy(self, services: &[Value]) -> Rig {
        self.deploy_verified(services, None)
    }

    fn outcome(&self, revision: u64) -> Option<DeployOutcome> {
        self.world.state.stack("shop")?.revision(revision)?.outcome
    }

    fn deploy_verified(mut self, services: &[Value], verify: Option<Millis>) -> Rig {
        self.world.break_image("bad", 1);
        let request = serde_json::from_value(json!({"Services": services})).expect("a stack");
        let (options, context) = (DeployOptions::default(), Context::simulated(self.world.now));
        let plan = stack::deploy(&self.world.state, "shop", &request, &options, context);
        let plan = plan.expect("valid").verified_after(verify);
        let _ = self.world.entry(plan.batch.expect("a change").into_batch());
        self
    }

    /// Deploys the newest revision again.
    fn repeat(self) -> Rig {
        self.repeat_verified(None)
    }

    fn repeat_verified(mut self, verify: Option<Millis>) -> Rig {
        let mut deploy = self.world.state.deploy_of("shop", None).expect("deployed");
        deploy.verify = verify;
        let begin = VolumeChange::Begin(OperationKind::Deploy(deploy).into());
        self.world.propose(begin.into()).expect("begun");
        self
    }

    fn done(mut self) -> Rig {
        let end = self.finish();
        assert_eq!((end.step.phase, end.error), (Done, None));
        self
    }

    fn assert_fails(&mut self, number: u64, text: &str) {
        self.finish();
        let end = self.world.state.operation(number).expect("kept");
        assert!(
            end.step.phase == Failed && end.error.as_ref().is_some_and(|it| it.contains(text)),
            "{end:?}"
        );
    }

    fn encrypt(mut self, scope: EncryptionScope, force_rotate: u64) -> Rig {
        let cluster = self.world.state.cluster().expect("a cluster");
        let mut spec = cluster.spec.clone();
        spec.network_encryption =
            Some(NetworkEncryption { scope, force_rotate, ..Default::default() });
        self.world.client(Command::update_cluster(cluster.meta.version, spec)).expect("set");
        self
    }

    /// From now on m1 reports that its traffic does not reach these hosts.
    fn filter(&mut self, hosts: &[&str]) {
        let node = self.world.node("m1");
        let mut description =
            Box::new(self.world.state.node(node).expect("joined").description.clone());
        let report = description.mesh.as_mut().expect("a report");
        report.filtered = hosts.iter().map(|it| self.world.node(it)).collect();
        report.unreachable = report.filtered.clone();
        self.world.propose(Command::DescribeNode { node, description }).expect("written");
    }

    fn rotate_ca(mut self, to: &str) -> Rig {
        let cluster = self.world.state.cluster().expect("a cluster");
        let trust = |it: &str| NodeTrust { issuer: it.into(), roots: [it.into()].into() };
        let mut command = Command::update_cluster(cluster.meta.version, cluster.spec.clone());
        if let Command::UpdateCluster { root, .. } = &mut command {
            *root = Some(Box::new(RootChange::Rotate(Box::new(RootRotation {
                ca: cluster.ca.clone(),
                cross_cert_pem: String::new(),
                wanted: trust(to),
                present: trust("old"),
                tokens: cluster.tokens.clone(),
            }))));
        }
        self.world.client(command).expect("begun");
        self
    }
}

#[test]
fn deploy_survives_every_fault_and_is_done_only_once_it_has_served() {
    check_every_step(
        || with_database().deploy(&[app("one")]),
        |rig, end| {
            let outcome = rig.world.state.stack("shop").and_then(|it| it.newest()?.outcome);
            assert!(outcome == Some(DeployOutcome::Served) || end != Done);
        },
    );
}

#[test]
fn deploy_fails_when_it_is_paused_or_rolled_back() {
    for (action, text) in [("pause", "the update is paused"), ("rollback", "was rolled back")] {
        let mut bad = app("bad");
        bad["UpdateConfig"] = json!({"FailureAction": action});
        with_database().deploy(&[app("one")]).done().deploy(&[bad]).assert_fails(2, text);
    }
}

fn with_site(image: &str) -> [Value; 2] {
    let labels = json!({"swarmctl.route.host": "shop.localhost", "swarmctl.route.port": "80"});
    let task = json!({"ContainerSpec": {"Image": "one"}});
    [app(image), json!({"Name": "site", "Labels": labels, "TaskTemplate": task})]
}

/// A deploy that has waited for this verdict on twelve responses with status 404.
fn with_route_verdict(verdict: AnswerVerdict) -> Rig {
    let mut rig = with_database().deploy(&with_site("one")).done().deploy(&with_site("two"));
    rig.run_until(|it| it.root().error.is_some_and(|it| it.contains("being judged")));
    let answers =
        model::object::Answers { verdict, requests: 12, errors: 12, ..Default::default() };
    let route = model::object::RouteAnswers { answers, dead_ends: 12, ..Default::default() };
    let (stack, routes) = ("shop".to_owned(), [("site".to_owned(), route)].into());
    rig.world.propose(Command::RecordRoutes { stack, number: 2, routes }).expect("recorded");
    rig
}

#[track_caller]
fn assert_warns(rig: &Rig, text: &str) {
    let (state, now) = (&rig.world.state, rig.world.now);
    let site = state.service_named("site").expect("deployed");
    let warnings = crate::diagnosis::progress::report(state, site, Vec::new(), now).warnings;
    assert!(warnings.iter().any(|it| it.contains(text)), "{warnings:?}");
}

#[test]
fn worse_route_fails_a_deploy_and_its_rollback_says_that_it_is_not_judged() {
    let mut rig = with_route_verdict(AnswerVerdict::Worse);
    rig.assert_fails(2, "site: 12 of 12 requests failed");
    rig.assert_fails(2, "failure_action: continue");
    let (state, context) = (&rig.world.state, Context::simulated(rig.world.now));
    let target = state.stack("shop").and_then(|it| it.revision(1)).expect("kept");
    let plan = stack::roll_back(state, "shop", target, Logins::default(), false, context);
    let _ = rig.world.entry(plan.expect("valid").batch.expect("a change").into_batch());
    assert_warns(&rig.done(), "not judged");
}

#[test]
fn route_that_passes_without_good_answers_has_a_warning() {
    assert_warns(&with_route_verdict(AnswerVerdict::Poor).done(), "12 of 12");
    assert_warns(&with_route_verdict(AnswerVerdict::Unobserved).done(), "only a restart");
}

#[test]
fn deploy_fails_when_it_is_overtaken_before_a_leader_has_seen_it() {
    let begun = || with_database().deploy(&[app("one")]);
    begun().deploy(&[app("two")]).done().assert_fails(1, "replaced by revision 2");
    let mut rig = begun();
    rig.world.update("app", |spec| spec.endpoint_spec = None);
    rig.assert_fails(1, "another update");
    let mut rig = begun();
    rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(0));
    rig.assert_fails(1, "another update");
    let mut rig = begun();
    rig.world.remove("app");
    rig.assert_fails(1, "app was removed");
}

#[test]
fn deploy_and_its_repeat_outlast_changes_of_a_service_that_they_left_alone() {
    let stack = |own: &str, other: &str| {
        [app(own), json!({"Name": "worker", "TaskTemplate": {"ContainerSpec": {"Image": other}}})]
    };
    let begun = || {
        with_database().deploy(&stack("one", "one")).done().deploy(&stack("two", "one")).repeat()
    };
    let (mut broken, mut removed, mut overtaken) = (begun(), begun(), begun());
    broken.world.update("worker", |spec| {
        spec.task_template.container_spec.get_or_insert_default().image = "bad".into();
    });
    removed.world.remove("worker");
    for mut rig in [broken, removed, begun().deploy(&stack("two", "two"))] {
        rig.finish();
        assert!(rig.world.state.all_operations().all(|it| it.step.phase == Done));
        assert_eq!(rig.outcome(2), Some(DeployOutcome::Served));
    }
    overtaken.world.remove("app");
    overtaken.assert_fails(3, "app was removed");
}

#[test]
fn deploy_that_is_replaced_in_its_monitor_time_has_one_verdict() {
    for (verify, phase, outcome) in [
        (None, Failed, DeployOutcome::Superseded),
        (Some(Millis(4_000)), Failed, DeployOutcome::Superseded),
        (Some(Millis(1_000)), Done, DeployOutcome::Served),
    ] {
        let mut rig = with_database().deploy_verified(&[app("one")], verify);
        rig.run_until(|it| it.world.running("app").contains("running"));
        (0..8).for_each(|_| rig.tick());
        let rig = rig.deploy(&[app("two")]).done();
        let first = rig.world.state.operation(1).expect("kept");
        assert_eq!((first.step.phase, rig.outcome(1)), (phase, Some(outcome)));
    }
}

#[test]
fn unchanged_service_fails_a_deploy_only_if_it_was_well_before() {
    let task = json!({"ContainerSpec": {"Image": "one"}, "RestartPolicy": {"Condition": "none"}});
    let stack = |image| [app(image), json!({"Name": "worker", "TaskTemplate": task})];
    let mut rig = with_database().deploy(&stack("one")).done().deploy(&stack("two"));
    rig.world.kill("worker", 1, 1);
    rig.assert_fails(2, "worker: given up");
    let mut rig = rig.repeat();
    rig.assert_fails(3, "worker: given up");
    assert_eq!(rig.deploy(&stack("three")).done().outcome(3), Some(DeployOutcome::Served));
}

#[test]
fn repeated_deploy_fails_if_its_served_service_keeps_crashing() {
    let mut rig = with_database().deploy(&[app("one")]).done();
    rig.world.break_image("one", 1);
    rig.world.kill("app", 1, 1);
    (0..40).for_each(|_| rig.tick());
    let mut rig = rig.repeat();
    rig.assert_fails(2, "not converged");
    assert_eq!(rig.outcome(1), Some(DeployOutcome::Served));
}

#[test]
fn deploy_fails_if_a_degraded_service_gets_worse() {
    let task = json!({"ContainerSpec": {"Image": "one"}, "RestartPolicy": {"Condition": "none"}});
    let mode = json!({"Replicated": {"Replicas": 2}});
    let stack = |image| [app(image), json!({"Name": "worker", "Mode": mode, "TaskTemplate": task})];
    let mut rig = with_database().deploy(&stack("one")).done();
    rig.world.kill("worker", 1, 1);
    let mut rig = rig.deploy(&stack("two"));
    rig.world.kill("worker", 2, 1);
    rig.assert_fails(2, "worker: given up");
}

#[test]
fn managers_watch_for_as_long_as_any_client() {
    let worker = json!({"Name": "worker", "TaskTemplate": {"ContainerSpec": {"Image": "one"}}});
    let (two, verify) = ([app("two")], Some(Millis::from_secs(30)));
    let served = || with_database().deploy(&[app("one")]).done();
    for mut rig in [
        served().deploy_verified(&two, verify),
        served().deploy(&two).repeat_verified(verify),
        served().deploy_verified(&two, verify).deploy(&[app("two"), worker]),
    ] {
        (0..80).for_each(|_| rig.tick());
        rig.world.kill("app", 1, 1);
        rig.assert_fails(2, "paused");
        assert_eq!(rig.root().step.phase, Failed);
        assert_ne!(rig.outcome(2), Some(DeployOutcome::Served));
    }
}

#[test]
fn crashing_first_deploy_is_pending_until_its_operation_fails() {
    let shown = |rig: &Rig| {
        let history = rig.world.state.stack("shop").expect("deployed");
        stack::revisions::summaries(&rig.world.state, history, rig.world.now)[0].outcome
    };
    let mut rig = with_database().deploy(&[app("bad")]);
    (0..240).for_each(|_| rig.tick());
    assert_eq!(shown(&rig), Some(DeployOutcome::Pending));
    rig.assert_fails(1, "not converged");
    assert_eq!(shown(&rig), Some(DeployOutcome::Failed));
}

#[test]
fn deploy_that_keeps_the_template_fails_when_it_is_rolled_back() {
    let mut scaled = app("one");
    scaled["Labels"] = json!({"size": "large"});
    scaled["Mode"] = json!({"Replicated": {"Replicas": 3}});
    let mut rig = with_database().deploy(&[app("one")]).done().deploy(&[scaled]);
    rig.world.change("app", crate::command::ServiceChange::Rollback).expect("accepted");
    rig.assert_fails(2, "a rollback");
}

#[test]
fn deploy_outlasts_a_restart_and_scaling_by_a_client_that_writes_defaults_back() {
    let mut app = app("one");
    app["UpdateConfig"] = json!({"Parallelism": 2});
    let mut rig = with_database().deploy(&[app]);
    rig.world.update("app", |spec| {
        *spec = (*crate::diagnosis::describe::complete(spec)).clone();
        spec.task_template.force_update += 1;
        spec.mode = ServiceMode::replicated(2);
    });
    let outcome = rig.done().world.state.stack("shop").and_then(|it| it.newest()?.outcome);
    assert_eq!(outcome, Some(DeployOutcome::Served));
}

#[test]
fn deploy_that_is_scaled_in_its_monitor_time_is_still_rolled_back() {
    let mut late = app("two");
    late["UpdateConfig"] = json!({"FailureAction": "rollback", "Monitor": 60_000_000_000_u64});
    let mut rig = with_database().deploy(&[app("one")]).done().deploy(&[late]);
    (0..40).for_each(|_| rig.tick());
    rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(2));
    (0..20).for_each(|_| rig.tick());
    rig.world.kill("app", 1, 1);
    rig.assert_fails(2, "was rolled back");
    let task = rig.world.state.service_named("app").expect("deployed").task();
    assert_eq!(task.container_spec.as_ref().expect("a container").image, "one");
}

#[test]
fn deploy_that_is_scaled_between_two_batches_still_watches_the_first() {
    let slow = |image| {
        let (mut app, half_minute) = (app(image), 30_000_000_000_u64);
        app["Mode"] = json!({"Replicated": {"Replicas": 2}});
        app["UpdateConfig"] =
            json!({"Parallelism": 1, "Monitor": half_minute, "Delay": half_minute});
        [app]
    };
    let mut rig = with_database().deploy(&slow("one")).done().deploy(&slow("two"));
    (0..40).for_each(|_| rig.tick());
    let updated = (1..=2).max_by_key(|it| rig.world.newest("app", *it).template).expect("a slot");
    rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(3));
    rig.world.kill("app", updated, 1);
    rig.assert_fails(2, "paused");
}

#[test]
fn rollback_that_is_scaled_and_restarted_still_watches_its_tasks() {
    let mut old = app("one");
    old["RollbackConfig"] = json!({"Monitor": 60_000_000_000_u64});
    let mut rig = with_database().deploy(&[old]).done().deploy(&[app("two")]).done();
    let (state, context) = (&rig.world.state, Context::simulated(rig.world.now));
    let target = state.stack("shop").and_then(|it| it.revision(1)).expect("kept");
    let plan = stack::roll_back(state, "shop", target, Logins::default(), false, context);
    let _ = rig.world.entry(plan.expect("valid").batch.expect("a change").into_batch());
    (0..20).for_each(|_| rig.tick());
    rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(2));
    rig.world.update("app", |spec| spec.task_template.force_update += 1);
    (0..60).for_each(|_| rig.tick());
    rig.world.kill("app", 1, 1);
    rig.assert_fails(3, "paused");
}

#[test]
fn deploy_has_not_served_just_because_it_is_scaled() {
    let mut rig = with_database().deploy(&[app("one")]);
    rig.run_until(|it| !it.world.running("app").is_empty());
    (0..4).for_each(|_| rig.tick());
    rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(2));
    assert!(rig.world.state.stack("shop").is_some_and(|it| it.pending().is_some()));
}

#[test]
fn deploy_fails_if_its_service_is_stopped_in_its_monitor_time() {
    let mut rig = with_database().deploy(&[app("one")]);
    rig.run_until(|it| !it.world.running("app").is_empty());
    (0..4).for_each(|_| rig.tick());
    rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(0));
    rig.assert_fails(1, "another update");
}

#[test]
fn deploy_has_served_although_a_later_one_has_added_a_service() {
    let worker = json!({"Name": "worker", "TaskTemplate": {"ContainerSpec": {"Image": "one"}}});
    let rig = with_database().deploy(&[app("one")]).deploy(&[app("one"), worker]).done();
    let outcome = rig.world.state.stack("shop").and_then(|it| it.revision(1)?.outcome);
    assert_eq!(outcome, Some(DeployOutcome::Served));
}

#[test]
fn repeated_deploy_of_a_served_revision_fails_when_it_is_rolled_back() {
    let mut app = app("one");
    app["UpdateConfig"] = json!({"FailureAction": "rollback"});
    let mut rig = with_database().deploy(&[app.clone()]).done();
    rig.world.update("app", |spec| {
        spec.task_template.container_spec.as_mut().expect("a container").image = "fix".into();
    });
    (0..80).for_each(|_| rig.tick());
    rig.world.break_image("one", 1);
    let mut rig = rig.deploy(&[app]);
    let retry = OperationKind::Deploy(rig.world.state.deploy_of("shop", None).expect("deployed"));
    rig.world.propose(VolumeChange::Begin(retry.into()).into()).expect("begun");
    rig.assert_fails(2, "was rolled back");
}

#[test]
fn deploy_waits_for_a_lagging_node_and_is_no_work_on_data() {
    let mut rig = with_database().deploy(&[app("one")]);
    rig.hosts.lagging.push(rig.world.node("w2"));
    rig.run_until(|it| it.root().error.is_some_and(|it| it.ends_with("on w2")));
    let revision = rig.world.state.revision();
    (0..80).for_each(|_| rig.tick());
    assert_eq!(rig.world.state.revision(), revision, "waiting writes nothing");
    assert_eq!(rig.world.state.active_operations().count(), 0);
    rig.hosts.lagging.clear();
    rig.done();
}

#[test]
fn rollback_does_not_wait_for_a_failed_migration() {
    let stack = |image| {
        let task =
            json!({"ContainerSpec": {"Image": image}, "RestartPolicy": {"Condition": "none"}});
        let mut app = app("one");
        app["DependsOn"] =
            json!([{"Service": "migrate", "Condition": "service_completed_successfully"}]);
        [json!({"Name": "migrate", "TaskTemplate": task}), app]
    };
    let mut rig = with_database();
    rig.world.break_image("schema", 0);
    let mut rig = rig.deploy(&stack("schema")).done().deploy(&stack("bad"));
    rig.assert_fails(2, "migrate: given up");
    rig.world.break_image("schema", 1);
    let (state, context) = (&rig.world.state, Context::simulated(rig.world.now));
    let target = state.stack("shop").and_then(|it| it.revision(1)).expect("kept");
    let plan = stack::roll_back(state, "shop", target, Logins::default(), false, context);
    let _ = rig.world.entry(plan.expect("valid").batch.expect("a change").into_batch());
    rig.done();
}

#[test]
fn deploys_push_no_backup_out() {
    let mut rig = begun(volume_tests::backup)().done();
    for number in 0..120 {
        rig = rig.deploy(&[app(&format!("app:{number}"))]);
        rig.tick();
    }
    assert_eq!(rig.world.state.operations().count(), 1);
    assert!(rig.world.state.all_operations().count() < 110);
}

#[test]
fn released_levels_begin_no_operation() {
    let rig = Rig::of(TestCluster::at_level(FeatureLevel::V3, 1)).deploy(&[app("one")]);
    let rig = rig.encrypt(EncryptionScope::All, 1).rotate_ca("new");
    assert_eq!(rig.world.state.all_operations().count(), 0);
}

#[test]
fn ca_rotation_survives_every_fault() {
    check_every_step(
        || with_database().rotate_ca("new"),
        |rig, end| {
            let state = &rig.world.state;
            let wanted = &state.cluster().expect("a cluster").trust;
            assert!(state.nodes().all(|it| it.description.trust == *wanted) || end != Done);
        },
    );
}

#[test]
fn encryption_and_key_rotation_survive_every_fault() {
    let check = |rig: &mut Rig, end| {
        let mesh = rig.world.state.mesh().expect("a mesh");
        assert!(mesh.is_settled && mesh.order.enforced.everything || end != Done);
    };
    let enabled = || with_database().encrypt(EncryptionScope::All, 0);
    check_every_step(enabled, check);
    check_every_step(|| enabled().done().encrypt(EncryptionScope::All, 1), check);
    check_every_step(|| enabled().done().encrypt(EncryptionScope::New, 0), |_, _| ());
}

/// With one encrypted network from before. All nodes have switched, and no leader has looked yet.
fn switch_that_stops_traffic() -> Rig {
    let mut rig = with_database();
    let options = [("encrypted".to_owned(), String::new())].into();
    let spec = Box::new(NetworkSpec { name: "secret".into(), options, ..NetworkSpec::default() });
    rig.world.client(Command::CreateNetwork { spec }).expect("created");
    let mut rig =
        rig.encrypt(EncryptionScope::Requested, 0).done().encrypt(EncryptionScope::All, 0);
    rig.run_until(|it| it.world.state.mesh().is_some_and(|it| it.order.encrypted.everything));
    rig.filter(&["w1"]);
    (0..10).for_each(|_| follow_orders(&mut rig.world));
    rig
}

#[test]
fn switch_that_stops_traffic_is_rolled_back_to_what_was_in_force() {
    for fault in [Fault::None, Fault::Repeat, Fault::NewLeader] {
        let mut rig = switch_that_stops_traffic();
        rig.fault = fault;
        rig.assert_fails(2, "closed inside WireGuard between m1 and w1");
        let settings = rig.world.state.cluster().and_then(|it| it.spec.network_encryption);
        assert_eq!(settings.map(|it| it.scope), Some(EncryptionScope::Requested));
        rig.run_until(|it| it.world.state.mesh().is_some_and(|it| it.is_settled));
        let order = &rig.world.state.mesh().expect("a mesh").order;
        assert!(!order.encrypted.everything && order.enforced.networks.len() == 1, "{order:?}");
        rig.filter(&[]);
        rig.encrypt(EncryptionScope::All, 0).done();
    }
}

#[test]
fn encryption_in_force_is_never_rolled_back_but_can_be_turned_off() {
    let mut rig = switch_that_stops_traffic();
    let late = crate::operations::record(&rig.root(), StepResult::Failed("stopped".into()));
    rig.filter(&[]);
    rig.filter(&["w1"]);
    assert!(rig.world.entry(late).responses.iter().all(Result::is_err));
    let rig = rig.done().encrypt(EncryptionScope::All, 1).done();
    assert!(rig.world.state.mesh().is_some_and(|it| it.order.enforced.everything));
    rig.encrypt(EncryptionScope::New, 1).done();
}

#[test]
fn setting_that_is_replaced_fails_its_operation() {
    with_database().rotate_ca("a").rotate_ca("b").done().assert_fails(1, "replaced");
    let rig = with_database().encrypt(EncryptionScope::All, 0).encrypt(EncryptionScope::New, 0);
    rig.done().assert_fails(1, "replaced");
}

/// From m1, while w1 has no room.
fn copying(targets: &[&str]) -> Rig {
    let mut rig = with_database();
    let to = targets.iter().map(|it| rig.world.node(it)).collect();
    let spec =
        on_manager(OperationKind::ImageCopy { image: "app".into(), to }, rig.world.node("m1"));
    rig.hosts.full = Some(rig.world.node("w1"));
    rig.world.propose(VolumeChange::Begin(spec).into()).expect("begun");
    rig
}

#[test]
fn image_copy_survives_every_fault() {
    check_every_step(
        || copying(&["w1", "w2"]),
        |rig, end| {
            assert!(rig.hosts.images.contains(&rig.world.node("w2")) || end != Done);
            assert!(rig.root().outcome.layers == 2 || end != Done);
        },
    );
}

#[test]
fn image_copy_waits_only_for_others_to_its_node() {
    use crate::operations::{Facts, Pending};
    let rig = copying(&["w1"]);
    for (host, waits) in [("w1", true), ("w2", false)] {
        let kind = OperationKind::ImageCopy { image: "db".into(), to: vec![rig.world.node(host)] };
        let spec = on_manager(kind, rig.world.node("m1"));
        let next = image_copy::step(&rig.world.state, &spec, &Facts::default());
        assert_eq!(next == Err(Pending::Wait(None)), waits);
    }
}

#[test]
fn image_copy_that_has_failed_is_tried_again_later() {
    let mut rig = copying(&["w1"]);
    rig.assert_fails(1, "no space");
    let is_due = |after| {
        image_copy::is_due(
            &rig.world.state,
            &rig.root().spec,
            rig.world.now + Millis::from_secs(after),
        )
    };
    assert!(!is_due(20) && is_due(300));
}

#[test]
fn time_without_power_is_no_monitor_time() {
    let mut late = app("two");
    late["UpdateConfig"] = json!({"FailureAction": "rollback"});
    for is_update in [false, true] {
        let rig = with_database();
        let rig = if is_update { rig.deploy(&[app("one")]).done() } else { rig };
        let mut rig = rig.deploy(&[late.clone()]);
        let template = rig.world.state.service_named("app").expect("deployed").template;
        rig.run_until(|it| {
            it.world.state.tasks().any(|it| it.template == template && it.status.serves())
        });
        rig.world.now = rig.world.now + Millis::from_secs(60);
        rig.world.change_leader();
        let node = rig.world.newest("app", 1).node.expect("placed");
        rig.world.live.catches_up(node, rig.world.now);
        (0..4).for_each(|_| rig.tick());
        assert!(!rig.root().step.phase.is_final());
        assert!(rig.world.state.stack("shop").is_some_and(|it| it.pending().is_some()));
        if is_update {
            rig.world.kill("app", 1, 1);
            rig.assert_fails(2, "was rolled back");
        } else {
            rig.done();
        }
    }
}

#[test]
fn rollback_that_is_repeated_after_scaling_still_fails_with_its_job() {
    let task = json!({"ContainerSpec": {"Image": "job"}, "RestartPolicy": {"Condition": "none"}});
    let job = json!({"Name": "job", "Mode": {"ReplicatedJob": {}}, "TaskTemplate": task});
    let mut rig = with_database();
    rig.world.break_image("job", 0);
    let mut rig = rig.deploy(&[app("one"), job]).done();
    rig.world.remove("job");
    let mut rig = rig.deploy(&[app("two")]).done();
    rig.world.break_image("job", 1);
    for number in [3, 4] {
        let (state, context) = (&rig.world.state, Context::simulated(rig.world.now));
        let target = state.stack("shop").and_then(|it| it.revision(1)).expect("kept");
        let plan = stack::roll_back(state, "shop", target, Logins::default(), true, context);
        let _ = rig.world.entry(plan.expect("valid").batch.expect("a change").into_batch());
        rig.assert_fails(number, "job: given up");
        rig.world.update("app", |spec| spec.mode = ServiceMode::replicated(2));
    }
}

#[test]
fn crash_in_the_monitor_time_counts_although_the_engine_reports_it_later() {
    let mut late = app("two");
    late["UpdateConfig"] = json!({"FailureAction": "rollback"});
    let mut rig = with_database().deploy(&[app("one")]).done().deploy(&[late]);
    let template = rig.world.state.service_named("app").expect("deployed").template;
    rig.run_until(|it| {
        it.world.state.tasks().any(|it| it.template == template && it.status.serves())
    });
    rig.world.kill("app", 1, 1);
    rig.world.now = rig.world.now + Millis::from_secs(7);
    rig.assert_fails(2, "was rolled back");
}
