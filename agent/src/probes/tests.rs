//! Tests of single attempts against servers on loopback.

use std::convert::Infallible;
use std::net::Ipv4Addr;

use agent_core::probes::{ProbeOutcome, grpc};
use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use model::Millis;
use model::probe::Probe;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;

use super::request::attempt;
use super::*;

fn here() -> Target {
    let container = LocalContainer { host_network: true, ..LocalContainer::default() };
    Target { container, addresses: Vec::new(), threads: Threads::default() }
}

fn probe(protocol: &str, target: impl ToString) -> Probe {
    let labels = [(format!("swarmctl.probe.liveness.{protocol}"), target.to_string())].into();
    let (_, probe) = model::probe::parse(&labels).expect("valid").pop_first().expect("a probe");
    Probe { timeout: Millis::from_secs(60), ..probe }
}

fn failed(why: &str) -> ProbeOutcome {
    ProbeOutcome::Failed(why.to_owned())
}

/// Serves one connection.
async fn serve<F: Future<Output = ()> + Send>(
    handle: impl FnOnce(TcpStream) -> F + Send + 'static,
) -> (u16, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let server = async move { handle(listener.accept().await.expect("a client").0).await };
    (port, tokio::spawn(server))
}

#[tokio::test]
async fn tcp_passes_if_any_address_of_the_task_accepts() {
    let closed = TcpSocket::new_v4().expect("a socket");
    closed.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a port");
    let port = closed.local_addr().expect("an address").port();
    let own = Ipv4Addr::new(127, 0, 0, 2);
    let _open = TcpListener::bind((own, port)).await.expect("the same port");
    assert_eq!(attempt(&here(), &probe("tcp", port)).await, failed("connection refused"));
    let target = Target { addresses: vec![own], ..here() };
    assert_eq!(attempt(&target, &probe("tcp", port)).await, ProbeOutcome::Passed);
}

#[tokio::test]
async fn http_is_judged_by_its_status_however_long_the_response() {
    for (start, expected) in [
        ("HTTP/1.0 200 OK\r\n\r\n", ProbeOutcome::Passed),
        ("HTTP/1.1 302 Found\r\nLocation: /not-followed\r\n\r\n", ProbeOutcome::Passed),
        ("HTTP/1.1 503 Busy\r\n\r\n", failed("status 503")),
        ("HTTP/1.1 200 OK\r\nEndless: ", failed("response headers too large")),
        ("-ERR unknown command\r\n", failed("no valid HTTP response")),
    ] {
        let (port, server) = serve(move |mut stream| async move {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.expect("a request"));
            }
            assert!(request.starts_with(b"GET /a?b HTTP/1.1\r\nHost: localhost:"));
            stream.write_all(start.as_bytes()).await.expect("written");
            while stream.write_all(&[b'x'; 1024]).await.is_ok() {}
        })
        .await;
        assert_eq!(attempt(&here(), &probe("http", format!("{port}/a?b"))).await, expected);
        server.await.expect("the connection is closed");
    }
}

#[tokio::test]
async fn a_silent_server_fails_and_keeps_no_connection() {
    for protocol in ["http", "grpc"] {
        let (port, server) = serve(|mut stream| async move {
            let _ = stream.read_to_end(&mut Vec::new()).await;
        })
        .await;
        let probe = Probe { timeout: Millis(100), ..probe(protocol, port) };
        assert_eq!(attempt(&here(), &probe).await, failed("no response within 100ms"));
        server.await.expect("the connection is closed");
    }
}

#[tokio::test]
async fn a_stall_of_the_agent_is_not_a_timeout() {
    let (port, _server) = serve(|mut stream| async move {
        let _ = stream.read(&mut [0; 1024]).await;
        // Blocks the runtime's only thread, and with it the probe.
        std::thread::sleep(Duration::from_millis(700));
        tokio::time::sleep(Duration::from_millis(1)).await;
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.expect("written");
    })
    .await;
    let probe = Probe { timeout: Millis(500), ..probe("http", port) };
    assert_eq!(attempt(&here(), &probe).await, ProbeOutcome::Passed);
}

#[tokio::test]
async fn grpc_passes_only_when_serving() {
    for (code, message, expected) in [
        (0, &b"\0\0\0\0\x02\x08\x01"[..], ProbeOutcome::Passed),
        (0, b"\0\0\0\0\x02\x08\x02", failed("status NOT_SERVING")),
        (12, b"", failed("the server does not implement grpc.health.v1")),
        (0, &[0; 100_000], failed("no valid gRPC response")),
    ] {
        let health = move |request: Request<Incoming>| async move {
            assert_eq!(request.uri().path(), grpc::PATH);
            assert_eq!(request.collect().await?.to_bytes(), grpc::request("shop.Cart"));
            let mut trailers = HeaderMap::new();
            trailers.insert("grpc-status", code.into());
            let frames = [Frame::data(Bytes::from(message)), Frame::trailers(trailers)];
            let frames = futures_util::stream::iter(frames.map(Ok::<_, Infallible>));
            Ok::<_, hyper::Error>(Response::new(StreamBody::new(frames)))
        };
        let (port, _server) = serve(move |stream| async move {
            let _ = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), hyper::service::service_fn(health))
                .await;
        })
        .await;
        assert_eq!(attempt(&here(), &probe("grpc", format!("{port}/shop.Cart"))).await, expected);
    }
}

#[tokio::test]
async fn without_the_namespace_nothing_is_asked_and_nothing_has_failed() {
    let (port, _server) = serve(|_| async {}).await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    for netns in [None, Some(file.path().display().to_string())] {
        let container = LocalContainer { netns, ..LocalContainer::default() };
        let outcome = attempt(&Target { container, ..here() }, &probe("tcp", port)).await;
        assert!(matches!(outcome, ProbeOutcome::Fault(_)), "{outcome:?}");
    }
}

#[tokio::test]
async fn port_scan_names_a_listener_on_another_address() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    for (host, is_closed) in [(1, false), (2, true)] {
        let target = Target { addresses: vec![Ipv4Addr::new(127, 0, 0, host)], ..here() };
        let found = super::ports::scan(&target, &[address.port()].into()).await.expect("a scan");
        assert_eq!(found.closed.contains(&address.port()), is_closed);
        assert_eq!(found.listening.contains(&address), is_closed);
    }
}
