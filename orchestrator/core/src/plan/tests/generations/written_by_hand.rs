//! Copies that something outside of the cluster writes to, which changes no generation.

use model::wire::inventory::VolumeReport;

use super::*;

#[test]
fn known_copy_needs_a_choice_only_if_it_is_written_to_after_the_stop() {
    for (has_stamp, is_later) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut world = database(|it| written_on(it, "w1", begun(1, 2)));
        let own = written_on(&world, "w1", begun(1, 2));
        let copied = has_stamp.then(|| Generation { is_copied: true, ..own.clone().of_snapshot() });
        let copies = [("w1", Some(own)), ("w2", copied.clone())];
        list(&mut world, &copies);
        let earlier = world.state.clock();
        scale(&mut world, 0);
        let modified = Some(if is_later { world.state.clock() + Millis(1) } else { earlier });
        let inventory = Inventory {
            scan: world.state.volume_scan().number,
            engine_id: Some("w2".to_owned()),
            volumes: [(name(), VolumeReport { modified, ..Data.into() })].into(),
            generations: [(name(), copied)].into(),
            ..Inventory::default()
        };
        let entry = world.state.inventory_changes(world.node("w2"), &inventory);
        assert_eq!(entry.is_some(), is_later);
        entry.into_iter().for_each(|it| drop(world.propose(it).expect("written")));
        scale(&mut world, 1);
        list(&mut world, &copies);
        assert_eq!(world.running("db").is_empty(), is_later, "{}", world.show("db"));
    }
}

#[test]
fn old_copy_needs_a_choice_if_it_is_written_to_after_the_stop() {
    for chosen in ["w1", "w2"] {
        let (first, second) = (begun(1, 2), moved(begun(1, 2)));
        let mut world = database(|_| second.clone());
        let copies = [("w1", Some(second.clone())), ("w2", Some(retired(first)))];
        list(&mut world, &copies);
        scale(&mut world, 0);
        let modified = Some(world.state.clock() + Millis(1));
        let inventory = Inventory {
            scan: world.state.volume_scan().number,
            engine_id: Some("w2".to_owned()),
            volumes: [(name(), VolumeReport { modified, ..Data.into() })].into(),
            ..Inventory::default()
        };
        let entry = world.state.inventory_changes(world.node("w2"), &inventory);
        world.propose(entry.expect("news")).expect("written");
        scale(&mut world, 1);
        list(&mut world, &copies);
        assert!(why(&world).contains("has different copies"), "{}", world.show("db"));
        choose(&mut world, chosen);
        list(&mut world, &copies);
        assert_eq!(world.running("db"), format!("1 running {chosen}"));
    }
}

#[test]
fn stale_copy_waits_for_a_choice_or_the_original_also_after_a_stop() {
    for (is_stopped, is_put_back) in [(false, false), (true, false), (false, true), (true, true)] {
        let mut world = database(|it| written_on(it, "w1", begun(1, 4)));
        let original = written_on(&world, "w1", begun(1, 4));
        let mut stale = Generation { is_copied: true, ..original.clone().of_snapshot() };
        list(&mut world, &[("w1", Some(stale.clone()))]);
        (stale.is_stale, stale.timeline.marks) = (true, 1);
        if is_stopped {
            scale(&mut world, 0);
            scale(&mut world, 1);
            list(&mut world, &[("w1", Some(stale.clone()))]);
        } else {
            list(&mut world, &[("w1", Some(stale.clone()))]);
            crash(&mut world);
        }
        assert!(why(&world).contains("was replaced while a task ran"), "{}", world.show("db"));
        if !is_put_back {
            choose(&mut world, "w1");
        }
        list(&mut world, &[("w1", Some(if is_put_back { original } else { stale }))]);
        assert_eq!(world.running("db"), "1 running w1");
    }
}
