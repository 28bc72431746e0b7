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
