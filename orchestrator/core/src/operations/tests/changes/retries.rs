//! Deploys whose outcome depends on something outside of the specs, such as a dependency or a tag.

use super::*;

fn paused(labels: &Value) -> (Rig, [Value; 1]) {
    let spec = |image| {
        let mut spec = app(image);
        spec["Labels"] = labels.clone();
        [spec]
    };
    let mut rig = with_database().deploy(&spec("one")).done();
    rig.world.break_image("two", 1);
    let mut rig = rig.deploy(&spec("two"));
    rig.assert_fails(2, "rollout resume app");
    (rig, spec("two"))
}

#[test]
fn update_goes_on_without_a_restart_once_its_tasks_serve() {
    let (mut rig, _) = paused(&json!({}));
    rig.world.fix_image("two");
    rig.world.advance(Millis::from_secs(120));
    let task = rig.world.newest("app", 1).id;
    let rig = rig.repeat().done();
    assert_eq!(rig.world.newest("app", 1).id, task);
}

#[test]
fn plain_service_is_tried_again_while_it_still_fails() {
    let (rig, stack) = paused(&json!({model::spec::DIALECT_LABEL: "compose"}));
    let mut rig = rig.deploy(&stack).repeat();
    rig.assert_fails(3, "the update is paused");
    rig.world.fix_image("two");
    rig.deploy(&stack).repeat().done();
}

#[test]
fn plain_service_may_crash_while_its_changed_dependency_starts() {
    let stack = |image: &str| {
        let (labels, task) = (
            json!({model::spec::DIALECT_LABEL: "compose"}),
            |image| json!({"ContainerSpec": {"Image": image}}),
        );
        [
            json!({"Name": "index", "Labels": labels, "TaskTemplate": task(format!("index-{image}"))}),
            json!({
                "Name": "app", "Labels": labels, "TaskTemplate": task(image.to_owned()),
                "Mode": {"Replicated": {"Replicas": 2}}, "DependsOn": [{"Service": "index"}],
            }),
        ]
    };
    for recovers in [true, false] {
        let mut rig = with_database().deploy(&stack("one")).done();
        rig.world.break_image("two", 1);
        let mut rig = rig.deploy(&stack("two"));
        rig.run_until(|it| (1..=2).any(|slot| it.world.newest("app", slot).restarts.in_a_row > 2));
        if recovers {
            rig.world.fix_image("two");
            rig.done();
        } else {
            rig.assert_fails(2, "the update is paused");
        }
    }
}

#[test]
fn image_under_the_same_tag_is_a_revision_of_all_its_services() {
    let plain = |name| {
        let (labels, container) = (
            json!({model::spec::DIALECT_LABEL: "compose"}),
            json!({"Image": "one", "Engine": {"PullPolicy": "missing"}}),
        );
        json!({"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": container}})
    };
    let request = json!({"Services": [plain("app"), plain("worker")]});
    let request = serde_json::from_value(request).expect("a stack");
    let mut world = with_database().world;
    // The versions on m1 and the workers, whether they were pulled, and whether a container has another.
    for (versions, is_pulled, is_unused, expected) in [
        (["2", "1"], false, false, "have different images"),
        (["1", "1"], false, false, "revision 1"),
        (["1", "1"], false, false, "unchanged"),
        (["1", "2"], false, false, "have different images"),
        (["2", "2"], false, false, "revision 2"),
        (["2", "2"], false, true, "revision 3"),
        (["3", "4"], true, false, "keeps its tasks"),
        (["5", "5"], true, false, "revision 5"),
    ] {
        let image = |version: &str| {
            let (architecture, version) = ("amd64".to_owned(), version.to_owned());
            stack::TaggedImage { architecture, version, is_pulled, is_unused }
        };
        let found = ["m1", "w1", "w2"].map(|it| world.node(it)).into_iter();
        let found = found.zip([versions[0], versions[1], versions[1]].map(image));
        let tagged_images = [("one".to_owned(), found.collect())].into();
        let options = DeployOptions { tagged_images, ..DeployOptions::default() };
        let context = Context::simulated(world.now);
        let result = match stack::deploy(&world.state, "shop", &request, &options, context) {
            Err(refusal) => refusal.to_string(),
            Ok(stack::StackPlan { batch: None, .. }) => "unchanged".to_owned(),
            Ok(stack::StackPlan { batch: Some(batch), changes, revision, .. }) => {
                let _ = world.entry(batch.into_batch());
                world.advance(Millis::from_secs(30));
                match changes.iter().filter(|it| it.action != model::api::StackAction::Keep).count()
                {
                    2 => format!("revision {}", revision.expect("recorded")),
                    0 => "keeps its tasks".to_owned(),
                    _ => panic!("{changes:?}"),
                }
            }
        };
        assert!(result.contains(expected), "{versions:?}: {result}");
    }
}
