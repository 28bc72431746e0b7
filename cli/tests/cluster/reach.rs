//! Reaching the API: contexts, TLS, and connections that break.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::Router;
use axum::body::Body;
use axum::extract::RawQuery;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use futures_util::StreamExt as _;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use orchestrator::api::ClusterApi as _;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::{Value, json};
use swarmctl::client::{CallError, Client};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, UnixListener};
use tokio::process::Command;
use tokio::sync::Notify;

use crate::world::{TestCluster, lines, run};

/// Serves a router over TLS until the test ends; the certificate that signs its own goes to a file.
async fn over_tls(world: &TestCluster, router: Router) -> SocketAddr {
    let mut issuer = CertificateParams::default();
    issuer.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().expect("a key");
    let issuer = CertifiedIssuer::self_signed(issuer, key).expect("a certificate");
    world.write("ca.pem", &issuer.pem());
    let key = KeyPair::generate().expect("a key");
    let server = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("a name");
    let certificate = server.signed_by(&key, &issuer).expect("a certificate");
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let config = ServerConfig::builder_with_provider(transport::tls::provider())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)
        .expect("a configuration");
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, router) = (acceptor.clone(), router.clone());
            tokio::spawn(async move {
                let Ok(stream) = acceptor.accept(stream).await else { return };
                let service = TowerToHyperService::new(router);
                let server = auto::Builder::new(TokioExecutor::new());
                let _ = server.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    });
    address
}

/// Lets only requests with a token through.
async fn with_token(request: axum::extract::Request, next: axum::middleware::Next) -> Response {
    let shown = request.headers().get(header::AUTHORIZATION);
    if shown.is_some_and(|shown| shown == "Bearer s3cret") {
        return next.run(request).await;
    }
    let body = json!({"message": "who are you?"}).to_string();
    (StatusCode::UNAUTHORIZED, body).into_response()
}

