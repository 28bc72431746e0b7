//! Tests of tasks whose engine says nothing.

use super::*;

fn state_after(one: &mut One, seconds: u64) -> (TaskState, bool) {
    one.now = one.now + Millis::from_secs(seconds);
    (one.state(), one.report().not_ready.is_some())
}

#[test]
fn task_ends_without_its_engine_only_when_its_process_is_gone() {
    let mut one = One::started(running(ContainerHealth::Unchecked));
    one.state();
    one.worker.engine_lost();
    one.worker.process_ended(task(1), 41, one.now);
    assert_eq!(state_after(&mut one, 3_600), (TaskState::Running, false));
    one.worker.process_ended(task(1), 42, one.now);
    assert_eq!(state_after(&mut one, 1), (TaskState::Running, true));
    assert_eq!(state_after(&mut one, 29), (TaskState::Shutdown, false));
}

#[test]
fn restarted_container_serves_again() {
    let mut one = One::started(running(ContainerHealth::Unchecked));
    one.worker.process_ended(task(1), 42, one.now);
    assert_eq!(state_after(&mut one, 1), (TaskState::Running, true));
    one.see(ContainerPhase::Running { pid: 43, health: ContainerHealth::Unchecked });
    assert_eq!(state_after(&mut one, 60), (TaskState::Running, false));
}

#[test]
fn unstarted_task_is_given_up_unless_it_might_have_a_container() {
    for (has_listed, expected) in [(true, TaskState::Shutdown), (false, TaskState::Accepted)] {
        let mut one = One::new(Desired::Running);
        one.worker.has_listed = has_listed;
        one.worker.engine_lost();
        assert_eq!(one.state(), TaskState::Accepted);
        assert_eq!(state_after(&mut one, 30).0, expected);
    }
}
