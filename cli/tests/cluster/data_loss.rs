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
