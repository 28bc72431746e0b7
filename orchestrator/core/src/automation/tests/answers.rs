//! Tests of updates that are judged by the answers of their new tasks.

use model::spec::ServiceMode;
use model::wire::traffic::{NodeTraffic, RequestStats, ServiceTraffic, TrafficSteps};

use super::*;
use crate::automation::rollouts::{RolloutAction, Trials};
use crate::diagnosis::progress::report;

/// The step of the history, 140 s after a test cluster's start.
const STEP: u64 = 1_140;

fn updated(action: &str) -> TestCluster {
    let mut world = routed(1, "", "");
    pass(&mut world, 150);
    edit(&mut world, |spec| {
        new_image(spec);
        spec.update_config.get_or_insert_default().failure_action = action.to_owned();
    });
    world
}

/// One leader's rounds, each with its errors in 100 requests. The old version had `before`.
pub(super) fn serve(world: &mut TestCluster, before: u64, rounds: &[u64]) {
    let task = world.newest("web", 1).id;
    let rounds = Vec::from_iter(rounds.iter().map(|errors| (task, 100, *errors)));
    serve_tasks(world, before, &rounds);
}

/// The same with a task, its requests and its errors for each round. One request is always open.
fn serve_tasks(world: &mut TestCluster, before: u64, rounds: &[(model::TaskId, u64, u64)]) {
    let (mut trials, mut counted) = (Trials::default(), NodeTraffic::default());
    let (id, node) = (service(world).id, world.node("m1"));
    let stats = |requests, errors| RequestStats { requests, errors, ..RequestStats::default() };
    for &(task, requests, errors) in rounds {
        counted.services.entry(id).or_default().active = 1;
        let tasks = &mut counted.services.entry(id).or_default().tasks;
        tasks.entry(task).or_default().add(&stats(requests, errors), None);
        let findings = Findings {
            traffic: vec![(node, counted.clone())],
            past_traffic: [(id, vec![(node, TrafficSteps::from([(STEP, stats(100, before))]))])]
                .into(),
            ..Findings::default()
        };
        control(world, &mut trials, findings);
        pass(world, 2);
    }
}

#[track_caller]
fn expect(world: &TestCluster, state: &str, note: Option<&str>) {
    let progress = report(&world.state, &service(world), Vec::new(), world.now);
    assert_eq!(progress.update.expect("an update").state, state);
    match (progress.answers.as_deref(), note) {
        (Some(answers), Some(note)) => assert!(answers.contains(note), "{answers}"),
        (answers, note) => assert_eq!(answers, note),
    }
}

#[test]
fn new_errors_bring_the_failure_action() {
    for (action, state) in
        [("pause", "paused"), ("rollback", "rollback_completed"), ("continue", "completed")]
    {
        let mut world = updated(action);
        serve(&mut world, 0, &[30; 18]);
        expect(&world, state, Some("the old ones 0 of 100"));
    }
}

#[test]
fn version_that_is_promoted_without_requests_is_judged_afterwards_and_excuses_no_other() {
    for labels in ["blue_green=true;manual=true", "steps=25"] {
        let mut world = routed(1, "swarmctl.canary.", labels);
        pass(&mut world, 150);
        for (version, before, errors, state) in
            [(2, 0, 100, "paused"), (3, 100, 100, "paused"), (4, 100, 0, "completed")]
        {
            edit(&mut world, |spec| spec.task_template.force_update = version);
            pass(&mut world, 60);
            super::rollouts::operate(&mut world, RolloutAction::Promote);
            serve(&mut world, before, &[errors; 18]);
            expect(&world, state, (errors > 0).then_some("the old ones 0 of 100"));
        }
    }
}

#[test]
fn rare_errors_a_warm_up_and_earlier_errors_fail_no_update() {
    for (before, rounds, note) in [
        (0, [2; 9], Some("the old ones 0 of 100")),
        (2, [2; 9], None),
        (0, [100, 100, 100, 100, 100, 100, 100, 0, 0], None),
        (100, [0; 9], None),
        (100, [60; 9], Some("the old ones 100 of 100")),
        (30, [35; 9], Some("the old ones 30 of 100")),
    ] {
        let mut world = updated("rollback");
        serve(&mut world, before, &rounds);
        expect(&world, "completed", note);
    }
}

