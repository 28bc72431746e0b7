//! Tests of outcomes, and of where rollbacks go.

use model::FeatureLevel;
use model::Millis;
use model::object::DeployOutcome::{Failed, RolledBack, Served, Superseded};
use model::object::{Revision, VolumeContent};
use model::storage::VolumeName;
use model::wire::inventory::Inventory;
use serde_json::{Value, json};

use super::*;
use crate::Entry;
use crate::admission::stack::{self, DeployOptions, Jobs, RestoreMode, StackPlan, revisions};
use crate::admission::{Admitted, Context, Logins};
use crate::test_kit::{SECOND, TestCluster};

fn cluster() -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    world.break_image("bad", 1);
    world
}

fn web(image: &str) -> Value {
    json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": image}}})
}

fn commit(world: &mut TestCluster, batch: Admitted) {
    let responses = world.entry(batch.into_batch()).responses;
    assert!(responses.iter().all(Result::is_ok), "{responses:?}");
}

fn plan(world: &TestCluster, services: &[Value]) -> Admitted {
    let request = serde_json::from_value(json!({"Services": services})).expect("a stack");
    let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
    let plan = stack::deploy(&world.state, "shop", &request, &options, context);
    plan.expect("valid").batch.expect("a change")
}

fn record_outcomes(world: &mut TestCluster) {
    for command in
        Recorder::new(&world.state, Timestamp(0)).plan(&world.state, &world.live, world.now)
    {
        world.propose(command).expect("recorded");
    }
}

fn submit(world: &mut TestCluster, services: &[Value]) {
    record_outcomes(world);
    let batch = plan(world, services);
    commit(world, batch);
}

fn wait(world: &mut TestCluster) {
    world.advance(Millis::from_secs(20));
}

fn deploy(world: &mut TestCluster, services: &[Value]) {
    submit(world, services);
    wait(world);
}

/// Returns the revision that it went to.
fn roll_back(world: &mut TestCluster) -> u64 {
    let (state, context) = (&world.state, Context::simulated(world.now));
    let history = state.stack("shop").expect("deployed");
    let target = revisions::last_served(state, history, world.now).expect("a target").clone();
    let StackPlan { batch, .. } =
        stack::roll_back(state, "shop", &target, Logins::default(), false, context).expect("valid");
    commit(world, batch.expect("a change"));
    wait(world);
    target.number
}

fn outcomes(world: &TestCluster) -> Vec<DeployOutcome> {
    let revisions = &world.state.stack("shop").expect("deployed").revisions;
    revisions.iter().filter_map(|it| of_revision(&world.state, it, world.now)).collect()
}

fn service<'a>(world: &'a TestCluster, name: &str) -> &'a Service {
    world.state.service_named(name).expect("there")
}

fn image<'a>(world: &'a TestCluster, name: &str) -> &'a str {
    &service(world, name).spec.task_template.container_spec.as_ref().expect("one").image
}

#[test]
fn stack_rollbacks_in_a_row_skip_what_failed() {
    let mut world = cluster();
    for image in ["one", "bad", "two", "bad"] {
        deploy(&mut world, &[web(image)]);
    }
    assert_eq!(outcomes(&world), [Served, Failed, Served, Failed]);
    assert_eq!([roll_back(&mut world), roll_back(&mut world)], [3, 1]);
    let rollout = service(&world, "web").rollout.as_ref().expect("one");
    assert_eq!((rollout.kind, rollout.docker_state()), (RolloutKind::Rollback, "completed"));
}

#[test]
fn service_rollback_after_bad_updates_returns_to_what_served() {
    let mut world = cluster();
    deploy(&mut world, &[web("one")]);
    submit(&mut world, &[web("two")]);
    deploy(&mut world, &[web("bad")]);
    world.change("web", ServiceChange::Rollback).expect("accepted");
    wait(&mut world);
    world.change("web", ServiceChange::Rollback).expect_err("the other spec has failed");
    assert_eq!((image(&world, "web"), outcomes(&world)), ("one", vec![Served, Superseded, Failed]));
}