/// `swarmctl` with nothing in the environment that says where the API is.
async fn swarmctl(world: &TestCluster, line: &str) -> crate::world::Done {
    let mut command = Command::new(env!("CARGO_BIN_EXE_swarmctl"));
    command.args(line.split_whitespace()).env_remove("SWARMCTL_HOST");
    run(&mut command, world.folder.path(), "").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_has_the_address_the_certificate_and_the_token() {
    let world = TestCluster::stopped(1);
    let router = world.router().layer(axum::middleware::from_fn(with_token));
    let address = over_tls(&world, router).await;
    world.write("token", "s3cret\n");
    let flags = format!("-H tcp://{address} --tlscacert ca.pem --token-file token");

    let done = swarmctl(&world, &format!("node ls -q -H tcp://{address} --tlscacert ca.pem")).await;
    assert_eq!((done.code, done.err.as_str()), (1, "swarmctl: who are you?\n"));
    let done = swarmctl(&world, &format!("context create prod {flags} --description shop")).await;
    assert_eq!((done.code, done.out.as_str()), (0, "prod\n"), "{}", done.err);
    let done = swarmctl(&world, "--context prod node ls --format {{.Hostname}}").await;
    assert_eq!((done.code, done.out.as_str()), (0, "m1\nw1\n"), "{}", done.err);
    assert_eq!(swarmctl(&world, "context use prod").await.code, 0);
    let done = swarmctl(&world, "node ls --format {{.Hostname}}").await;
    assert_eq!((done.code, done.out.as_str()), (0, "m1\nw1\n"), "{}", done.err);
    let done = swarmctl(&world, "context ls").await;
    let shown = lines(&done.out);
    assert_eq!(shown[2], format!("prod * shop tcp://{address}"), "{}", done.out);
    // docker keeps its contexts in the same place.
    if let Some(docker) = world.docker("context ls --format {{.Name}}").await {
        assert!(docker.out.lines().any(|name| name == "prod"), "{docker:?}");
    }
    let done = swarmctl(&world, "context rm prod").await;
    assert_eq!(done.code, 1);
    assert!(done.err.contains("is in use"), "{}", done.err);
    assert_eq!(swarmctl(&world, "context rm --force prod").await.code, 0);
    let done = swarmctl(&world, "--context prod node ls").await;
    assert_eq!(done.code, 2);
    assert!(done.err.contains("no context \"prod\" (contexts: default)"), "{}", done.err);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_is_not_known_gets_nothing() {
    let world = TestCluster::stopped(0);
    let address = over_tls(&world, Router::new()).await;
    std::fs::rename(world.path("ca.pem"), world.path("old.pem")).expect("renamed");
    over_tls(&world, Router::new()).await;
    let done = swarmctl(&world, &format!("node ls -H tcp://{address} --tlscacert ca.pem")).await;
    assert_eq!(done.code, 1);
    assert!(done.err.contains("is signed by another authority"), "{}", done.err);
    let done = swarmctl(&world, &format!("node ls -H tcp://{address} --tlscacert nope.pem")).await;
    assert_eq!(done.code, 2);
    assert!(done.err.contains("nope.pem"), "{}", done.err);
    let done = swarmctl(&world, &format!("node ls -H tcp://{address}")).await;
    assert_eq!(done.code, 1);
    assert!(done.err.contains("does not speak plain HTTP"), "{}", done.err);
    let done = swarmctl(&world, &format!("node ls -H https://{address}")).await;
    assert_eq!(done.code, 2);
    assert!(done.err.contains("--tlscacert"), "{}", done.err);
}

/// A manager of the cluster `id` that hangs up on every request but those with which a client
/// begins, and is then gone.
/// Returns its address, and its task, which ends with that request's first line.
fn dying_manager(
    world: &TestCluster,
    name: &str,
    id: &Value,
) -> (String, tokio::task::JoinHandle<String>) {
    let listener = UnixListener::bind(world.path(name)).expect("a socket");
    let info = json!({"Swarm": {"ControlAvailable": true, "Cluster": {"ID": id}}}).to_string();
    let task = tokio::spawn(async move {
        loop {
            let mut stream = BufReader::new(listener.accept().await.expect("a client").0);
            let mut line = String::new();
            stream.read_line(&mut line).await.expect("a request");
            if !line.starts_with("GET /info") && !line.starts_with("GET /dashboard/") {
                return line;
            }
            let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{info}", info.len());
            stream.write_all(answer.as_bytes()).await.expect("it waits");
        }
    });
    (format!("unix://{}", world.path(name).display()), task)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_is_repeated_on_another_manager_and_a_write_is_not() {
    let world = TestCluster::stopped(0);
    let id = world.get("/swarm").await["ID"].clone();
    let client = |first: &str| Client::new(&format!("{first},{}", world.host())).expect("valid");
    let (first, request) = dying_manager(&world, "read.sock", &id);
    client(&first).get::<Value>("/nodes").await.expect("the second answers");
    assert!(request.await.expect("it died").starts_with("GET /nodes"));

    let writer = client(&dying_manager(&world, "write.sock", &id).0);
    let secret = json!({"Name": "key", "Data": "eA=="});
    let lost = writer.post::<_, Value>("/secrets/create", &secret).await;
    assert!(matches!(lost, Err(CallError::Broken { .. })), "{lost:?}");
    assert_eq!(writer.get::<Value>("/secrets").await.expect("the second answers"), json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn dashboard_goes_on_with_another_manager() {
    let world = TestCluster::stopped(0);
    let id = world.get("/swarm").await["ID"].clone();
    let (first, request) = dying_manager(&world, "first.sock", &id);
    let mut dashboard = Command::new(env!("CARGO_BIN_EXE_swarmctl"))
        .args(["-H", &format!("{first},{}", world.host()), "dashboard"])
        .env_clear()
        .env("HOME", world.path(""))
        .stdout(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("it starts");
    let mut output = BufReader::new(dashboard.stdout.take().expect("piped")).lines();
    let browse = async {
        let url = output.next_line().await.expect("text").expect("a line");
        let (host, key) = url.trim_start_matches("http://").split_once("/?key=").expect("a key");
        let (_, port) = host.split_once(':').expect("a port");
        let mut browser = tokio::net::TcpStream::connect(host).await.expect("it listens");
        let head =
            format!("GET /nodes HTTP/1.1\r\nhost: {host}\r\ncookie: swarmctl-{port}={key}\r\n\r\n");
        browser.write_all(head.as_bytes()).await.expect("it reads");
        let status = BufReader::new(browser).lines().next_line().await.expect("text");
        assert_eq!(status.as_deref(), Some("HTTP/1.1 200 OK"));
        assert!(request.await.expect("it died").starts_with("GET /nodes"));
    };
    let limit = std::time::Duration::from_secs(60);
    tokio::time::timeout(limit, browse).await.expect("it does not hang");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_passes_over_a_silent_host_and_another_cluster() {
    let world = TestCluster::stopped(0);
    let silent = UnixListener::bind(world.path("first.sock")).expect("a socket");
    let hosts = format!("unix://{},{}", world.path("first.sock").display(), world.host());
    assert_eq!(swarmctl(&world, &format!("context create prod -H {hosts}")).await.code, 0);
    let list = "--context prod node ls --format {{.Hostname}}";
    assert_eq!(swarmctl(&world, list).await.out, "m1\n");

    drop(silent);
    std::fs::remove_file(world.path("first.sock")).expect("removed");
    let done = swarmctl(&world, "--context prod node inspect self").await;
    assert!(done.code == 1 && done.err.contains("first.sock"), "no other host is `self`: {done:?}");

    let (_, request) = dying_manager(&world, "first.sock", &json!("other"));
    let done = swarmctl(&world, list).await;
    assert!(done.out == "m1\n" && done.err.contains("another cluster"), "{done:?}");
    let done = swarmctl(&world, "--context prod volume rm data").await;
    assert!(done.code == 1 && done.err.contains("another cluster"), "{done:?}");
    assert!(!request.is_finished());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_context_follows_its_only_host_into_a_rebuilt_cluster() {
    let world = TestCluster::stopped(0);
    let calls = Arc::new(AtomicU32::new(0));
    let info = move || {
        let id = if calls.fetch_add(1, Ordering::SeqCst) == 0 { "old" } else { "new" };
        std::future::ready(axum::Json(json!({"Swarm": {"Cluster": {"ID": id}}})))
    };
    let router = Router::new().route("/info", get(info)).fallback_service(world.router());
    let address = over_tls(&world, router).await;
    swarmctl(&world, &format!("context create prod -H tcp://{address} --tlscacert ca.pem")).await;
    for warns in [false, true, false] {
        let done = swarmctl(&world, "--context prod secret ls").await;
        assert_eq!((done.code, done.err.contains("follows it")), (0, warns), "{done:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_clusters_root_certificate_is_printed() {
    let world = TestCluster::stopped(0);
    let shown = world.ok("ca").await;
    assert!(shown.starts_with("-----BEGIN CERTIFICATE-----\n"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_authority_is_rotated_and_every_node_waited_for() {
    let world = TestCluster::start(2);
    let before = world.ok("ca").await;
    let done = world.run("ca --rotate").await;
    assert_eq!(done.code, 0, "{}", done.err);
    assert_eq!(done.out, world.ok("ca").await);
    assert_ne!(done.out, before);
    // To one that is given: the first, taken from the cluster itself.
    world.write("root.pem", &before);
    world.write("root.key", "nothing");
    let done = world.run("ca --rotate --ca-cert root.pem --ca-key root.key").await;
    assert_eq!(done.code, 1);
    assert!(done.err.contains("not a private key in PEM form"), "{}", done.err);
    for line in ["ca --ca-cert root.pem", "ca --detach", "ca --rotate --ca-key root.key"] {
        assert_eq!(world.run(line).await.code, 2, "{line}");
    }
    let done = world.run("ca --rotate --ca-cert nope.pem --ca-key root.key").await;
    assert!(done.code != 0 && done.err.contains("nope.pem"), "{}", done.err);
    // Nobody waits when nobody is asked to; else for every node.
    let away = world.cluster.state().nodes().last().expect("a node").id;
    world.cluster.unreachable.lock().expect("no panic").push(away);
    let done = world.run("ca --rotate --detach").await;
    assert_eq!((done.code, &*done.out), (0, ""), "{}", done.err);
    assert_eq!(world.get("/swarm").await["RootRotationInProgress"], true);
    let back = async {
        while world.get("/swarm").await["Spec"]["CAConfig"]["ForceRotate"] != 3 {
            tokio::task::yield_now().await;
        }
        assert_eq!(world.get("/swarm").await["RootRotationInProgress"], true);
        world.cluster.unreachable.lock().expect("no panic").clear();
    };
    let (done, ()) = tokio::join!(world.run("ca --rotate"), back);
    assert_eq!(done.code, 0, "{}", done.err);
    assert_eq!(world.get("/swarm").await["RootRotationInProgress"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rotation_is_waited_for_while_the_leader_changes() {
    let world = TestCluster::start(1);
    let calls = Arc::new(AtomicU32::new(0));
    // The rotation reads the cluster and writes it; then it looks, and nobody leads for a while.
    let leaderless = 3..6;
    let layer = axum::middleware::from_fn(
        move |request: axum::extract::Request, next: axum::middleware::Next| {
            let call = calls.fetch_add(1, Ordering::SeqCst);
            let refused = leaderless.contains(&call);
            async move {
                if refused {
                    let body = json!({"message": "The swarm does not have a leader."});
                    return (StatusCode::SERVICE_UNAVAILABLE, body.to_string()).into_response();
                }
                next.run(request).await
            }
        },
    );
    let listener = UnixListener::bind(world.path("changing.sock")).expect("a socket");
    let router = world.router().layer(layer);
    tokio::spawn(async move { axum::serve(listener, router).await });
    let line = format!("ca --rotate -H unix://{}", world.path("changing.sock").display());
    let done = swarmctl(&world, &line).await;
    assert_eq!(done.code, 0, "{}", done.err);
    assert_eq!(done.out, world.ok("ca").await);
}

/// A frame of the log of a task.
fn frame(time: &str, task: &str, text: &str) -> Vec<u8> {
    let details = format!("com.docker.swarm.node.id=n1,com.docker.swarm.task.id={task}");
    let line = format!("2026-11-21T09:41:{time}Z {details} {text}\n");
    let length = u32::try_from(line.len()).expect("short").to_be_bytes();
    [&[1, 0, 0, 0], &length[..], line.as_bytes()].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn followed_logs_go_on_when_the_connection_breaks() {
    let world = TestCluster::stopped(0);
    let calls = Arc::new(AtomicU32::new(0));
    let followed = calls.clone();
    let arrived = Arc::new(Notify::new());
    let look_up = {
        let arrived = arrived.clone();
        move || {
            arrived.notify_one();
            std::future::ready((StatusCode::NOT_FOUND, Value::Null.to_string()))
        }
    };
    let logs = move |RawQuery(query): RawQuery| {
        let query = query.unwrap_or_default();
        std::future::ready(match calls.fetch_add(1, Ordering::SeqCst) {
            0 => {
                assert!(query.contains("tail=1"), "{query}");
                let read = [frame("14.000000001", "a", "one"), frame("14.000000002", "b", "two")];
                let arrived = arrived.clone();
                let broken = async move {
                    arrived.notified().await;
                    Err(std::io::Error::other("the manager is gone"))
                };
                let chunks = futures_util::stream::iter([Ok(read.concat())]);
                Body::from_stream(chunks.chain(futures_util::stream::once(broken))).into_response()
            }
            1 => StatusCode::SERVICE_UNAVAILABLE.into_response(),
            _ => {
                // A minute before the last line, all of it.
                assert!(
                    query.contains("since=1795254014") && query.contains("tail=all"),
                    "{query}"
                );
                let read = [
                    frame("14.000000001", "a", "one"),
                    frame("14.000000002", "b", "two"),
                    frame("14.000000003", "a", "three"),
                ];
                read.concat().into_response()
            }
        })
    };
    let service = move || {
        // It is removed while its logs are followed.
        let gone = followed.load(Ordering::SeqCst) > 0;
        std::future::ready(if gone {
            (StatusCode::NOT_FOUND, json!({"message": "gone"}).to_string()).into_response()
        } else {
            axum::Json(json!({"ID": "s1", "Spec": {"Name": "web"}})).into_response()
        })
    };
    let list = async |_: HeaderMap| axum::Json(json!([{"ID": "s1", "Spec": {"Name": "web"}}]));
    let router: Router = Router::new()
        .route("/services", get(list))
        .route("/services/{id}", get(service))
        .route("/services/{id}/logs", get(logs))
        .route("/tasks/{id}", get(look_up));
    let listener = UnixListener::bind(world.path("breaking.sock")).expect("a socket");
    tokio::spawn(async move { axum::serve(listener, router).await });

    let line = format!("logs -f -n 1 web -H unix://{}", world.path("breaking.sock").display());
    let done = swarmctl(&world, &line).await;
    assert_eq!(
        (done.code, done.out.as_str()),
        (0, "a@n1 | one\nb@n1 | two\na@n1 | three\n"),
        "{}",
        done.err
    );
    assert_eq!(done.err, "swarmctl: the connection broke; resuming where it stopped\n");
}
