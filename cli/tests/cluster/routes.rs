//! HTTP routes and their certificates as users set and see them.

use axum::http::StatusCode;
use axum::routing::any;
use axum::{Extension, Json, Router};
use orchestrator::api::Forwarding;
use serde_json::json;

use crate::world::TestCluster;

fn file(routes: &str) -> String {
    format!("services:\n  app:\n    image: demo/web:1\n    deploy:\n      x-routes: {routes}\n")
}

async fn expect(world: &TestCluster, command: &str, succeeds: bool, parts: &[&str]) {
    let done = world.run(command).await;
    let text = done.out + &done.err;
    assert_eq!(done.code == 0, succeeds, "{command}: {text}");
    parts.iter().for_each(|part| assert!(text.contains(part), "{part:?} is not in: {text}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_mistake_in_a_route_is_shown_at_its_place() {
    let world = TestCluster::start(0);
    world.write("compose.yml", &file("\n      - host: https://a.org\n        port: 80\n        tls: letsencrypt\n      - host: b.org\n      - c.org\n      - {}"));
    for command in ["config", "deploy shop"] {
        expect(
            &world,
            command,
            false,
            &[
                ":6:15",
                "without scheme",
                ":8:14",
                "acme, true or false",
                ":9:9",
                "missing",
                "5 errors",
            ],
        )
        .await;
    }
    let create = "service create -d --name x --label swarmctl.route.hots=a.org demo/web:1";
    expect(
        &world,
        create,
        false,
        &["swarmctl.route.hots: unknown", "swarmctl.route.port: missing"],
    )
    .await;
    expect(
        &world,
        "ingress update --http-port 443 --trusted-proxies lan",
        false,
        &["different ports", "10.0.0.0/8"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_or_port_of_another_stack_is_not_taken_by_accident() {
    let world = TestCluster::start(1);
    let publish = "service create -d --name proxy -p 80:80 demo/web:1";
    world.write("compose.yml", &file("[{host: a.org, port: 80}]"));
    world.ok(publish).await;
    expect(&world, "deploy shop -d", false, &["service proxy publishes", "--http-port"]).await;
    world.ok("service rm proxy").await;
    world.ok("deploy shop -d").await;
    world.ok("deploy shop --plan --detailed-exitcode").await;
    expect(&world, publish, false, &["used by HTTP routes"]).await;
    expect(&world, "deploy staging -d", false, &["shop_app already has the route a.org"]).await;
    world.write("compose.yml", &file("[{host: a.org, port: 80, weight: 0}]"));
    world.ok("deploy staging -d").await;
    expect(&world, "ingress ls", true, &["shop_app", "staging_app"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_in_use_is_that_of_the_last_deploy() {
    let world = TestCluster::start(1);
    let secret = "secrets:\n  site: {file: site.pem, labels: [swarmctl.certificate]}\n";
    world.write("compose.yml", &(file("[{host: a.org, port: 80, tls: true}]") + secret));
    let pem = |host| transport::web::self_signed(host, Vec::new()).expect("a certificate");
    world.write("site.pem", pem("a.org").split("-----BEGIN PRIVATE").next().expect("a chain"));
    expect(&world, "deploy shop -d", false, &["append the key"]).await;
    for host in ["b.org", "a.org"] {
        world.write("site.pem", &pem(host));
        world.ok("deploy shop -d").await;
        expect(&world, "ingress certificates", true, &[host]).await;
        let status = world.get("/status").await.to_string();
        assert_eq!(status.contains("no certificate for a.org"), host == "b.org", "{status}");
        let ingress = world.get("/ingress").await.to_string();
        assert_eq!(ingress.contains("UncertifiedURLs"), host == "b.org", "{ingress}");
    }
    assert!(!world.ok("ingress certificates").await.contains("b.org"));
    world.write("site.pem", &pem("b.org"));
    expect(&world, "deploy shop -d", false, &["a.org would lose its valid certificate"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_ends_with_the_urls() {
    let world = TestCluster::start(1);
    world.write("compose.yml", &file("[{host: a.org, path: /api, port: 80, tls: true}]"));
    let parts = ["shop_app is not ready at https://a.org/api", "no certificate for a.org"];
    expect(&world, "deploy shop --verify 0", true, &parts).await;
}

fn without(path: &str, api: Router) -> Router {
    let refuse = || async { (StatusCode::NOT_FOUND, Json(json!({"message": "page not found"}))) };
    Router::new().route(path, any(refuse)).fallback_service(api)
}

#[tokio::test(flavor = "multi_thread")]
async fn import_is_the_same_in_the_leader_and_with_an_old_manager() {
    let mut reports = Vec::new();
    // Without the first route the client cannot write the settings itself.
    for missing in ["/swarm/update", "/ingress/import"] {
        let world = TestCluster::start(0);
        let stack = json!({"services": {
            "traefik": {"image": "demo/web:1", "command": ["--providers.swarm"], "ports": ["80:80"]},
            "app": {"image": "demo/web:1", "deploy": {"labels": {
                "traefik.http.routers.a.rule": "Host(`a.org`)",
                "traefik.http.services.a.loadbalancer.server.port": "80",
            }}},
        }});
        world.write("compose.yml", &stack.to_string());
        world.ok("deploy s --verify 0").await;
        let serve = |name: &str, api: Router| {
            let socket = world.path(name);
            let listener = tokio::net::UnixListener::bind(&socket).expect("a socket");
            tokio::spawn(async move { axum::serve(listener, without(missing, api)).await });
            format!("--host unix://{} ingress import --no-verify", socket.display())
        };
        let broken = without("/swarm/update", world.api.router());
        let import = serve("broken.sock", broken.clone().layer(Extension(Forwarding(broken))));
        let parts = ["1 the same", "cannot store the settings"];
        expect(&world, &format!("{import} s_traefik --apply"), false, &parts).await;

        let import = serve("host.sock", world.api.router());
        expect(&world, &format!("{import} s_app --apply"), false, &["nothing was imported"]).await;
        expect(&world, &format!("{import} s_traefik"), true, &["a.org", "1 the same"]).await;
        assert_eq!(world.get("/ingress").await["TraefikLabels"], false);
        reports.push(world.ok(&format!("{import} s_traefik --apply")).await);
        expect(&world, "ingress ls", true, &["a.org"]).await;
    }
    assert_eq!(reports[0], reports[1]);
}