#[test]
fn outage_that_has_just_ended_excuses_no_version_that_serves_nobody() {
    for (old_errors, state) in [(0, "paused"), (2, "completed")] {
        let mut world = routed(2, "", "");
        pass(&mut world, 150);
        let old = world.newest("web", 2).id;
        edit(&mut world, new_image);
        let new = world.newest("web", 1).id;
        let rounds = [[(old, 0, 0), (old, 2, old_errors)].as_slice(), &[(new, 4, 4); 25]].concat();
        serve_tasks(&mut world, 95, &rounds);
        expect(&world, state, Some("the new tasks failed"));
    }
}

#[test]
fn errors_of_the_last_moments_excuse_an_update_only_if_status_reports_them() {
    for (is_reported, state) in [(false, "paused"), (true, "completed")] {
        let (mut world, mut trials) = (routed(1, "", ""), Trials::default());
        pass(&mut world, 140);
        if is_reported {
            begin_errors(&mut world, &[]);
        }
        pass(&mut world, 10);
        edit(&mut world, new_image);
        let stats = |requests, errors| RequestStats { requests, errors, ..RequestStats::default() };
        let past = TrafficSteps::from([(STEP - 15, stats(22, 0)), (STEP, stats(22, 9))]);
        let (id, node, task) = (service(&world).id, world.node("m1"), world.newest("web", 1).id);
        let mut counted = NodeTraffic::default();
        for _ in 0..30 {
            let own = counted.services.entry(id).or_default();
            own.active = 1;
            own.tasks.entry(task).or_default().add(&stats(4, 2), None);
            let findings = Findings {
                traffic: vec![(node, counted.clone())],
                past_traffic: [(id, vec![(node, past.clone())])].into(),
                ..Findings::default()
            };
            control(&mut world, &mut trials, findings);
            pass(&mut world, 2);
        }
        expect(&world, state, Some("the new tasks failed"));
    }
}

#[test]
fn update_without_traffic_says_so() {
    let mut world = updated("rollback");
    control(&mut world, &mut Trials::default(), Findings::default());
    pass(&mut world, 10);
    expect(&world, "completed", Some("no answer"));
}

#[test]
fn update_waits_for_a_visitor_who_has_come_steadily() {
    for (ages, is_awaited) in [(&[10, 60][..], true), (&[10], false)] {
        let (mut world, mut trials) = (updated("rollback"), Trials::default());
        let (id, node, began) = (service(&world).id, world.node("m1"), world.now.0 / 1_000);
        let visit = RequestStats { requests: 1, ..RequestStats::default() };
        let past = TrafficSteps::from_iter(ages.iter().map(|it| (began - it, visit.clone())));
        for (rounds, state) in
            [(10, if is_awaited { "updating" } else { "completed" }), (15, "completed")]
        {
            for _ in 0..rounds {
                let findings = Findings {
                    traffic: vec![(node, NodeTraffic::default())],
                    past_traffic: [(id, vec![(node, past.clone())])].into(),
                    ..Findings::default()
                };
                control(&mut world, &mut trials, findings);
                pass(&mut world, 2);
            }
            let update = report(&world.state, &service(&world), Vec::new(), world.now).update;
            assert_eq!(update.expect("an update").state, state, "{ages:?} {rounds}");
        }
    }
}

#[test]
fn doubt_outlasts_a_leader_and_the_failure_outlasts_scaling() {
    let mut world = updated("pause");
    serve(&mut world, 0, &[100; 2]);
    world.change_leader();
    pass(&mut world, 60);
    serve(&mut world, 0, &[100; 2]);
    edit(&mut world, |spec| spec.mode = ServiceMode::replicated(2));
    expect(&world, "paused", Some("failed 100 of 100"));
}

#[test]
fn resumed_update_is_judged_again() {
    for (errors, state, note) in
        [(100, "paused", Some("the old ones 0 of 100")), (0, "completed", None)]
    {
        let mut world = updated("pause");
        serve(&mut world, 0, &[100; 18]);
        pass(&mut world, 60);
        super::rollouts::operate(&mut world, RolloutAction::Resume);
        pass(&mut world, 2);
        serve(&mut world, 0, &[errors; 18]);
        expect(&world, state, note);
    }
}

