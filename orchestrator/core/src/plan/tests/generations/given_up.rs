//! What follows once a user has given a copy up.

use super::*;
use crate::refusal::Refusal;

/// `db` has moved from `w2` to `w1`.
fn after_a_move() -> TestCluster {
    let current = moved(begun(1, 2));
    let mut world = database(|_| current.clone());
    list(&mut world, &[("w1", Some(current)), ("w2", Some(retired(begun(1, 2))))]);
    world
}

fn snapshot_of(generation: Generation) -> BackupSnapshot {
    BackupSnapshot { generations: [(name().0, generation.of_snapshot())].into(), ..snapshot() }
}

#[test]
fn restore_after_an_empty_start_passes_over_no_later_copy_or_snapshot() {
    let mut world = after_a_move();
    world.silence("w1");
    world.advance(Millis::from_secs(60));
    let id = world.node("w1");
    world.client(Command::RemoveNode { id, force: Force::Yes }).expect("removed");
    let old = ("w2", "data", Data, Some(retired(begun(1, 2))));
    list_all(&mut world, std::slice::from_ref(&old));
    assert_eq!(world.running("db"), "1 running m1");

    let own = snapshot_of(begun(1, 2));
    let other = BackupSnapshot {
        subject: "worker.1".into(),
        time: model::api::Moment(own.time.0 + Millis(1)),
        ..own.clone()
    };
    let anew = written_on(&world, "m1", begun(2, 1));
    for (content, generation) in [(Empty, None), (Data, Some(anew))] {
        list_all(&mut world, &[old.clone(), ("m1", "data", content, generation)]);
        let (state, request) = (&world.state, Default::default());
        let target = &requests::targets(state, "db").expect("a target")[0];
        let spec = volumes::restores::to_restore(state, Some(target), "vault", &own, &request);
        assert!(spec.is_err_and(|it| it.to_string().contains("w2 still has a copy")));
        let later =
            volumes::restores::check_later_snapshots(state, target, &[name()], &own, [&other]);
        assert!(later.is_err_and(|it| it.contains("worker.1 has a later snapshot")));
    }
}

fn refusal_of_restore(world: &TestCluster) -> String {
    let (state, own) = (&world.state, snapshot_of(begun(1, 2)));
    let target = &requests::targets(state, "db").expect("a target")[0];
    let spec =
        volumes::restores::to_restore(state, Some(target), "vault", &own, &Default::default());
    let refusal = spec.expect_err("there is a later copy");
    let choice = Refusal::Conflict("choose one".into());
    let [same, longer] = [refusal.clone(), choice]
        .map(|it| volumes::restores::name_later_copy(state, target, [&own], it).to_string());
    assert_eq!((&same, longer), (&refusal.to_string(), format!("choose one. {same}")));
    same
}

#[test]
fn restore_passes_over_no_later_copy_whose_host_is_down() {
    let mut world = after_a_move();
    world.silence("w1");
    world.silence("w2");
    world.advance(Millis::from_secs(60));
    let refusal = refusal_of_restore(&world);
    assert!(refusal.starts_with("w2 still has") && refusal.contains("not ready"), "{refusal}");
}

#[test]
fn restore_after_an_empty_start_names_a_forgotten_copy_that_is_at_hand() {
    let mut world = after_a_move();
    let node = world.node("w1");
    world.update("db", |it| {
        it.task_template.placement.get_or_insert_default().constraints =
            vec!["node.role==manager".into()];
    });
    world.propose(Command::ForgetVolume { name: name(), node }).expect("forgotten");
    let copies = [
        ("w1", Some(moved(begun(1, 2)))),
        ("w2", Some(retired(begun(1, 2)))),
        ("m1", Some(written_on(&world, "m1", begun(2, 1)))),
    ];
    list(&mut world, &copies[..2]);
    assert_eq!(world.running("db"), "1 running m1");
    list(&mut world, &copies);
    let refusal = refusal_of_restore(&world);
    assert!(refusal.contains("volume use data --node w1"), "{refusal}");
}

#[test]
fn recovery_follows_the_restore_of_an_earlier_recovery_but_no_abandoned_branch() {
    let branch = |id| {
        let mut generation = begun(1, 2).branched(Id(id));
        generation.timeline.runs = 1;
        generation
    };
    let saved =
        Backup { cluster_id: "lost".into(), ..backup::take(&database(|_| branch(5)).state) };
    for (cluster, is_heir) in [(77, false), (78, true)] {
        let mut found = branch(6);
        found.writer.cluster = ClusterId(Id(cluster));
        let world = recovered(&saved, &[("w2", Some(found))]);
        let lost = recovery::heirs::lost_copies(&world.state).next().expect("that of w1");
        let heir =
            recovery::heirs::heir(&world.state, &saved, lost, Some(&snapshot_of(begun(1, 2))));
        assert_eq!(heir.is_some(), is_heir);
        let (_, remedy) = generations::doubt(&world.state, lost).expect("a choice");
        assert!(remedy.contains("volume use") && remedy.contains("volume restore"), "{remedy}");
    }
}

#[test]
fn idle_copy_that_is_plainly_older_prevents_no_move() {
    let current = moved(begun(1, 2));
    let mut world = database(|_| current.clone());
    list(&mut world, &[("w1", Some(current)), ("w2", Some(begun(1, 2)))]);
    let request =
        model::api::MoveRequest { name: "data".into(), to: "m1".into(), ..Default::default() };
    let spec = requests::to_move(&world.state, &request).expect("admitted").expect("a move");
    assert_eq!(requests::check(&world.state, &crate::command::VolumeChange::Begin(spec)), Ok(()));
}
