//! Tests of the outcomes of scheduled runs. Time begins 20 s before a full minute.

use model::api::ClusterHealth;
use model::object::RunProblemKind::{self, Failed, Hung, Interrupted, Skipped, TimedOut, Unplaced};
use model::spec::ServiceMode;

use super::schedules::every_minute;
use super::*;
use crate::admission::Context;
use crate::admission::stack::{Jobs, RestoreMode, restore};
use crate::command::{Command, ServiceChange};
use crate::diagnosis::managers::Members;
use crate::diagnosis::status::assess;
use crate::test_kit::web;

#[track_caller]
fn expect_problem(world: &TestCluster, kind: Option<RunProblemKind>) {
    assert_eq!(service(world).run_problem().map(|problem| problem.kind), kind);
    let found = assess(&world.state, &Members::default(), &[], None, world.now).problems;
    let is_shown = found.iter().any(|it| it.name == "web" && it.severity >= ClusterHealth::Warning);
    assert_eq!(is_shown, kind.is_some(), "{found:?}");
}

fn no_retries(spec: &mut ServiceSpec) {
    spec.task_template.restart_policy.get_or_insert_default().condition = "none".to_owned();
}

fn exit(world: &mut TestCluster, slot: u64, code: i64) {
    world.kill("web", slot, code);
    world.settle();
}

fn running_cronjob() -> TestCluster {
    let labels = "enable=true;schedule=0 * * * * *;skip-running=true";
    let mut spec = labelled(&web(0), "swarm.cronjob.", labels);
    no_retries(&mut spec);
    let mut world = cluster_with(spec);
    pass(&mut world, 21);
    world
}

fn without_history() -> TestCluster {
    let mut world = every_minute("");
    let cluster = world.state.cluster().expect("started").clone();
    let mut spec = cluster.spec.clone();
    spec.orchestration.task_history_retention_limit = Some(0);
    world.client(crate::Command::update_cluster(cluster.meta.version, spec)).expect("accepted");
    world
}

#[test]
fn failed_run_is_reported_until_one_succeeds() {
    let mut world = without_history();
    edit(&mut world, no_retries);
    pass(&mut world, 21);
    exit(&mut world, 0, 3);
    edit(&mut world, new_image);
    world.change("web", ServiceChange::Rollback).expect("accepted");
    world.automate();
    pass(&mut world, 60);
    world.expect("web", "0 running m1");
    expect_problem(&world, Some(Failed));
    exit(&mut world, 0, 0);
    expect_problem(&world, None);
}

#[test]
fn run_that_outlasts_an_update_has_its_own_outcome() {
    for (code, problem) in [(0, None), (3, Some(Failed))] {
        let mut world = without_history();
        pass(&mut world, 21);
        edit(&mut world, new_image);
        exit(&mut world, 0, code);
        expect_problem(&world, problem);
    }
}

#[test]
fn run_is_stopped_at_its_limit_across_updates_and_elections() {
    for is_disturbed in [false, true] {
        let mut world = every_minute("timeout=30s");
        pass(&mut world, 21);
        if is_disturbed {
            edit(&mut world, new_image);
            world.automate();
        }
        pass(&mut world, 28);
        world.expect("web", "0 running m1");
        pass(&mut world, 2);
        world.expect("web", "0 shutdown m1");
        pass(&mut world, 30);
        world.expect("web", "0 shutdown m1 | 0 running m1");
        expect_problem(&world, Some(TimedOut));
    }
}

#[test]
fn endless_run_is_a_problem_under_every_rule() {
    for (labels, seconds, kind) in [
        ("overlap=skip", 85, Hung),
        ("overlap=queue", 85, Hung),
        ("overlap=replace", 85, Interrupted),
        ("timeout=1h", 205, Skipped),
    ] {
        let mut world = every_minute(labels);
        pass(&mut world, seconds - 10);
        expect_problem(&world, None);
        pass(&mut world, 10);
        expect_problem(&world, Some(kind));
        exit(&mut world, 0, 0);
        expect_problem(&world, None);
    }
}

#[test]
fn run_without_a_node_is_a_problem() {
    let mut world = every_minute("");
    world.drain("m1");
    pass(&mut world, 85);
    expect_problem(&world, Some(Unplaced));
}

#[test]
fn unchanged_job_keeps_its_retries_through_an_update() {
    let mut world = every_minute("");
    pass(&mut world, 21);
    edit(&mut world, |_| ());
    exit(&mut world, 0, 3);
    pass(&mut world, 10);
    world.expect("web", "0 failed m1 | 0 running m1");
}

#[test]
fn cronjob_outlasts_a_deploy_but_not_scaling_to_zero() {
    let mut world = running_cronjob();
    edit(&mut world, |spec| {
        model::object::status_label::take(spec);
        spec.mode = ServiceMode::replicated(0);
    });
    world.expect("web", "1 running m1");
    edit(&mut world, |spec| spec.mode = ServiceMode::replicated(0));
    expect_problem(&world, Some(Interrupted));
}

#[test]
fn failed_cronjob_is_reported_until_a_run_succeeds() {
    let mut world = running_cronjob();
    exit(&mut world, 1, 3);
    pass(&mut world, 70);
    expect_problem(&world, Some(Failed));
    exit(&mut world, 1, 0);
    expect_problem(&world, None);
}

#[test]
fn restored_schedule_waits_for_its_time() {
    for (mut old, task) in [(every_minute(""), "0 running m1"), (running_cronjob(), "1 running m1")]
    {
        pass(&mut old, 21);
        let mut new = TestCluster::with_workers(0);
        new.automate();
        let (backup, context) = (crate::backup::take(&old.state), Context::simulated(new.now));
        let plan = restore(&new.state, &backup, RestoreMode::Refuse, Jobs::Leave, context);
        for admitted in plan.expect("accepted").batches {
            commit(&mut new, admitted.into_batch());
        }
        pass(&mut new, 19);
        new.expect("web", "");
        pass(&mut new, 2);
        new.expect("web", task);
    }
}

#[test]
fn time_limit_below_level_3_is_refused() {
    let spec = Box::new(ServiceSpec::clone(&service(&every_minute("timeout=1h")).spec));
    let mut world = TestCluster::at_level(FeatureLevel::V2, 0);
    let refused =
        world.client(Command::CreateService { spec, registry_auth: None, is_held: false });
    assert!(refused.expect_err("too new").to_string().contains("time limits"));
}

#[test]
fn run_whose_exit_code_is_still_to_come_is_no_problem() {
    let mut world = every_minute("");
    pass(&mut world, 21);
    let task = world.newest("web", 0);
    let why = model::legacy_status::PROCESS_ENDED;
    let report = model::wire::session::TaskReport {
        task: task.id,
        state: task.status.state,
        at: world.now,
        message: model::legacy_status::not_ready_message(why),
        not_ready: Some(why.to_owned()),
        error: String::new(),
        container: task.status.container.clone(),
        ports: Vec::new(),
    };
    let node = task.node.expect("placed");
    world.client(Command::Report { node, statuses: vec![report] }).expect("accepted");
    assert!(world.newest("web", 0).status.is_unready());
    expect_problem(&world, None);
}
