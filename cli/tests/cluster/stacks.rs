//! Stacks: deploy, diff against earlier revisions, and rollback.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use axum::extract::Request;
use axum::middleware;
use futures_util::stream;
use tokio::net::UnixListener;

use crate::world::{TestCluster, lines};

fn file(image: &str) -> String {
    format!(
        "services: {{web: {{image: 'demo/web:{image}', deploy: {{replicas: 2, update_config: {{monitor: 10ms}}}}}}}}\n"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn revisions_are_listed_compared_and_redeployed() {
    let world = TestCluster::start(1);
    for number in ["1", "2"] {
        world.write("compose.yml", &file(number));
        let out = world.ok("deploy shop --verify 0s").await;
        assert!(out.contains(&format!("stack shop is at revision {number}")), "{out}");
    }
    world.cluster.settle();
    let table = lines(&world.ok("stack history shop").await);
    assert_eq!(table[0], "REVISION DEPLOYED AUTHOR OUTCOME SERVICES CHANGES");
    assert!(
        table[1].starts_with("2 * ") && table[1].ends_with(" served 1 ~ shop_web"),
        "{table:?}"
    );
    assert_eq!(world.ok("stack history -q shop").await, "2\n1\n");
    assert!(world.ok("stack history shop 1").await.contains("\"demo/web:1\""));
    let between = world.run("stack diff shop --from 1 --to 2").await;
    assert_eq!(between.code, 1, "they differ: {}", between.err);
    let change = "image: \"demo/web:1\" -> \"demo/web:2\"";
    assert!(between.out.contains(change), "{}", between.out);
    let running = world.run("stack diff shop --to 1").await;
    assert!(running.code == 1 && running.out.contains("replaces shop_web.1"), "{}", running.out);
    assert_eq!(world.run("stack diff shop --to 2").await.code, 0, "that is what runs");
    let plan = world.ok("stack rollback shop --plan").await;
    assert!(plan.contains("\"demo/web:2\" -> \"demo/web:1\""), "{plan}");
    let out = world.ok("stack rollback shop --to 1 --verify 0s").await;
    assert!(out.contains("stack shop is at revision 3"), "{out}");
    let image = &world.get("/services/shop_web").await["Spec"]["TaskTemplate"]["ContainerSpec"];
    assert_eq!(image["Image"], "demo/web:1");
    let table = lines(&world.ok("stack history shop").await);
    assert!(table[1].ends_with("rollback to 1; ~ shop_web"), "{table:?}");
    let wrong = world.run("stack rollback shop --to 9").await;
    assert_eq!(wrong.code, 1);
    assert!(wrong.err.contains("has no revision 9: 1 to 3 are kept"), "{}", wrong.err);
    let wrong = world.run("stack diff shop --from 1").await;
    assert!(wrong.code == 2 && wrong.err.contains("--to"), "{}", wrong.err);
    let out = world.ok("stack rm shop").await;
    assert!(out.starts_with("Removing service shop_web\n"), "{out}");
    let gone = world.run("stack history shop").await;
    assert!(gone.code == 1 && gone.err.contains("stack shop not found"), "{}", gone.err);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_can_be_waited_for() {
    let world = TestCluster::start(1);
    world.write("compose.yml", &file("lingers"));
    world.ok("deploy shop --verify 0s").await;
    let late = world.run("stack rm --detach=false --timeout 0s shop").await;
    assert_eq!(late.code, 1);
    assert!(late.out.starts_with("Removing service shop_web\n"), "{}", late.out);
    assert!(late.err.contains("still stopping after 0s: shop_web."), "{}", late.err);
    world.ok("deploy shop --verify 0s").await;
    let done = world.run("stack rm --detach=false shop").await;
    assert_eq!(done.code, 0, "{}", done.err);
    assert!(done.err.contains("shop_web: 2 tasks are stopping\n"), "{}", done.err);
    assert!(done.err.ends_with("shop_web: stopped\n"), "{}", done.err);
    world.cluster.catch_up();
    assert_eq!(world.get("/tasks").await, serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_and_its_operation_have_one_verdict() {
    let world = TestCluster::start(1);
    world.write("compose.yml", &file("1"));
    world.ok("deploy shop -d").await;
    assert_eq!(world.ok("operation wait 1").await, "deploy of shop, revision 1: done\n");
    world.write("compose.yml", &file("missing"));
    // The second changes nothing, and must not pass for that.
    for line in ["deploy shop", "deploy shop", "operation wait 2", "operation wait 3"] {
        let done = world.run(line).await;
        assert!(done.code == 1 && done.err.contains("the update is paused"), "{line}: {done:?}");
    }
    world.ok("stack rollback shop").await;
    assert_eq!(world.ok("operation ls --format {{.Phase}}").await, "done\nfailed\nfailed\ndone\n");
    assert_eq!(lines(&world.ok("volume operations").await).len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_refuses_more_than_a_log_entry_holds() {
    let world = TestCluster::start(0);
    world.write("large", &"x".repeat(499 << 10));
    let names = Vec::from_iter((0..13).map(|number| format!("s{number}")));
    let (used, defined) = (names.join(", "), names.join(": {file: large}, ") + ": {file: large}");
    let service = format!("{{image: 'demo/web:1', secrets: [{used}]}}");
    world.write("compose.yml", &format!("services: {{a: {service}}}\nsecrets: {{{defined}}}\n"));
    let done = world.run("deploy shop --plan").await;
    assert!(done.code == 1 && done.err.contains("at most 8 MiB"), "{done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_stack_is_removed_dependents_first_or_not_at_all() {
    let world = TestCluster::start(1);
    let service =
        |needs: &str| format!("{{image: 'demo/web:1', restart: always, depends_on: [{needs}]}}");
    let [db, api, web] = ["", "db", "api"].map(service);
    world.write("compose.yml", &format!("services: {{db: {db}, api: {api}, web: {web}}}"));
    world.ok("deploy shop --verify 0s").await;
    world.ok("service create -d --name guest --network shop_default demo/web:1").await;
    assert_eq!(world.run("stack rm shop").await.code, 1);
    assert_eq!(lines(&world.ok("service ls -q").await).len(), 4);
    world.ok("service rm guest").await;
    let done = world.run("stack rm shop").await;
    let removed = Vec::from_iter(done.out.lines().filter_map(|it| it.split("service ").nth(1)));
    assert_eq!(removed, ["shop_web", "shop_api", "shop_db"], "{done:?}");
    assert!(done.err.contains("shop_api: stopped"), "{done:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_whose_answer_is_lost_goes_on_unless_another_has_come() {
    // The first request is the dry run.
    for (lost, is_overtaken) in [(0, false), (1, false), (1, true)] {
        let world = Arc::new(TestCluster::start(1));
        world.write("compose.yml", &file("1"));
        world.write("other.yml", &file("2"));
        let (count, other) = (Arc::new(AtomicUsize::new(0)), world.clone());
        let lose = middleware::from_fn(move |request: Request, next: middleware::Next| {
            let is_deploy = request.method() == "POST" && request.uri().path().ends_with("/shop");
            let is_lost = is_deploy && count.fetch_add(1, Ordering::SeqCst) == lost;
            let other = other.clone();
            async move {
                let response = next.run(request).await;
                if is_lost && is_overtaken {
                    other.ok("deploy shop -c other.yml -d").await;
                }
                let broken = stream::iter([Err::<Vec<u8>, _>(std::io::Error::other("gone"))]);
                if is_lost { response.map(|_| Body::from_stream(broken)) } else { response }
            }
        });
        let listener = UnixListener::bind(world.path("lossy.sock")).expect("a socket");
        let server = tokio::spawn(axum::serve(listener, world.router().layer(lose)).into_future());
        let host = world.path("lossy.sock");
        let done = world.run(&format!("-H unix://{} deploy shop", host.display())).await;
        server.abort();
        assert_eq!(done.code, i32::from(is_overtaken), "{lost}: {}", done.err);
        let revisions = if is_overtaken { "2\n1\n" } else { "1\n" };
        assert_eq!(world.ok("stack history -q shop").await, revisions);
    }
}
