//! Tests of schedules. Time begins 20 s before a full minute.

use model::Millis;
use model::object::AutomationStatus;

use super::*;
use crate::automation::admit;
use crate::test_kit::web;

pub(super) fn every_minute(labels: &str) -> TestCluster {
    let job = web(1).replace("Replicated", "ReplicatedJob").replace("Replicas", "MaxConcurrent");
    cluster_with(labelled(&job, "swarmctl.schedule.", &format!("cron=* * * * *;{labels}")))
}

#[test]
fn a_job_runs_on_time_and_not_when_it_is_deployed_or_updated() {
    let mut world = every_minute("");
    pass(&mut world, 19);
    world.expect("web", "");
    pass(&mut world, 1);
    edit(&mut world, new_image);
    world.expect("web", "0 running m1");
    world.kill("web", 0, 0);
    pass(&mut world, 59);
    world.expect("web", "0 complete m1");
    pass(&mut world, 1);
    world.expect("web", "0 complete m1 | 0 running m1");
}

#[test]
fn each_overlap_rule_holds_with_and_without_an_election() {
    for (rule, during, after) in [
        ("skip", "0 running m1", "0 complete m1"),
        ("queue", "0 running m1", "0 complete m1 | 0 running m1"),
        ("replace", "0 shutdown m1 | 0 running m1", "0 shutdown m1 | 0 complete m1"),
    ] {
        for election in [false, true] {
            let mut world = every_minute(&format!("overlap={rule}"));
            pass(&mut world, 90);
            world.expect("web", during);
            world.kill("web", 0, 0);
            if election {
                world.automate();
            }
            pass(&mut world, 5);
            world.expect("web", after);
        }
    }
}

#[test]
fn an_outage_is_made_up_by_one_run_unless_it_is_too_late() {
    for (labels, runs) in [("", 1), ("catch_up=45s", 1), ("catch_up=30s", 0)] {
        let mut world = every_minute(labels);
        world.break_image("web:1", 0);
        world.now = world.now + Millis::from_secs(600);
        world.automate();
        pass(&mut world, 10);
        assert_eq!(service(&world).iteration(), runs, "{labels}");
        let message = AutomationStatus::of(&service(&world)).message;
        assert_eq!(
            message.contains("late") && message.contains("9 skipped"),
            runs == 1,
            "{message}"
        );
    }
}

#[test]
fn history_is_bounded_and_a_pause_is_not_made_up() {
    let mut world = every_minute("history=2");
    world.break_image("web:1", 0);
    pass(&mut world, 300);
    assert_eq!((service(&world).iteration(), world.state.tasks().len()), (5, 3));
    for (paused, seconds) in [("true", 180), ("false", 5)] {
        edit(&mut world, |spec| {
            drop(spec.labels.insert("swarmctl.schedule.paused".into(), paused.into()))
        });
        pass(&mut world, seconds);
    }
    assert_eq!(world.newest("web", 0).job_iteration, 5);
}

#[test]
fn labels_of_swarm_cronjob_work_once_it_is_gone() {
    let labels = "enable=true;schedule=0 * * * * *;replicas=2";
    let mut world = cluster_with(labelled(&web(0), "swarm.cronjob.", labels));
    world.create(&web(1).replace("web", "swarm-cronjob"));
    pass(&mut world, 30);
    world.remove("swarm-cronjob");
    pass(&mut world, 49);
    world.expect("web", "");
    pass(&mut world, 1);
    world.expect("web", "1 running m1 | 2 running m1");
}

#[test]
fn labels_of_swarm_cronjob_that_are_not_understood_only_warn() {
    for labels in ["enable=true;schedule=sometimes", "enable=true;schedule=@daily;replicas=0"] {
        let mut spec = labelled(&crate::test_kit::web(1), "swarm.cronjob.", labels);
        assert_eq!(
            admit(&crate::State::default(), &mut spec, None).expect("accepted").warnings.len(),
            1
        );
        cluster_with(spec).expect("web", "1 running m1");
    }
}