#[test]
fn automatic_rollback_skips_what_failed_and_ends_the_revision() {
    let mut world = cluster();
    world.break_image("worse", 1);
    let mut undone = web("worse");
    undone["UpdateConfig"] = json!({"FailureAction": "rollback"});
    for spec in [web("one"), web("bad"), undone.clone()] {
        deploy(&mut world, &[spec]);
    }
    assert_eq!(image(&world, "web"), "one");
    world.fix_image("worse");
    deploy(&mut world, &[undone]);
    assert_eq!(outcomes(&world), [Served, Failed, RolledBack, Served]);
}

#[test]
fn success_recorded_by_a_new_leader_outlasts_a_failure() {
    let mut world = cluster();
    deploy(&mut world, &[web("one")]);
    let mut recorder = Recorder::new(&world.state, world.now);
    for _ in 0..2 {
        world.advance(SECOND);
        for command in recorder.plan(&world.state, &world.live, world.now) {
            world.propose(command).expect("accepted");
        }
    }
    assert_eq!(recorder.wake_at(), None);
    world.kill("web", 1, 1);
    assert_eq!(outcomes(&world), [Served]);
    assert_eq!(of_service(&world.state, service(&world, "web"), world.now), Served);
}

#[test]
fn progress_is_unrecorded_until_the_revision_is_a_rollback_target() {
    let mut world = cluster();
    deploy(&mut world, &[web("one")]);
    let mut recorder = Recorder::new(&world.state, world.now);
    world.advance(SECOND);
    let is_unrecorded = |world: &TestCluster| {
        let service = service(world, "web");
        crate::diagnosis::progress::report(&world.state, service, Vec::new(), world.now)
            .is_unrecorded
    };
    assert!(is_unrecorded(&world));
    for command in recorder.plan(&world.state, &world.live, world.now) {
        world.propose(command).expect("accepted");
    }
    assert!(!is_unrecorded(&world));
    world.kill("web", 1, 1);
    deploy(&mut world, &[web("two")]);
    assert_eq!(roll_back(&mut world), 1);
}

#[test]
fn last_served_revision_outlasts_the_history_and_a_restore() {
    let mut world = cluster();
    deploy(&mut world, &[web("one")]);
    for number in 0..25 {
        submit(&mut world, &[web(&format!("web:{number}"))]);
    }
    let (backup, mut new) = (crate::backup::take(&world.state), cluster());
    let context = Context::simulated(new.now);
    let plan = stack::restore(&new.state, &backup, RestoreMode::Refuse, Jobs::Leave, context);
    plan.expect("valid").batches.into_iter().for_each(|batch| commit(&mut new, batch));
    assert_eq!(new.state.stack("shop"), world.state.stack("shop"));
    assert_eq!((outcomes(&new).len(), roll_back(&mut new)), (21, 1));
}

#[test]
fn revision_without_outcome_is_a_target() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 0);
    deploy(&mut world, &[web("one")]);
    deploy(&mut world, &[web("two")]);
    assert!(!String::from_utf8_lossy(&world.state.to_bytes()).contains("outcome"));
    world.propose(Command::RaiseLevel { to: FeatureLevel::V3 }).expect("raised");
    submit(&mut world, &[web("three")]);
    submit(&mut world, &[web("four")]);
    assert_eq!(roll_back(&mut world), 2);
}

#[test]
fn revision_records_its_author() {
    let mut world = cluster();
    let batch = plan(&world, &[web("one")]).into_batch();
    let entry = Entry { by: Some("ann@m1".to_owned()), ..world.state.entry(world.now, batch) };
    let _ = world.state.apply(Revision(world.state.revision().0 + 1), &entry);
    assert_eq!(pending(&world.state, "shop").and_then(|it| it.author.as_deref()), Some("ann@m1"));
}

#[test]
fn rollback_after_two_trials_needs_no_trial() {
    use crate::automation::rollouts::{RolloutAction, act};
    let mut world = cluster();
    for image in ["one", "two", "three"] {
        let mut spec = web(image);
        spec["Labels"] = json!({
            "swarmctl.route.host": "shop.localhost", "swarmctl.route.port": "80",
            "swarmctl.canary.blue_green": "true",
        });
        deploy(&mut world, &[spec]);
    }
    let promote = act(&world.state, service(&world, "web"), RolloutAction::Promote, world.now);
    let _ = world.entry(promote.expect("it is on trial"));
    wait(&mut world);
    world.change("web", ServiceChange::Rollback).expect("accepted");
    assert_eq!((image(&world, "web"), Trial::of(service(&world, "web"))), ("one", None));
}

