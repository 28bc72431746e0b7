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
        let (labels, container) =
            (json!({model::spec::DIALECT_LABEL: "compose"}), json!({"Image": "one"}));
        json!({"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": container}})
    };
    let services = [plain("app"), plain("worker")];
    let mut rig = with_database().deploy(&services).done();
    let request = serde_json::from_value(json!({"Services": services})).expect("a stack");
    let deploy = |world: &TestCluster, stale: Option<&[&str]>| {
        let moved = stale.map(|hosts| stack::MovedTag {
            node: world.node("m1"),
            image_id: "sha256:2".into(),
            is_current: false,
            is_pulled: false,
            stale: hosts.iter().map(|it| world.node(it)).collect(),
        });
        let moved_tags = moved.map(|it| ("one".to_owned(), it)).into_iter().collect();
        let options = DeployOptions { moved_tags, ..DeployOptions::default() };
        stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now))
    };
    let refusal = deploy(&rig.world, Some(&["w1"])).expect_err("a stale node").to_string();
    assert!(refusal.contains("new image on m1, but another on w1"), "{refusal}");
    let plan = deploy(&rig.world, Some(&[])).expect("valid");
    let replaced = plan.changes.iter().filter(|it| it.replaced_tasks.iter().flatten().count() == 1);
    assert_eq!((plan.revision, replaced.count()), (Some(2), 2));
    let _ = rig.world.entry(plan.batch.expect("a change").into_batch());
    for stale in [None, Some(&[][..])] {
        assert!(deploy(&rig.world, stale).expect("valid").batch.is_none());
    }
}
