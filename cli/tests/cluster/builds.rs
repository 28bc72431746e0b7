//! Files with `build:` in commands that do not build.

use crate::world::TestCluster;

/// `web` with this source, and a worker with this image.
fn file(web: &str, worker: &str) -> String {
    let deploy = "deploy: {update_config: {monitor: 10ms}}";
    format!("services:\n  web: {{{web}, {deploy}}}\n  worker: {{{worker}, {deploy}}}\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn unbuilt_service_is_checked_and_planned_but_not_deployed() {
    let world = TestCluster::start(1);
    world.write("compose.yml", &file("build: .", "image: shop-web"));
    let shown = world.ok("config").await;
    assert!(shown.contains("build:") && !shown.contains("not-built"), "{shown}");
    assert!(world.ok("config --specs --stack shop").await.contains("shop-web:not-built"));
    for (line, code) in [("deploy shop --plan", 0), ("stack diff shop", 1), ("deploy shop", 2)] {
        let done = world.run(line).await;
        assert!(done.code == code && done.err.contains("--build"), "{line}: {}", done.err);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_without_flag_keeps_running_build() {
    let world = TestCluster::start(1);
    let image = model::built_image::name("shop-web", &"0".repeat(64));
    let built = format!("image: '{image}', pull_policy: never");
    world.write("compose.yml", &file(&built, &built));
    world.ok("deploy shop --verify 0s").await;
    world.write("compose.yml", &file("build: .", "image: shop-web"));
    world.ok("stack diff shop").await;
    let out = world.ok("deploy shop --verify 0s").await;
    assert_eq!(out.matches("unchanged service").count(), 2, "{out}");
}
