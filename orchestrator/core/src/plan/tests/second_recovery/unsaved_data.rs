//! Data that no snapshot has is found again, or named.

use super::*;

#[test]
fn data_without_a_record_is_found_again_or_named() {
    // The backup saw a directory from time 1, with a file from time 5.
    for (is_read_only, created, written, is_back) in [
        (false, 1, 9, true),
        (false, 7, 5, true),
        (false, 7, 9, false),
        (true, 7, 5, true),
        (true, 7, 9, false),
        (true, 7, 2, false),
    ] {
        let mut world = new_cluster(&[]);
        let task = serde_json::json!({"ContainerSpec": {"Image": "app:1", "Mounts": [volume(is_read_only)]}});
        let spec =
            serde_json::json!({"Name": "site", "Mode": {"Global": {}}, "TaskTemplate": task});
        world.create(&spec.to_string());
        scan(&mut world, &[]);
        let found = |created, written: u64| {
            let usage = Some(DiskUsage { bytes: 1, last_write: Some(Timestamp(written * 1_000)) });
            let copy = InspectedCopy {
                content: Data,
                generation: None,
                created: Some(Timestamp(created)),
                usage,
            };
            let mut all = BTreeMap::from(["m1", "w2"].map(|it| (world.node(it), BTreeMap::new())));
            all.insert(world.node("w1"), BTreeMap::from([(name(), copy)]));
            all
        };
        let (state, census) = (&world.state, unsaved::Census::of(&world.state));
        assert_eq!(census.list(state, &BTreeMap::new(), &BTreeMap::new()).len(), 3, "no answers");
        let saved = census.list(state, &found(1, 5), &BTreeMap::new());
        assert_eq!(saved.len(), 1);
        let now = found(created, written);
        let passes = |it: &UnsavedData| {
            unsaved::problem(state, it, Timestamp(6), &now).expect("answered").is_none()
        };
        assert_eq!(passes(&saved[0]), is_back);
        let unseen = UnsavedData { created: None, last_write: None, ..saved[0].clone() };
        assert_eq!(passes(&unseen), created == 1);
        assert!(unsaved::problem(state, &saved[0], Timestamp(6), &BTreeMap::new()).is_err());
    }
}

#[test]
fn anonymous_volume_is_listed_only_if_it_may_be_written() {
    let mut world = database(|_| first(8));
    let task = world.newest("db", 1);
    world.describe(&task, |it| it.anonymous_volumes = vec!["/notes".into()]);
    for (answer, count) in [(None, 1), (Some(vec![]), 0), (Some(vec!["/notes".to_owned()]), 1)] {
        let written = BTreeMap::from_iter(answer.map(|it| (task.id, it)));
        let saved =
            unsaved::Census::of(&world.state).list(&world.state, &BTreeMap::new(), &written);
        assert_eq!(saved.len(), count);
    }
}

#[test]
fn loss_is_accepted_only_after_it_was_named() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    disaster.saved.unsaved.push(UnsavedData {
        service: "db".into(),
        hostname: "w1".into(),
        name: name(),
        kind: UnsavedKind::Anonymous,
        created: None,
        last_write: None,
    });
    for (accepts, is_named) in [(true, true), (false, true), (true, false)] {
        disaster.accept_data_loss = accepts;
        assert_eq!(disaster.repeat().is_some(), is_named);
    }
    disaster.saved.unsaved[0].hostname = "w2".into();
    assert!(disaster.repeat().is_some(), "another loss");
}

#[test]
fn replica_vouches_for_a_global_services_volume_only_on_its_node() {
    let mut world = database(|_| first(8));
    let task = serde_json::json!({"ContainerSpec": {"Image": "app:1", "Mounts": [volume(false)]}});
    let spec = serde_json::json!({"Name": "spool", "Mode": {"Global": {}}, "TaskTemplate": task});
    world.create(&spec.to_string());
    let asked = unsaved::Census::of(&world.state).copies();
    assert_eq!(["w1", "w2"].map(|it| asked.contains_key(&world.node(it))), [false, true]);
}

#[test]
fn mount_that_a_host_has_noted_after_the_backup_is_named_until_it_is_used() {
    let copies = [("w1", Some(first(8)))];
    let mut disaster = Disaster::of(&copies);
    for (name, later, is_named) in [
        ("new", 0, false),
        ("data", 1, false),
        ("/var/log", 1, false),
        ("/f.db", 1, true),
        ("new", 1, true),
    ] {
        disaster.noted = Some(WrittenMount {
            service: "spool".into(),
            name: model::storage::VolumeName(name.into()),
            cluster: first(8).writer.cluster,
            at: disaster.saved.created_at.0 + model::Millis(later),
        });
        assert_eq!(disaster.repeat().is_some(), is_named, "{name}");
    }
    let mount = serde_json::json!({"Type": "volume", "Source": "new", "Target": "/d"});
    let task = serde_json::json!({"ContainerSpec": {"Image": "app:1", "Mounts": [mount]}});
    let spec = serde_json::json!({"Name": "spool", "Mode": {"Global": {}}, "TaskTemplate": task});
    disaster.world.create(&spec.to_string());
    assert_eq!(disaster.repeat(), None);

    let noted = WrittenMount { service: "db".into(), ..disaster.noted.clone().expect("a note") };
    let (state, node) = (&disaster.world.state, disaster.world.node("w2"));
    assert!(unsaved::is_unused(state, node, &noted), "another service does not vouch for it");
    let noted = WrittenMount { name: name(), ..noted };
    let empty = model::object::VolumeContent::Empty;
    for (content, written, is_named) in [(Data, 9, true), (Data, 1, false), (empty, 9, false)] {
        let usage = Some(DiskUsage { bytes: 1, last_write: Some(Timestamp(written)) });
        let copy = InspectedCopy { content, generation: None, created: None, usage };
        let problem = unsaved::unused_problem(state, node, &noted, Some(&copy), LAST_WRITE);
        assert_eq!(problem.is_some(), is_named);
    }
}

#[test]
fn saved_data_of_a_removed_service_is_named_and_comes_back_with_it() {
    let mut lost = database(|_| first(8));
    let spec = serde_json::to_string(&lost.state.service_named("db").expect("there").spec);
    lost.remove("db");
    lost.advance(model::Millis::from_secs(60));
    let mut disaster = Disaster::of(&[]);
    disaster.saved = Backup { cluster_id: "lost".into(), ..backup::take(&lost.state) };
    disaster.saved.volumes.iter_mut().for_each(|it| it.hostname = "gone".into());
    disaster.saved.volumes.iter_mut().for_each(|it| it.engine_id = "gone".into());
    let problems = disaster.plan().problems.concat();
    let error = disaster.run_until(|it| it.step.phase.is_final()).error.unwrap_or_default();
    assert!(error.contains("db was removed before"), "{error}");
    assert!(problems.contains("db was removed before"), "{problems}");
    disaster.world.create(&spec.expect("a spec"));
    disaster.plan();
    disaster.run_until(|it| it.step.phase == Installing);
}