#[test]
fn errors_of_a_resumed_update_stand_without_visitors() {
    let (mut world, mut trials) = (updated("pause"), Trials::default());
    serve(&mut world, 0, &[100; 18]);
    super::rollouts::operate(&mut world, RolloutAction::Resume);
    for _ in 0..25 {
        control(&mut world, &mut trials, Findings::default());
        pass(&mut world, 2);
    }
    expect(&world, "paused", Some("the old ones 0 of 100"));
}

#[test]
fn quiet_version_outlasts_its_warm_up_only_if_it_then_answers() {
    for (hangs, answers, state) in
        [(true, 0, "paused"), (false, 0, "paused"), (false, 2, "completed")]
    {
        let mut world = updated("pause");
        let task = world.newest("web", 1).id;
        let rounds = (1..20).map(|it| {
            let errors = if hangs { u64::from(it % 4 == 0) } else { 6 * u64::from(it == 2) };
            (task, errors + answers * u64::from(it == 2), errors)
        });
        serve_tasks(&mut world, 0, &Vec::from_iter(rounds));
        expect(&world, state, Some("the new tasks failed"));
    }
}

#[test]
fn history_from_before_the_end_of_a_hotfix_excuses_nothing() {
    let mut world = updated("pause");
    serve(&mut world, 100, &[0; 9]);
    edit(&mut world, |spec| spec.task_template.force_update += 1);
    serve(&mut world, 100, &[30; 18]);
    expect(&world, "paused", Some("the old ones 0 of 100"));
}

#[test]
fn errors_of_old_tasks_that_begin_during_the_update_excuse_nothing() {
    let mut world = updated("pause");
    let new = world.newest("web", 1).id;
    let old = world.state.tasks().find(|it| it.id != new).expect("on record").id;
    let mut rounds = vec![(old, 0, 0), (old, 500, 0), (old, 15, 15)];
    rounds.extend([(new, 50, 50); 18]);
    serve_tasks(&mut world, 0, &rounds);
    expect(&world, "paused", Some("the old ones 0 of 100"));
}

#[test]
fn bad_version_does_not_excuse_the_next() {
    for (action, state) in [("pause", "paused"), ("rollback", "rollback_completed")] {
        let mut world = updated(action);
        serve(&mut world, 0, &[100; 18]);
        edit(&mut world, |spec| {
            spec.task_template.force_update += 1;
            spec.update_config.get_or_insert_default().failure_action = action.to_owned();
        });
        serve(&mut world, 100, &[100; 18]);
        expect(&world, state, Some("the new tasks failed"));
    }
}

#[test]
fn superseded_version_excuses_nothing_but_an_earlier_outage_does() {
    for (before, rounds, state) in [(0, 1, "paused"), (0, 2, "paused"), (100, 1, "completed")] {
        let mut world = updated("pause");
        serve(&mut world, before, &vec![100; rounds]);
        let superseded = world.newest("web", 1).id;
        edit(&mut world, |spec| spec.task_template.force_update += 1);
        let new = world.newest("web", 1).id;
        let mut rounds = vec![(new, 0, 0), (superseded, 7, 7)];
        rounds.extend([(new, 100, 100); 18]);
        serve_tasks(&mut world, 100, &rounds);
        expect(&world, state, Some(&format!("the old ones {before} of 100")));
    }
}

/// The state of an update after rounds in which `count` adds to the figures of its new task.
fn state_after(past: &RequestStats, count: impl Fn(&mut ServiceTraffic, model::TaskId)) -> String {
    state_in(&mut updated("pause"), 48, past, count)
}

fn state_in(
    world: &mut TestCluster,
    rounds: u64,
    past: &RequestStats,
    count: impl Fn(&mut ServiceTraffic, model::TaskId),
) -> String {
    let mut trials = Trials::default();
    let (id, node, task) = (service(world).id, world.node("m1"), world.newest("web", 1).id);
    let mut counted = NodeTraffic::default();
    for _ in 0..rounds {
        count(counted.services.entry(id).or_default(), task);
        let findings = Findings {
            traffic: vec![(node, counted.clone())],
            past_traffic: [(id, vec![(node, TrafficSteps::from([(STEP, past.clone())]))])].into(),
            ..Findings::default()
        };
        control(world, &mut trials, findings);
        pass(world, 2);
    }
    report(&world.state, &service(world), Vec::new(), world.now).update.expect("an update").state
}

