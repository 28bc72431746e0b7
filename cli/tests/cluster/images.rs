//! Images as deployed: tags that are pinned to digests, and registries that do not respond.

use orchestrator::api::ClusterApi as _;

use crate::world::TestCluster;

/// Three services of two images.
const FILE: &str = "\
services:
  api: {image: 'reg.example/api:1', deploy: {update_config: {monitor: 10ms}}}
  web: {image: 'reg.example/web', deploy: {update_config: {monitor: 10ms}}}
  web2: {image: 'reg.example/web', deploy: {update_config: {monitor: 10ms}}}
";

fn push(world: &TestCluster, image: &str, letter: char) {
    let mut registries = world.engine.registries.lock().expect("no panic");
    registries.digests.insert(image.to_owned(), letter);
}

fn asked(world: &TestCluster) -> Vec<String> {
    let asked = std::mem::take(&mut world.engine.registries.lock().expect("no panic").asked);
    let mut images: Vec<String> = asked.into_iter().map(|(image, _)| image).collect();
    images.sort();
    images
}

async fn image(world: &TestCluster, service: &str) -> String {
    let found = world.get(&format!("/services/{service}")).await;
    found["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].as_str().expect("an image").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tag_that_was_pushed_anew_is_rolled_out_and_one_that_was_not_changes_nothing() {
    let world = TestCluster::start(1);
    world.write("compose.yml", FILE);
    push(&world, "reg.example/api:1", 'a');
    push(&world, "reg.example/web:latest", 'b');
    world.ok("deploy shop --verify 0s").await;
    assert_eq!(asked(&world), ["reg.example/api:1", "reg.example/web:latest"], "each once");
    let first = format!("reg.example/web:latest@sha256:{}", "b".repeat(64));
    assert_eq!(image(&world, "shop_web").await, first);
    assert_eq!(image(&world, "shop_web2").await, first);
    let table = world.ok("service ls").await;
    assert!(table.contains("reg.example/web:latest") && !table.contains("sha256"), "{table}");
    let same = world.run("deploy shop --plan --detailed-exitcode").await;
    assert_eq!(same.code, 0, "{}", same.out);

    push(&world, "reg.example/web:latest", 'c');
    for (flag, changes) in [("never", 0), ("changed", 0), ("always", 3)] {
        asked(&world);
        let line = format!("deploy shop --plan --detailed-exitcode --resolve-image {flag}");
        let plan = world.run(&line).await;
        assert_eq!(plan.code, changes, "{flag}: {}", plan.out);
        assert_eq!(asked(&world).is_empty(), flag != "always", "{flag}");
    }
    let out = world.ok("deploy shop --verify 0s").await;
    assert!(out.contains("unchanged service  shop_api"), "{out}");
    assert!(out.contains("updated   service  shop_web  (image)"), "{out}");
    assert!(image(&world, "shop_web").await.ends_with('c'));
    world.ok("stack rollback shop --verify 0s").await;
    assert_eq!(image(&world, "shop_web").await, first, "a rollback is one to what ran");
}

#[tokio::test(flavor = "multi_thread")]
async fn unchecked_tag_lets_only_changes_of_other_services_pass() {
    let world = TestCluster::start(1);
    world.write("compose.yml", FILE);
    push(&world, "reg.example/web:latest", 'b');
    let done = world.run("deploy shop --verify 0s").await;
    assert_eq!(done.code, 0, "{}", done.err);
    assert_eq!(done.err.replace("note: --verify", "").matches("note: ").count(), 1, "{}", done.err);
    assert!(done.err.contains("no digest for reg.example/api:1: "), "{}", done.err);
    assert_eq!(image(&world, "shop_api").await, "reg.example/api:1");
    world.ok("deploy shop --verify 0s").await;

    world.engine.registries.lock().expect("no panic").digests.clear();
    let done = world.run("deploy shop --verify 0s").await;
    assert!(done.code == 1 && done.err.contains("for reg.example/web:latest: "), "{done:?}");
    let out = world.ok("deploy shop --resolve-image changed --verify 0s").await;
    assert!(!out.contains("updated"), "{out}");
    world.ok("deploy shop --plan").await;
    for line in ["deploy shop --plan --detailed-exitcode", "stack diff shop"] {
        let done = world.run(line).await;
        assert!(done.code == 1 && done.err.contains("could not be checked"), "{done:?}");
    }
    world.write("compose.yml", &FILE.replace("web2: {", "web2: {environment: [COMMIT=2], "));
    let done = world.run("deploy shop --verify 0s").await;
    assert!(done.code == 1 && done.err.contains("nothing was changed"), "{done:?}");
    world.write("compose.yml", &FILE.replace("api:1", "api:2"));
    let done = world.run("deploy shop --verify 0s").await;
    assert!(
        done.code == 0 && done.err.contains("warning: no digest for reg.example/web"),
        "{done:?}"
    );
    assert!(image(&world, "shop_web").await.ends_with('b'));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_is_pinned_when_it_is_made_and_when_its_image_changes() {
    let world = TestCluster::start(1);
    push(&world, "web:1", 'a');
    push(&world, "web:2", 'b');
    world.ok("service create --name web --verify 0s web:1").await;
    assert!(image(&world, "web").await.starts_with("web:1@sha256:a"));
    asked(&world);
    world.ok("service update --force --verify 0s web").await;
    assert!(asked(&world).is_empty(), "another change leaves the image");
    world.ok("service update --image web:2 --verify 0s web").await;
    assert!(image(&world, "web").await.starts_with("web:2@sha256:b"));
    world.ok("service update --image web:1 --no-resolve-image --verify 0s web").await;
    assert_eq!(image(&world, "web").await, "web:1");
}

#[tokio::test(flavor = "multi_thread")]
async fn logins_are_sent_when_asked_for_each_to_its_own_registry() {
    let world = TestCluster::start(1);
    let file = "services: {api: {image: 'a.example/api:1'}, web: {image: 'b.example/web:1'}}\n";
    world.write("compose.yml", file);
    // "ann:1", "bob:2"
    let logins =
        r#"{"auths":{"https://a.example":{"auth":"YW5uOjE="},"b.example":{"auth":"Ym9iOjI="}}}"#;
    world.write("config.json", logins);
    push(&world, "a.example/api:1", 'a');
    push(&world, "b.example/web:1", 'b');
    let kept = |service: &str| {
        let state = world.cluster.state();
        state.service_named(service).and_then(|service| service.registry_auth.clone())
    };
    world.ok("deploy shop --verify 0s").await;
    assert_eq!((kept("shop_api"), kept("shop_web")), (None, None));
    let out = world.ok("deploy shop --with-registry-auth --verify 0s").await;
    assert_eq!(out.matches("updated ").count(), 2, "{out}");
    let (api, web) = (kept("shop_api").expect("a login"), kept("shop_web").expect("a login"));
    assert_ne!(api, web);
    let out = world.ok("deploy shop --with-registry-auth --verify 0s").await;
    assert_eq!(out.matches("updated ").count(), 0, "{out}");
    let registries = world.engine.registries.lock().expect("no panic");
    let asked: Vec<_> = registries.asked.iter().rev().take(2).map(|(_, login)| login).collect();
    assert!(asked.iter().all(|login| login.is_some()), "{asked:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_are_not_replaced_merely_to_write_a_digest() {
    let world = TestCluster::start(1);
    let file = |colour: &str| {
        format!("services: {{web: {{image: 'web:1', environment: {{COLOUR: {colour}}}}}}}\n")
    };
    world.write("compose.yml", &file("red"));
    world.ok("deploy shop --resolve-image never --verify 0s").await;
    push(&world, "web:1", 'a');
    world.engine.registries.lock().expect("no panic").running = Some('a');
    let out = world.ok("deploy shop --verify 0s").await;
    assert!(out.contains("unchanged service  shop_web"), "{out}");
    world.write("compose.yml", &file("blue"));
    world.ok("deploy shop --verify 0s").await;
    assert!(image(&world, "shop_web").await.starts_with("web:1@"), "it changes anyway");

    world.ok("service update --image web:1 --no-resolve-image --verify 0s shop_web").await;
    push(&world, "web:1", 'b');
    let out = world.ok("deploy shop --verify 0s").await;
    assert!(out.contains("updated   service  shop_web"), "another build: {out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn private_tag_is_checked_with_the_stored_login() {
    let world = TestCluster::start(1);
    world.write("compose.yml", "services: {api: {image: 'a.example/api:1'}}\n");
    world.write("config.json", r#"{"auths":{"a.example":{"auth":"YW5uOjE="}}}"#);
    push(&world, "a.example/api:1", 'a');
    world.ok("deploy shop --with-registry-auth -d").await;
    world.engine.registries.lock().expect("no panic").digests.clear();
    world.ok("deploy shop -d").await;
    assert!(image(&world, "shop_api").await.ends_with('f'));
    world.ok("service update -d --image a.example/api:1 shop_api").await;
    assert!(image(&world, "shop_api").await.ends_with('f'));
}
