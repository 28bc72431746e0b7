//! Tests of what is announced while a service keeps crashing, and afterwards.

use super::*;

#[test]
fn third_crash_is_announced_and_a_new_version_ends_it() {
    let mut site = Site::new("");
    for crash in 1..=6 {
        site.world.kill("web", 1, 137);
        site.run(80, IDLE);
        assert_eq!(site.status().health == ClusterHealth::Warning, crash >= 3);
        site.controllers = Controllers::default();
    }
    site.expect_notice("web has crashed 3 times");
    edit(&mut site.world, new_image);
    site.run(60, IDLE);
    site.expect_notice("RESOLVED");
}

#[test]
fn crashes_are_not_called_resolved_after_a_short_pause_or_by_a_new_leader() {
    let mut site = Site::new("");
    for _ in 0..4 {
        site.world.kill("web", 1, 1);
        site.run(25, IDLE);
    }
    assert!(site.messages.concat().contains("CRITICAL: web"), "{:?}", site.messages);
    site.run(180, IDLE);
    site.controllers = Controllers::default();
    site.run(240, IDLE);
    assert!(!site.messages.concat().contains("RESOLVED"), "{:?}", site.messages);
    site.run(600, IDLE);
    assert!(site.messages.concat().contains("RESOLVED"), "{:?}", site.messages);
}

#[test]
fn end_of_a_second_crash_loop_raises_no_alarm_and_hides_no_third() {
    for has_new_leader in [false, true] {
        let mut site = Site::new("");
        for _ in 0..3 {
            site.world.kill("web", 1, 1);
            site.run(80, GOOD);
        }
        site.expect_notice("WARNING: web has crashed 3 times");
        for round in 0..3 {
            for _ in 0..8 {
                site.world.kill("web", 1, 1);
                site.run(25, BROKEN);
            }
            assert!(site.messages.concat().contains("CRITICAL"), "{round}: {:?}", site.messages);
            site.messages.clear();
            while site.world.running("web").is_empty() {
                site.run(5, BROKEN);
            }
            if has_new_leader {
                site.controllers = Controllers::default();
            }
            site.run(20, BROKEN);
            site.run(200, GOOD);
            let all = std::mem::take(&mut site.messages).concat();
            assert!(!all.contains("CRITICAL"), "{round} {has_new_leader}: {all}");
        }
    }
}

#[test]
fn third_oom_kill_of_a_worker_process_is_announced() {
    let mut site = Site::new("");
    for kills in 1..=4 {
        let task = site.world.newest("web", 1);
        site.world.describe(&task, |container| container.oom_kills = kills);
        site.run(80, IDLE);
        assert_eq!(site.status().health == ClusterHealth::Warning, kills >= 3);
    }
    site.expect_notice("for lack of memory 3 times");
    site.run(600, IDLE);
    site.expect_notice("RESOLVED");
}

#[test]
fn oom_kills_and_their_failed_requests_are_one_problem() {
    let mut site = Site::new("");
    for kills in 1..=3 {
        let task = site.world.newest("web", 1);
        site.world.describe(&task, |container| container.oom_kills = kills);
        site.run(25, BROKEN);
    }
    let (effects, causes): (Vec<_>, Vec<_>) =
        site.status().problems.into_iter().partition(|it| !it.cause.is_empty());
    assert_eq!((causes.len(), effects.len()), (1, 1), "{causes:?}");
    assert!(causes[0].summary.contains("lack of memory"), "{causes:?}");
}