#[test]
fn update_waits_for_a_request_that_hangs_where_none_did() {
    for (overdue, state) in [(0, "updating"), (1, "completed")] {
        let past = RequestStats { requests: 500, overdue, ..RequestStats::default() };
        let found = state_in(&mut updated("pause"), 20, &past, |own, task| {
            own.tasks.entry(task).or_default().requests += 100;
            own.overdue.insert(task, 1);
        });
        assert_eq!(found, state);
    }
}

#[test]
fn errors_and_waits_in_the_gap_of_the_last_update_excuse_nothing() {
    let mut world = routed(1, "", "");
    pass(&mut world, 130);
    edit(&mut world, new_image);
    pass(&mut world, 400);
    edit(&mut world, |spec| spec.task_template.force_update += 1);
    let mut past = RequestStats::default();
    (0..100).for_each(|it| past.record(30_000.0, it < 40));
    let state = state_in(&mut world, 48, &past, |own, task| {
        own.tasks.entry(task).or_default().requests += 2;
        *own.overdue.entry(task).or_default() += 1;
    });
    assert_eq!(state, "paused");
}

#[test]
fn usual_pauses_are_inherited_from_a_superseded_update() {
    let mut world = updated("pause");
    let past = RequestStats { requests: 100, overdue: 40, ..RequestStats::default() };
    state_in(&mut world, 1, &past, |_, _| {});
    edit(&mut world, |spec| spec.task_template.force_update += 1);
    let state = state_in(&mut world, 48, &past, |own, task| {
        own.tasks.entry(task).or_default().requests += 2;
        *own.overdue.entry(task).or_default() += 1;
    });
    assert_eq!(state, "completed");
}

#[test]
fn outage_excuses_an_update_only_if_it_began_after_the_last_rollback() {
    for (seconds, state) in [(15, "completed"), (600, "paused")] {
        let mut world = updated("rollback");
        serve(&mut world, 0, &[100; 18]);
        pass(&mut world, 60);
        edit(&mut world, |spec| {
            spec.task_template.force_update += 1;
            spec.update_config.get_or_insert_default().failure_action = "pause".to_owned();
        });
        let found = state_in(&mut world, 18, &RequestStats::default(), |own, task| {
            own.tasks.entry(task).or_default().record(20.0, true);
            own.failing_for = Some(model::Millis::from_secs(seconds));
        });
        assert_eq!(found, state);
    }
}

#[test]
fn stall_of_a_third_of_the_bodies_fails_an_update_unless_it_is_usual() {
    for (before, state) in [(0, "paused"), (40, "completed")] {
        let prompt = RequestStats { requests: 100, ..RequestStats::default() };
        let left =
            state_after(&RequestStats { unfinished: before, ..prompt.clone() }, |own, task| {
                let stats = own.tasks.entry(task).or_default();
                stats.requests += 3;
                stats.unfinished += 1;
            });
        let awaited = state_after(&RequestStats { overdue: before, ..prompt }, |own, task| {
            own.tasks.entry(task).or_default().requests += 2;
            *own.overdue.entry(task).or_default() += 1;
        });
        assert_eq!([left, awaited], [state; 2]);
    }
}

#[test]
fn outage_that_began_just_before_fails_no_update() {
    for (seconds, state) in [(0, "paused"), (15, "completed")] {
        let past = RequestStats { requests: 100, ..RequestStats::default() };
        let found = state_after(&past, |own, task| {
            own.tasks.entry(task).or_default().record(20.0, true);
            own.failing_for = Some(model::Millis::from_secs(seconds));
        });
        assert_eq!(found, state);
    }
}

#[test]
fn new_leader_measures_before_it_completes_an_update() {
    let mut world = updated("pause");
    pass(&mut world, 1);
    world.change_leader();
    pass(&mut world, 8);
    serve(&mut world, 0, &[100; 10]);
    expect(&world, "paused", Some("the new tasks failed"));
}

