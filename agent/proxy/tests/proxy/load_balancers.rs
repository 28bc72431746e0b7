//! Behind a load balancer: who the client is, and health checks.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::harness::Harness;

/// The load balancer, 192.0.2.1, is itself allowed.
const ALLOW: &str = "route.allow=192.0.2.0/24,2001:db8::/32";
const TRUSTED: &str = "ingress.trusted_proxies=192.0.2.1";

#[tokio::test]
async fn forwarded_address_counts_with_or_without_a_port() {
    let harness = Harness::new(&[TRUSTED, ALLOW], &[1]);
    for (entry, client) in [
        ("192.0.2.7:4711", "192.0.2.7"),
        ("[2001:db8::7]:80", "2001:db8::7"),
        ("[2001:db8::7]", "2001:db8::7"),
    ] {
        let request = format!("GET /\nX-Forwarded-For: {entry}");
        harness.expect(&request, 200, &[&format!(">x-real-ip: {client}\n")]).await;
    }
}

#[tokio::test]
async fn no_forwarded_entry_gets_the_rights_of_the_proxy() {
    let harness = Harness::new(&[TRUSTED, ALLOW], &[1]);
    for entry in [
        "198.51.100.7:4711",
        "unknown",
        "",
        "192.0.2.7, ",
        "192.0.2.7, caf\u{e9}",
        "::ffff:198.51.100.7",
        "198.51.100.7\nConnection: X-Forwarded-For",
    ] {
        harness.expect(&format!("GET /\nX-Forwarded-For: {entry}"), 403, &[]).await;
    }
    let open = Harness::new(&[TRUSTED], &[1]);
    open.expect("GET /\nX-Forwarded-For: x", 200, &["real-ip: unknown", "for: unknown, 192.0.2.1"])
        .await;
}

#[tokio::test]
async fn forwarded_host_of_a_trusted_proxy_reaches_the_task_but_not_the_authentication_server() {
    let request = "GET /\nX-Forwarded-Host: b.org\nX-Forwarded-Port: 8443\nX_Forwarded_Proto: x";
    let kept = ["forwarded-host: b.org", "forwarded-port: 8443", "!x_forwarded"];
    Harness::new(&[TRUSTED], &[1]).expect(request, 200, &kept).await;
    let guarded = Harness::new(&[TRUSTED, "route.forward_auth=http://web/verify"], &[1]);
    guarded.expect(request, 302, &["forwarded-host: a.org"]).await;
}

#[tokio::test]
async fn proxy_protocol_names_the_client_only_from_listed_peers() {
    let binary = |command: u8, source: [u8; 4]| {
        [
            b"\r\n\r\n\0\r\nQUIT\n",
            &[command, 0x11, 0, 12][..],
            &source,
            &[192, 0, 2, 9, 0, 9, 0, 80],
        ]
        .concat()
    };
    let text = |source: &str| format!("PROXY TCP4 {source} 192.0.2.9 9 80\r\n").into_bytes();
    for (peers, header, expected) in [
        ("192.0.2.1", text("192.0.2.7"), ">x-real-ip: 192.0.2.7"),
        ("192.0.2.1", binary(0x21, [192, 0, 2, 7]), ">x-real-ip: 192.0.2.7"),
        ("192.0.2.1", text("198.51.100.7"), " 403 "),
        ("192.0.2.1", binary(0x20, [192, 0, 2, 7]), " 403 "),
        ("192.0.2.1", b"PROXY UNKNOWN\r\n".to_vec(), " 403 "),
        ("192.0.2.1", Vec::new(), " 403 "),
        ("192.0.2.1", text("nobody"), ""),
        ("192.0.2.2", text("192.0.2.7"), " 400 "),
    ] {
        let harness = Harness::new(&[&format!("ingress.proxy_protocol={peers}"), ALLOW], &[1]);
        let (mut stream, mut response) = (harness.connect(false), String::new());
        let request = b"GET / HTTP/1.1\r\nHost: a.org\r\nConnection: close\r\n\r\n";
        for piece in [&header[..], request].concat().chunks(3) {
            // A refusal may come before the end.
            let _ = stream.write_all(piece).await;
            tokio::task::yield_now().await;
        }
        stream.read_to_string(&mut response).await.expect("a response");
        assert!(
            response.contains(expected) && response.is_empty() == expected.is_empty(),
            "{header:?}: {response}"
        );
    }
}

#[tokio::test]
async fn health_path_passes_guards_and_fails_when_the_node_is_drained() {
    let mut harness = Harness::new(&["route.allow=10.0.0.1", "route.tls=true"], &[]);
    let check = "GET http://192.0.2.9/.well-known/swarmctl/health";
    harness.expect(check, 200, &[]).await;
    harness.is_draining = true;
    harness.route_to(&[]);
    harness.expect(check, 503, &["drained"]).await;
}
