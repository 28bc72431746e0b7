//! Streams that share a connection do not harm each other, and meet no limit in ordinary use.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::*;

/// Sends each part by itself, as a container writes the lines of its log.
fn trickle(parts: usize, length: usize) -> Body {
    Body::from_stream(stream::iter(0..parts).then(move |_| async move {
        tokio::task::yield_now().await;
        Ok::<_, Infallible>(Bytes::from(vec![7; length]))
    }))
}

fn request(body: Body) -> Request<Body> {
    Request::post("/").body(body).expect("a request")
}

async fn length_of(body: Body) -> usize {
    let read = timeout(Duration::from_secs(60), axum::body::to_bytes(body, usize::MAX)).await;
    read.expect("it is not stalled").expect("it is not broken").len()
}

/// Uploads that are read one after the other, the last first, as logs are when they are merged.
#[tokio::test]
async fn unread_requests_stall_and_break_no_other() {
    let authority = authority();
    let (received, mut bodies) = mpsc::unbounded_channel();
    let keep = move |body: Body| async move { received.send(body).expect("the test listens") };
    let (target, stop) = serve(&authority, Router::new().route("/", post(keep))).await;
    for (role, streams, parts, length) in [
        (Role::Worker, 6, 1_000, 100),
        (Role::Worker, 6, 100, 1_000),
        (Role::Manager, 20, 20, 16_000),
        (Role::Manager, 120, 1, 0),
    ] {
        let pool = pool(identity(&authority, subject(2, role)));
        let mut unread = Vec::new();
        for _ in 0..streams {
            let response = pool.send(&target, request(trickle(parts, length))).await;
            unread.push((response.expect("a response"), bodies.recv().await.expect("a body")));
        }
        for (_response, body) in unread.into_iter().rev() {
            assert_eq!(length_of(body).await, parts * length, "{role:?}");
        }
    }
    stop.now().await;
}

#[tokio::test]
async fn unread_responses_stall_no_other() {
    let authority = authority();
    let router = Router::new().route("/", post(|| async { vec![7_u8; 300_000] }));
    let (target, stop) = serve(&authority, router).await;
    let pool = pool(identity(&authority, subject(2, Role::Manager)));
    let mut unread = Vec::new();
    for _ in 0..20 {
        unread.push(pool.send(&target, request(Body::empty())).await.expect("a response"));
    }
    for response in unread.into_iter().rev() {
        assert_eq!(length_of(Body::new(response.into_body())).await, 300_000);
    }
    stop.now().await;
}

#[tokio::test]
async fn a_query_may_be_as_long_as_on_the_leaders_own_socket() {
    let authority = authority();
    let (target, stop) = serve(&authority, Router::new().route("/", post(|| async {}))).await;
    let pool = pool(identity(&authority, subject(2, Role::Manager)));
    let long = Request::post(format!("/?{}", "x".repeat(60_000))).body(Body::empty());
    let response = pool.send(&target, long.expect("a request")).await;
    assert_eq!(response.expect("a response").status(), StatusCode::OK);
    stop.now().await;
}

#[tokio::test]
async fn a_stream_outlives_its_idle_connections_place_in_the_pool() {
    let authority = authority();
    let echo = Router::new().route("/", post(|body: Body| async { body }));
    let (target, stop) = serve(&authority, echo).await;
    let pool = pool(identity(&authority, subject(2, Role::Manager)));
    let (upload, parts) = mpsc::channel(1);
    let parts = tokio_stream::wrappers::ReceiverStream::new(parts).map(Ok::<Bytes, Infallible>);
    let response = pool.send(&target, request(Body::from_stream(parts))).await.expect("a response");

    let due = pool.evict(&target, std::time::Instant::now()).expect("it is in use");
    assert_eq!(pool.evict(&target, due), None);
    assert_eq!(pool.evict(&target, std::time::Instant::now()), None, "it has left the pool");
    pool.send(&target, request(Body::empty())).await.expect("a new connection");
    upload.send(Bytes::from("later")).await.expect("the stream is open");
    drop(upload);
    assert_eq!(length_of(Body::new(response.into_body())).await, 5);
    stop.now().await;
}

#[tokio::test]
async fn a_session_is_served_apart_from_other_requests() {
    let authority = authority();
    let thread = || async { std::thread::current().name().unwrap_or_default().to_owned() };
    let (target, stop) = serve(&authority, Router::new().route("/", post(thread))).await;
    let (cert, key) = certified(&authority, subject(2, Role::Worker), clock(), NODE_LIFETIME);
    let agent = transport::identity::Identity::new(&cert, &key, authority.roots_pem());
    let agent = agent.expect("an identity");
    for (config, is_session) in [(agent.session_config(), true), (agent.client_config(), false)] {
        let name = model::wire::start::MANAGER_NAME.to_owned();
        let endpoint = transport::Endpoint::Tls { address: target.address.clone(), name, config };
        let open = transport::client::open_http2(&endpoint, Duration::from_secs(20), |_| ());
        let request = Request::post("https://manager/").body(Body::empty()).expect("a request");
        let response = open.await.expect("a connection").send_request(request).await;
        let thread = transport::client::read(response.expect("a response").into_body(), 256).await;
        assert_eq!(thread.expect("a name") == "sessions", is_session);
    }
    stop.now().await;
}