#[test]
fn requests_that_stay_open_fail_an_update_unless_they_always_did() {
    for (old_latency, state) in [(20.0, "paused"), (50_000.0, "completed")] {
        let (mut world, mut trials) = (updated("pause"), Trials::default());
        let (id, node, task) = (service(&world).id, world.node("m1"), world.newest("web", 1).id);
        let (mut counted, mut past) = (NodeTraffic::default(), RequestStats::default());
        (0..50).for_each(|_| past.record(old_latency, false));
        for round in 0..18 {
            let own = counted.services.entry(id).or_default();
            own.tasks.entry(task).or_default().record(20.0, false);
            own.overdue.insert(task, 3 * round);
            let findings = Findings {
                traffic: vec![(node, counted.clone())],
                past_traffic: [(id, vec![(node, TrafficSteps::from([(STEP, past.clone())]))])]
                    .into(),
                ..Findings::default()
            };
            control(&mut world, &mut trials, findings);
            pass(&mut world, 2);
        }
        expect(&world, state, (state == "paused").then_some("the new tasks failed"));
    }
}

fn app_behind_web() -> TestCluster {
    let mut world = routed(1, model::spec::STACK_LABEL, "=shop");
    let mut app = labelled(&crate::test_kit::web(1), model::spec::STACK_LABEL, "=shop");
    app.name = "app".to_owned();
    world.create(&serde_json::to_string(&app).expect("JSON"));
    pass(&mut world, 150);
    world
}

#[test]
fn app_and_web_server_that_fail_together_pass_with_a_hotfix_of_the_app() {
    let mut world = app_behind_web();
    world.update("app", new_image);
    edit(&mut world, |spec| spec.task_template.force_update += 1);
    for (bad_rounds, state) in [(34, "paused"), (22, "completed")] {
        serve(&mut world, 0, &[vec![100; bad_rounds], vec![0; 4]].concat());
        for it in world.state.live_services() {
            assert_eq!(it.rollout.as_ref().expect("an update").docker_state(), state);
        }
        world.update("app", |spec| spec.task_template.force_update += 1);
        world.settle();
    }
}

#[test]
fn hotfix_of_one_app_clears_another_behind_the_same_web_server() {
    let mut world = app_behind_web();
    let mut other = labelled(&crate::test_kit::web(1), model::spec::STACK_LABEL, "=shop");
    other.name = "other".to_owned();
    world.create(&serde_json::to_string(&other).expect("JSON"));
    pass(&mut world, 150);
    world.update("other", new_image);
    for (bad_rounds, state) in [(34, "paused"), (22, "completed")] {
        world.update("app", |spec| spec.task_template.force_update += 1);
        world.settle();
        serve(&mut world, 0, &[vec![100; bad_rounds], vec![0; 4]].concat());
        let rollouts = world.state.live_services().filter_map(|it| it.rollout.as_ref());
        assert_eq!(Vec::from_iter(rollouts.map(|it| it.docker_state())), [state; 2]);
    }
}

#[test]
fn web_server_of_the_same_image_judges_an_app_that_it_depends_on() {
    let mut world = app_behind_web();
    world.update("app", new_image);
    edit(&mut world, |spec| {
        new_image(spec);
        spec.depends_on
            .push(model::spec::Dependency { service: "app".to_owned(), ..Default::default() });
    });
    let app = world.state.service_named("app").expect("there");
    assert_eq!(world.state.witnesses(app), [service(&world).id]);
}

#[test]
fn single_errors_of_a_quiet_site_stay_in_its_baseline() {
    let (mut world, mut steps) = (updated("pause"), TrafficSteps::new());
    (0..20).for_each(|it| steps.entry(1_100 + it).or_default().record(20.0, it % 5 == 1));
    let past_traffic = [(service(&world).id, vec![(world.node("m1"), steps)])].into();
    control(&mut world, &mut Trials::default(), Findings { past_traffic, ..Findings::default() });
    let answers = service(&world).answers().expect("recorded").clone();
    assert_eq!((answers.old_requests, answers.old_errors), (20, 4));
}