#[test]
fn stack_rollback_runs_no_migration_after_a_later_one() {
    let mut world = cluster();
    world.break_image("schema:1", 0);
    world.break_image("schema:2", 0);
    for (schema, app) in [("schema:1", "one"), ("schema:2", "bad"), ("bad", "three")] {
        let (mut migrate, mut app) = (web(schema), web(app));
        migrate["Name"] = json!("migrate");
        migrate["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "none"});
        app["DependsOn"] =
            json!([{"Service": "migrate", "Condition": "service_completed_successfully"}]);
        deploy(&mut world, &[migrate, app]);
    }
    assert_eq!(roll_back(&mut world), 1);
    assert_eq!((image(&world, "migrate"), image(&world, "web")), ("schema:2", "one"));
    assert_eq!(outcomes(&world).last(), Some(&Served));
}

/// A migration and its app, which have builds and share a variable.
fn built(schema: &str, app: &str, variable: &str) -> [Value; 2] {
    let [mut migrate, mut app] = [schema, app].map(|image| {
        json!({"Name": "web", "TaskTemplate": {"ContainerSpec":
            {"Image": image, "Env": [variable], "Engine": {"PullPolicy": "never"}}}})
    });
    migrate["Name"] = json!("migrate");
    migrate["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "none"});
    app["DependsOn"] =
        json!([{"Service": "migrate", "Condition": "service_completed_successfully"}]);
    [migrate, app]
}

fn with_withdrawn_build() -> TestCluster {
    let mut world = cluster();
    for (schema, app) in [("schema:1", "one"), ("schema:2", "two")] {
        world.break_image(schema, 0);
        deploy(&mut world, &built(schema, app, "A=1"));
    }
    assert_eq!(roll_back(&mut world), 1);
    world
}

#[test]
fn withdrawn_build_runs_again_only_with_a_release() {
    let mut world = with_withdrawn_build();
    deploy(&mut world, &built("schema:2", "one", "A=1"));
    let request = json!({"Services": built("schema:2", "one", "A=2")});
    let request = serde_json::from_value(request).expect("a stack");
    let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
    let refusal =
        stack::deploy(&world.state, "shop", &request, &options, context).expect_err("withdrawn");
    assert!(refusal.to_string().contains("migrate would run again"), "{refusal}");
    deploy(&mut world, &built("schema:2", "two", "A=2"));
    deploy(&mut world, &built("schema:2", "two", "A=3"));
}

#[test]
fn automatic_rollback_withdraws_a_build_too() {
    let mut world = cluster();
    for (schema, app) in [("schema:1", "one"), ("schema:2", "bad")] {
        world.break_image(schema, 0);
        let mut services = built(schema, app, "A=1");
        services[1]["UpdateConfig"] = json!({"FailureAction": "rollback"});
        deploy(&mut world, &services);
    }
    let request = json!({"Services": built("schema:2", "one", "A=2")});
    let request = serde_json::from_value(request).expect("a stack");
    for app in ["one", "two"] {
        let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
        stack::deploy(&world.state, "shop", &request, &options, context).expect_err("withdrawn");
        deploy(&mut world, &built("schema:2", app, "A=1"));
    }
    deploy(&mut world, &built("schema:2", "two", "A=2"));
}

#[test]
fn overlapping_deploy_leaves_a_build_withdrawn() {
    let mut world = cluster();
    world.break_image("schema:1", 0);
    world.break_image("schema:2", 0);
    deploy(&mut world, &built("schema:1", "one", "A=1"));
    let [migrate, mut app] = built("schema:2", "bad", "A=1");
    app["UpdateConfig"] = json!({"FailureAction": "rollback"});
    submit(&mut world, &[migrate.clone(), app.clone()]);
    deploy(&mut world, &[migrate, app, other()]);
    let request = json!({"Services": built("schema:2", "one", "A=2")});
    let request = serde_json::from_value(request).expect("a stack");
    let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
    stack::deploy(&world.state, "shop", &request, &options, context).expect_err("withdrawn");
}

#[test]
fn failed_migration_does_not_return_to_a_withdrawn_build() {
    let mut world = with_withdrawn_build();
    deploy(&mut world, &built("bad", "three", "A=1"));
    roll_back(&mut world);
    assert_eq!((image(&world, "migrate"), image(&world, "web")), ("bad", "one"));
    assert_eq!(crate::specs::replicas(&service(&world, "migrate").spec), Some(0));
}

#[test]
fn one_off_after_failed_migration_warns_of_its_version() {
    let mut world = with_withdrawn_build();
    let warnings = |world: &TestCluster| {
        let request = crate::admission::Request::OneOff(service(world, "web").id, Box::default());
        crate::admission::admit(&world.state, request, Context::simulated(world.now))
            .expect("valid")
            .1
    };
    assert!(warnings(&world).is_empty());
    deploy(&mut world, &built("bad", "three", "A=1"));
    assert!(warnings(&world)[0].contains("waiting for migrate"));
}

#[test]
fn stack_rollback_after_bad_service_update_returns_to_newest_revision() {
    let mut world = cluster();
    deploy(&mut world, &[web("v1")]);
    deploy(&mut world, &[web("v2")]);
    world.update("web", |spec| {
        spec.task_template.container_spec.get_or_insert_default().image = "bad".into()
    });
    wait(&mut world);
    assert_eq!((roll_back(&mut world), image(&world, "web")), (2, "v2"));
}

#[test]
fn revision_is_shown_as_served_only_once_that_is_recorded() {
    let mut world = cluster();
    submit(&mut world, &[web("one")]);
    world.settle();
    let shown = |world: &TestCluster| {
        let revision = world.state.stack("shop").and_then(|it| it.newest()).expect("deployed");
        super::shown(&world.state, "shop", revision, world.now)
    };
    assert_eq!(shown(&world), Some(DeployOutcome::Pending), "its task may still crash");
    wait(&mut world);
    for command in
        Recorder::new(&world.state, Timestamp(0)).plan(&world.state, &world.live, world.now)
    {
        world.propose(command).expect("recorded");
    }
    world.break_image("one", 1);
    wait(&mut world);
    assert_eq!(shown(&world), Some(Served));
}

#[test]
fn revision_that_only_crashed_stays_served_but_is_no_target() {
    for (good_for, target) in [(1, 1), (400, 2)] {
        let mut world = cluster();
        deploy(&mut world, &[web("one")]);
        deploy(&mut world, &[web("two")]);
        world.advance(Millis::from_secs(good_for));
        for _ in 0..3 {
            world.kill("web", 1, 1);
            wait(&mut world);
        }
        deploy(&mut world, &[web("three")]);
        assert_eq!((outcomes(&world)[1], roll_back(&mut world)), (Served, target));
    }
}

#[test]
fn revision_answers_for_crashes_after_a_restart_or_scaling_but_not_after_an_update() {
    for (change, slots, target) in [("restart", 1, 1), ("scale", 2, 1), ("update", 1, 2)] {
        let mut world = cluster();
        deploy(&mut world, &[web("one")]);
        deploy(&mut world, &[web("two")]);
        world.update("web", |spec| match change {
            "restart" => spec.task_template.force_update += 1,
            "scale" => spec.mode = model::spec::ServiceMode::replicated(2),
            _ => spec.task_template.container_spec.as_mut().expect("one").image = "fix".into(),
        });
        wait(&mut world);
        for _ in 0..3 {
            for slot in 1..=slots {
                world.kill("web", slot, 1);
            }
            wait(&mut world);
        }
        deploy(&mut world, &[web("three")]);
        assert_eq!(roll_back(&mut world), target, "{change}");
    }
}

fn with_crashing_revision() -> TestCluster {
    let mut world = cluster();
    deploy(&mut world, &[web("one")]);
    deploy(&mut world, &[web("two")]);
    record_outcomes(&mut world);
    for _ in 0..3 {
        world.kill("web", 1, 1);
        wait(&mut world);
    }
    world
}

fn update(world: &mut TestCluster, image: &str) {
    world.update("web", |spec| {
        spec.task_template.container_spec.as_mut().expect("one").image = image.into();
    });
    wait(world);
}

fn other() -> Value {
    json!({"Name": "other", "TaskTemplate": {"ContainerSpec": {"Image": "other"}}})
}

#[test]
fn revision_that_crashed_until_updates_or_a_rollback_is_no_target() {
    for updates in 0..3 {
        let mut world = with_crashing_revision();
        if updates == 0 {
            world.change("web", ServiceChange::Rollback).expect("accepted");
            wait(&mut world);
        }
        for number in 0..updates {
            update(&mut world, &format!("debug:{number}"));
        }
        let history = world.state.stack("shop").expect("deployed");
        let shown = revisions::summaries(&world.state, history, world.now);
        assert_eq!((shown[1].outcome, shown[1].only_failed), (Some(Served), true));
        deploy(&mut world, &[web("three")]);
        assert_eq!(roll_back(&mut world), 1, "{updates}");
    }
}

#[test]
fn crashed_revision_is_no_way_back_from_a_bad_update() {
    let mut world = with_crashing_revision();
    update(&mut world, "bad");
    assert_eq!(roll_back(&mut world), 1);
}

#[test]
fn revision_that_kept_a_crashing_service_is_no_target() {
    let mut world = with_crashing_revision();
    deploy(&mut world, &[web("two"), other()]);
    deploy(&mut world, &[web("three"), other()]);
    assert_eq!(roll_back(&mut world), 1);
}

#[test]
fn crashed_revision_that_is_deployed_again_is_judged_anew() {
    let mut world = with_crashing_revision();
    update(&mut world, "debug");
    deploy(&mut world, &[web("two")]);
    deploy(&mut world, &[web("three")]);
    assert_eq!(roll_back(&mut world), 3);
}

#[test]
fn of_overlapping_deploys_the_one_that_changed_the_service_is_rolled_back() {
    let (mut world, mut bad) = (cluster(), web("bad"));
    bad["UpdateConfig"] = json!({"FailureAction": "rollback"});
    deploy(&mut world, &[web("one")]);
    submit(&mut world, &[bad.clone()]);
    deploy(&mut world, &[bad.clone(), other()]);
    deploy(&mut world, &[bad, other()]);
    assert_eq!(outcomes(&world), [Served, RolledBack, Superseded, RolledBack]);
}

#[test]
fn spec_that_only_crashed_is_no_target_of_a_service_or_automatic_rollback() {
    for (good_for, action, target) in
        [(1, "pause", "one"), (1, "rollback", "one"), (400, "pause", "two")]
    {
        let mut world = cluster();
        deploy(&mut world, &[web("one")]);
        deploy(&mut world, &[web("two")]);
        world.advance(Millis::from_secs(good_for));
        for _ in 0..3 {
            world.kill("web", 1, 1);
            wait(&mut world);
        }
        let mut bad = web("bad");
        bad["UpdateConfig"] = json!({"FailureAction": action});
        deploy(&mut world, &[bad]);
        if action == "pause" {
            world.change("web", ServiceChange::Rollback).expect("accepted");
        }
        assert_eq!(image(&world, "web"), target);
    }
}

#[test]
fn automatic_rollback_pauses_instead_of_passing_over_a_spec_that_wrote_to_a_new_volume() {
    let with_volume = |image, action| {
        let mut spec = web(image);
        spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
            json!([{"Type": "volume", "Source": "data", "Target": "/d"}]);
        spec["UpdateConfig"] = json!({"FailureAction": action});
        spec
    };
    // The spec in between crashes after its deploy, or during it, or there is none.
    for (between, end) in [(Some(20), "bad"), (Some(2), "bad"), (None, "one")] {
        let mut world = cluster();
        deploy(&mut world, &[web("one")]);
        if let Some(seconds) = between {
            submit(&mut world, &[with_volume("two", "pause")]);
            world.advance(Millis::from_secs(seconds));
            for _ in 0..3 {
                world.kill("web", 1, 1);
                wait(&mut world);
            }
            let volumes = [(VolumeName("data".into()), VolumeContent::Data.into())].into();
            let (scan, engine_id) = (world.state.volume_scan().number, Some("m1".to_owned()));
            let found = Inventory { scan, engine_id, volumes, ..Inventory::default() };
            let command = world.state.inventory_changes(world.node("m1"), &found);
            world.propose(command.expect("news")).expect("written");
        }
        deploy(&mut world, &[with_volume("bad", "rollback")]);
        assert_eq!(image(&world, "web"), end, "{between:?}");
        let rollout = world.state.service_named("web").and_then(|it| it.rollout.as_ref());
        let message = &rollout.expect("it has begun").message;
        assert_eq!(
            message.contains("would lack the data in volume data on"),
            end == "bad",
            "{message}"
        );
    }
}

#[test]
fn unconfirmed_update_has_served_if_another_spec_follows_its_monitor_time() {
    for (seconds, scales, target) in [(60, false, "two"), (1, false, "one"), (60, true, "one")] {
        let (mut world, mut two) = (cluster(), web("two"));
        two["UpdateConfig"] = json!({"Monitor": 60_000_000_000_u64});
        deploy(&mut world, &[web("one")]);
        deploy(&mut world, &[two]);
        world.now = world.now + Millis::from_secs(seconds);
        assert!(service(&world, "web").has_open_rollout());
        world.update("web", |spec| {
            if scales {
                spec.mode = model::spec::ServiceMode::replicated(2);
            } else {
                spec.labels.insert("team".into(), "shop".into());
            }
        });
        world.change("web", ServiceChange::Rollback).expect("accepted");
        assert_eq!(image(&world, "web"), target);
    }
}

#[test]
fn deploy_does_not_wait_for_a_worker_that_was_lost_before_unless_that_is_all_it_changes() {
    let services = |app: &str, worker: &str| {
        let mount = json!({"Type": "volume", "Source": "data", "Target": "/d"});
        let mut worker = json!({"Name": "worker", "TaskTemplate": {"ContainerSpec": {"Image": worker, "Mounts": [mount]}}});
        worker["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==w1"]});
        [web(app), worker]
    };
    for (app, has_served) in [("app:2", true), ("app:1", false)] {
        let mut world = TestCluster::with_workers(1);
        deploy(&mut world, &services("app:1", "app:1"));
        record_outcomes(&mut world);
        world.silence("w1");
        world.advance(Millis::from_secs(60));
        deploy(&mut world, &services(app, "app:2"));
        record_outcomes(&mut world);
        assert_eq!(outcomes(&world)[1] == Served, has_served);
        let job = json!({"Name": "job", "Mode": {"ReplicatedJob": {}}, "TaskTemplate": {"ContainerSpec": {"Image": "job"}}});
        world.break_image("job", 0);
        deploy(&mut world, &[&services(app, "app:2")[..], &[job]].concat());
        record_outcomes(&mut world);
        assert_eq!(outcomes(&world)[2], Served, "it has left the worker alone");
        world.hear("w1");
        wait(&mut world);
        let worker = service(&world, "worker");
        let task = world.newest("worker", 1);
        assert!(world.state.serves(&task) && worker.is_current(task.template));
    }
}

