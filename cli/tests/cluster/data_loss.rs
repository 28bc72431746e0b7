//! Commands that would leave a service without its data refuse, unless a flag accepts that.

use crate::world::TestCluster;

const SHORT: &str = "'./data:/d'";
const LONG: &str = "{type: bind, source: ./data, target: /d, bind: {create_host_path: true}}";

fn check_out(world: &TestCluster, name: &str, mount: &str) {
    std::fs::create_dir_all(world.path(name)).expect("a directory");
    let file = format!("services:\n  db:\n    image: demo/web:1\n    volumes: [{mount}]\n");
    world.write(&format!("{name}/s.yml"), &file);
}

async fn deployed_from_one(mount: &str) -> TestCluster {
    let world = TestCluster::start(1);
    check_out(&world, "one", mount);
    check_out(&world, "two", mount);
    world.ok("deploy s -c one/s.yml --verify 0s").await;
    world
}

async fn refused(world: &TestCluster, line: &str, harmless_way: &str) {
    let before = world.ok("service ls --format json").await + &world.ok("ps -q").await;
    let done = world.run(line).await;
    let (way, flag) = (done.err.find(harmless_way), done.err.find("--accept-data-loss"));
    assert!(done.code == 1 && way.is_some() && way < flag, "{line}: {done:?}");
    assert_eq!(world.ok("service ls --format json").await + &world.ok("ps -q").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_from_another_checkout_needs_the_flag() {
    for mount in [SHORT, LONG] {
        let world = deployed_from_one(mount).await;
        refused(&world, "deploy s -c two/s.yml", "one/data as the mount's source").await;
        refused(&world, "deploy s -c two/s.yml --plan", "one/data as the mount's source").await;
        assert!(world.run("stack diff s -c two/s.yml").await.out.contains("two/data"));
        world.ok("deploy s -c two/s.yml --accept-data-loss --verify 0s").await;
        world.ok("deploy s -c two/s.yml --verify 0s").await;
        refused(&world, "deploy s -c one/s.yml", "two/data as the mount's source").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_is_recognised_however_the_mount_is_written() {
    let world = TestCluster::start(1);
    let comment = format!("\n# {}", world.path("two/data").display());
    for (stack, rest) in [("global", "\n    deploy: {mode: global}"), ("commented", &comment)] {
        for name in ["one", "two"] {
            std::fs::create_dir_all(world.path(name)).expect("a directory");
            let file =
                format!("services:\n  db:\n    image: demo/web:1\n    volumes: [{SHORT}]{rest}\n");
            world.write(&format!("{name}/s.yml"), &file);
        }
        world.ok(&format!("deploy {stack} -c one/s.yml --verify 0s")).await;
        let line = format!("deploy {stack} -c two/s.yml");
        refused(&world, &line, "one/data as the mount's source").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_is_recognised_although_the_target_or_the_service_is_renamed() {
    let world = deployed_from_one(SHORT).await;
    for (name, target) in [("db", "/other"), ("postgres", "/d")] {
        let mount = format!("'./data:{target}'");
        world.write(
            "two/s.yml",
            &format!("services:\n  {name}:\n    image: demo/web:1\n    volumes: [{mount}]\n"),
        );
        refused(&world, "deploy s -c two/s.yml --prune", "one/data as the mount's source").await;
    }
    world.ok("stack rm s").await;
    refused(&world, "deploy s -c two/s.yml", "one/data as the mount's source").await;
    world.ok("deploy other -c two/s.yml --verify 0s").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_service_is_recognised_whatever_its_mode_and_path() {
    let world = TestCluster::start(1);
    for (stack, source, mode) in [
        ("global", "./g", "global"),
        ("upwards", "../u", "replicated"),
        ("slots", "./s{{.Task.Slot}}", "replicated"),
    ] {
        for (checkout, name) in [("one", "db"), ("two", "redis")] {
            std::fs::create_dir_all(world.path(&format!("{checkout}/sub"))).expect("a directory");
            let service = format!(
                "{{image: 'demo/web:1', volumes: ['{source}:/d'], deploy: {{mode: {mode}}}}}"
            );
            world.write(
                &format!("{checkout}/sub/s.yml"),
                &format!("services: {{{name}: {service}}}"),
            );
        }
        world.ok(&format!("deploy {stack} -c one/sub/s.yml --verify 0s")).await;
        refused(
            &world,
            &format!("deploy {stack} -c two/sub/s.yml --prune"),
            "as the mount's source",
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_service_that_may_have_been_of_the_stack_counts() {
    let world = TestCluster::start(1);
    ["one", "two"].into_iter().for_each(|name| check_out(&world, name, SHORT));
    world.ok("deploy shop_staging -c one/s.yml --verify 0s").await;
    world.ok("stack rm shop_staging").await;
    refused(&world, "deploy shop -c two/s.yml", "one/data as the mount's source").await;
    world.ok("deploy shop -c two/s.yml --accept-data-loss --verify 0s").await;
    world.ok("stack rm shop").await;
    world.ok("deploy shop_staging -c one/s.yml --verify 0s").await;
    world.ok("stack rm shop_staging").await;
    world.ok("deploy shop -c two/s.yml --verify 0s").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn path_from_an_env_file_that_the_other_checkout_lacks_needs_the_flag() {
    let world = TestCluster::start(1);
    ["one", "two"].into_iter().for_each(|it| check_out(&world, it, "'${DB_DATA:-./data}:/d'"));
    world.write("one/.env", "DB_DATA=./postgres\n");
    world.ok("deploy s -c one/s.yml --verify 0s").await;
    refused(&world, "deploy s -c two/s.yml", "one/postgres as the mount's source").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn release_directories_may_link_to_one_place() {
    let world = TestCluster::start(1);
    std::fs::create_dir_all(world.path("shared")).expect("a directory");
    world.write("shared/rows", "1");
    for name in ["one", "two"] {
        check_out(&world, name, SHORT);
        let link = world.path(&format!("{name}/data"));
        std::os::unix::fs::symlink(world.path("shared"), link).expect("a link");
        world.ok(&format!("deploy s -c {name}/s.yml --verify 0s")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn single_file_is_data_unless_it_is_configuration() {
    let world = TestCluster::start(1);
    for (stack, file, is_data) in [("data", "app.db", true), ("settings", "app.conf", false)] {
        for name in ["one", "two"] {
            check_out(&world, name, &format!("'./{file}:/app/{file}'"));
            world.write(&format!("{name}/{file}"), "x");
        }
        world.ok(&format!("deploy {stack} -c one/s.yml --verify 0s")).await;
        let line = format!("deploy {stack} -c two/s.yml --verify 0s");
        if is_data {
            refused(&world, &line, "one/app.db as the mount's source").await;
            world.ok("scale data_db=0").await;
            refused(&world, &line, "one/app.db as the mount's source").await;
        } else {
            world.ok(&line).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_stack_keeps_its_checkout() {
    let world = deployed_from_one(SHORT).await;
    world.ok("stack rm s").await;
    refused(&world, "deploy s -c two/s.yml", "one/data as the mount's source").await;
    world.ok("deploy s -c one/s.yml --verify 0s").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn mount_that_was_edited_is_deployed() {
    let world = deployed_from_one(SHORT).await;
    let old = format!("'{}:/d'", world.path("one/data").display());
    let absolute = LONG.replace("./data", "/srv/data");
    for mount in [&old, "'./other:/d'", SHORT, &absolute] {
        check_out(&world, "two", mount);
        world.ok("deploy s -c two/s.yml --verify 0s").await;
    }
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