#[test]
fn worker_of_the_same_image_delays_no_verdict_and_is_noted_as_unjudged() {
    let mut world = app_behind_web();
    world.update("app", new_image);
    edit(&mut world, new_image);
    serve(&mut world, 0, &[100; 12]);
    expect(&world, "paused", Some("the new tasks failed"));
    let worker = world.state.service_named("app").expect("there");
    let progress = report(&world.state, worker, Vec::new(), world.now);
    assert_eq!(progress.update.expect("an update").state, "completed");
    assert!(progress.answers.expect("a note").contains("no answer"));
}

#[test]
fn answers_behind_a_proxy_prove_nothing_while_an_old_task_runs() {
    let mut world = app_behind_web();
    world.frozen = true;
    world.update("app", |spec| {
        new_image(spec);
        spec.update_config.get_or_insert_default().order = "start-first".to_owned();
    });
    world.settle();
    let new = world.newest("app", 1);
    world.say(&new, model::TaskState::Running, None);
    serve(&mut world, 0, &[0; 5]);
    let answers = world.state.service_named("app").and_then(|it| it.answers()).expect("recorded");
    assert_eq!((answers.verdict, answers.requests), (model::object::AnswerVerdict::Doubtful, 0));
}

#[test]
fn new_version_of_any_service_has_a_paused_update_judged_again() {
    let mut world = app_behind_web();
    edit(&mut world, new_image);
    serve(&mut world, 0, &[100; 18]);
    assert!(service(&world).rollout.as_ref().expect("paused").message.contains("rollout resume"));
    world.update("app", new_image);
    world.settle();
    serve(&mut world, 0, &[100, 100, 100, 0, 0]);
    expect(&world, "completed", None);
}

#[test]
fn repeated_deploy_passes_only_with_good_answers() {
    let mut world = app_behind_web();
    edit(&mut world, new_image);
    serve(&mut world, 0, &[100; 18]);
    for (requests, state, note) in [(0, "paused", Some("failed")), (100, "completed", None)] {
        let deploy = model::object::OperationKind::Deploy(model::object::DeploySpec {
            stack: "shop".to_owned(),
            revision: 1,
            services: Default::default(),
            spares_one_shots: false,
            is_repeated: false,
            replaced: Default::default(),
            verify: None,
        });
        world.propose(crate::command::VolumeChange::Begin(deploy.into()).into()).expect("begun");
        let task = world.newest("web", 1).id;
        serve_tasks(&mut world, 0, &[(task, requests, 0); 18]);
        expect(&world, state, note);
    }
}

#[test]
fn app_with_uploads_is_judged_but_a_database_is_not() {
    for (image, target, witnesses) in
        [("web:2", "/uploads", 1), ("postgres:17", "/var/lib/postgresql/data", 0)]
    {
        let mut world = app_behind_web();
        world.update("app", |spec| {
            let container = spec.task_template.container_spec.get_or_insert_default();
            let mount = serde_json::json!({"Type": "volume", "Source": "data", "Target": target});
            container.mounts.push(serde_json::from_value(mount).expect("a mount"));
            image.clone_into(&mut container.image);
        });
        let app = world.state.service_named("app").expect("there");
        assert_eq!(world.state.witnesses(app).len(), witnesses);
    }
}

#[test]
fn errors_of_others_roll_back_no_service_that_writes_data() {
    for (is_read_only, state) in [(false, "paused"), (true, "rollback_completed")] {
        let mut world = app_behind_web();
        world.update("app", |spec| {
            let mount = serde_json::json!({
                "Type": "volume", "Source": "data", "Target": "/store", "ReadOnly": is_read_only,
            });
            let container = spec.task_template.container_spec.get_or_insert_default();
            container.mounts.push(serde_json::from_value(mount).expect("a mount"));
            spec.update_config.get_or_insert_default().failure_action = "rollback".to_owned();
        });
        world.settle();
        serve(&mut world, 0, &[100; 45]);
        let rollout = world.state.service_named("app").and_then(|it| it.rollout.as_ref());
        assert_eq!(rollout.expect("an update").docker_state(), state);
    }
}