#[test]
fn set_up_on_a_lost_node_holds_only_the_deploys_of_those_that_await_it() {
    for (is_awaited_by_web, has_served) in [(false, true), (true, false)] {
        let services = |tag: u8| {
            let on_w1 = |name: &str| {
                let mounts = json!([{"Type": "volume", "Source": "data", "Target": "/d"}]);
                let task = json!({"ContainerSpec": {"Image": format!("{name}:{tag}"), "Mounts": mounts},
                    "Placement": {"Constraints": ["node.hostname==w1"]}});
                json!({"Name": name, "TaskTemplate": task})
            };
            let mut all = [on_w1("init"), on_w1("worker"), web(&format!("app:{tag}"))];
            all[0]["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "on-failure"});
            all[2]["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==m1"]});
            for dependent in &mut all[1..=1 + usize::from(is_awaited_by_web)] {
                dependent["DependsOn"] =
                    json!([{"Service": "init", "Condition": "service_completed_successfully"}]);
            }
            all
        };
        let mut world = TestCluster::with_workers(1);
        world.break_image("init:1", 0);
        deploy(&mut world, &services(1));
        record_outcomes(&mut world);
        world.silence("w1");
        world.advance(Millis::from_secs(60));
        deploy(&mut world, &services(2));
        record_outcomes(&mut world);
        assert_eq!(outcomes(&world)[1] == Served, has_served);
    }
}
