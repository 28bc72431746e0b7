//! Commands that would leave a service without its data refuse, unless a flag accepts that.

use crate::world::TestCluster;

async fn refused(world: &TestCluster, line: &str, harmless_way: &str) {
    let before = world.ok("service ls --format json").await + &world.ok("ps -q").await;
    let done = world.run(line).await;
    let (way, flag) = (done.err.find(harmless_way), done.err.find("--accept-data-loss"));
    assert!(done.code == 1 && way.is_some() && way < flag, "{line}: {done:?}");
    assert_eq!(world.ok("service ls --format json").await + &world.ok("ps -q").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn rebalance_by_name_parts_a_task_from_its_data_only_with_consent() {
    for (label, flag) in
        [("swarmctl.local-volumes=move", ""), ("other=label", "--accept-data-loss")]
    {
        let world = TestCluster::start(1);
        world.ok("rebalance --auto off").await;
        world.ok("node update --availability pause w1").await;
        for name in ["db", "db2"] {
            let mount = format!("--mount type=volume,src={name},dst=/d");
            world.ok(&format!("service create --name {name} {mount} --verify 0s demo/web:1")).await;
        }
        world.ok("node update --availability active w1").await;
        refused(&world, "rebalance db", "swarmctl volume move db w1 --from m1").await;
        world.ok(&format!("service update --label-add {label} --verify 0s db")).await;
        world.ok(&format!("rebalance db {flag} --verify 0s")).await;
        assert_ne!(world.ok("service ps --running -q --filter node=w1 db").await, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rebalance_moves_the_tasks_without_data() {
    let world = TestCluster::start(1);
    world.ok("rebalance --auto off").await;
    world.ok("node update --availability pause w1").await;
    for service in ["db --mount type=volume,src=db,dst=/d", "web"] {
        world
            .ok(&format!("service create --replicas 2 --verify 0s --name {service} demo/web:1"))
            .await;
    }
    world.ok("node update --availability active w1").await;
    let done = world.run("rebalance db web --verify 0s").await;
    assert!(done.code == 1 && done.err.contains("not moved: db."), "{done:?}");
    assert_ne!(world.ok("service ps --running -q --filter node=w1 web").await, "");
    assert_eq!(world.ok("service ps --running -q --filter node=w1 db").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_specs_part_a_service_from_its_data_only_with_consent() {
    let world = TestCluster::start(0);
    for name in ["a", "b"] {
        let file = format!(
            "services: {{db: {{image: 'demo/web:1', volumes: ['{name}:/d']}}}}\nvolumes: {{{name}: {{}}}}"
        );
        world.write(&format!("{name}.yml"), &file);
    }
    world.ok("deploy s -c a.yml --verify 0s").await;
    world.ok("backup first.json").await;
    refused(&world, "deploy s -c b.yml --plan", "name: s_a").await;
    assert!(world.run("stack diff s -c b.yml").await.out.contains("s_b"));
    for (line, way) in [
        ("deploy s -c b.yml", "name: s_a"),
        ("restore --replace first.json", "name: s_b"),
        ("deploy s -c b.yml", "name: s_a"),
        ("stack rollback s --to 1", "name: s_b"),
        ("service update --mount-add type=volume,src=c,dst=/d s_db", "name: s_a"),
        ("service rollback s_db", "name: c"),
    ] {
        refused(&world, line, way).await;
        world.ok(&format!("{line} --accept-data-loss --verify 0s")).await;
    }
}