#[test]
fn change_of_another_service_clears_no_failure_without_answers() {
    let mut world = app_behind_web();
    edit(&mut world, new_image);
    serve(&mut world, 0, &[100; 18]);
    world.update("app", new_image);
    world.settle();
    let task = world.newest("web", 1).id;
    serve_tasks(&mut world, 0, &[(task, 0, 0); 20]);
    expect(&world, "paused", Some("the new tasks failed"));
}

#[test]
fn unrelated_site_is_no_witness_beside_a_dependent() {
    let mut world = app_behind_web();
    let mut site = routed_spec(1, model::spec::STACK_LABEL, "=shop");
    site.name = "site".to_owned();
    site.labels.insert("swarmctl.route.host".to_owned(), "site.localhost".to_owned());
    site.depends_on
        .push(model::spec::Dependency { service: "app".to_owned(), ..Default::default() });
    let site = world.create(&serde_json::to_string(&site).expect("JSON"));
    pass(&mut world, 10);
    world.update("app", new_image);
    let app = world.state.service_named("app").expect("there");
    assert_eq!(world.state.witnesses(app), [site]);
}

#[test]
fn failure_names_the_other_updates_behind_the_same_requests() {
    let mut world = app_behind_web();
    edit(&mut world, |spec| spec.task_template.force_update += 1);
    world.update("app", new_image);
    world.settle();
    serve(&mut world, 0, &[100; 36]);
    expect(&world, "paused", Some("the update of app"));
}

#[test]
fn baseline_is_the_latest_state_of_the_old_version() {
    for (errors, expected) in [([15, 0], 0), ([0, 5], 5)] {
        let mut world = updated("pause");
        let mut steps = TrafficSteps::new();
        for (at, errors) in [1_030, 1_045].into_iter().zip(errors).chain([(1_015, 0)]) {
            (0..15).for_each(|it| steps.entry(at).or_default().record(20.0, it < errors));
        }
        let past_traffic = [(service(&world).id, vec![(world.node("m1"), steps)])].into();
        control(
            &mut world,
            &mut Trials::default(),
            Findings { past_traffic, ..Findings::default() },
        );
        let answers = service(&world).answers().expect("recorded").clone();
        assert_eq!((answers.old_requests, answers.old_errors), (15, expected));
    }
}

#[test]
fn app_without_a_route_is_judged_by_its_web_server() {
    for (errors, state) in [(0, "completed"), (100, "paused")] {
        let mut world = app_behind_web();
        world.update("app", new_image);
        world.settle();
        serve(&mut world, 0, &[errors; 34]);
        let rollout = world.state.service_named("app").and_then(|it| it.rollout.as_ref());
        assert_eq!(rollout.expect("an update").docker_state(), state);
    }
}

#[test]
fn rollback_reports_its_errors_and_completes() {
    for (before, errors, note) in
        [(0, 0, None), (100, 0, None), (0, 100, Some("failed 100 of 100"))]
    {
        let mut world = updated("pause");
        serve(&mut world, 0, &[before; 18]);
        world.change("web", crate::command::ServiceChange::Rollback).expect("accepted");
        world.settle();
        serve(&mut world, 0, &[errors; 9]);
        expect(&world, "rollback_completed", note);
    }
}

#[test]
fn errors_that_a_young_version_is_known_for_fail_no_update() {
    let mut world = TestCluster::with_workers(0);
    world.automate();
    pass(&mut world, 90);
    world.create(&serde_json::to_string(&routed_spec(1, "", "")).expect("JSON"));
    world.settle();
    begin_errors(&mut world, &[]);
    pass(&mut world, 60);
    edit(&mut world, new_image);
    serve(&mut world, 33, &[33; 18]);
    expect(&world, "completed", Some("the old ones 33 of 100"));
}

#[test]
fn scaling_down_converges_when_the_tasks_have_stopped() {
    use model::api::Verdict::{Converged, Waiting};

    let mut world = routed(1, "", "");
    let task = world.newest("web", 1);
    let verdict = |it: &TestCluster| report(&it.state, &service(it), Vec::new(), it.now).verdict;
    world.frozen = true;
    edit(&mut world, |spec| spec.mode = ServiceMode::replicated(0));
    assert_eq!(verdict(&world), Waiting);
    world.say(&task, model::TaskState::Shutdown, Some(0));
    assert_eq!(verdict(&world), Converged);
}
