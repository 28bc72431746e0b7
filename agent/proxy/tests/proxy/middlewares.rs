//! What a route does to requests and responses.

use std::io::Read as _;

use transport::client::{full, read, send};

use crate::harness::Harness;

#[tokio::test]
async fn forwarding_headers_are_believed_only_from_trusted_proxies() {
    let request = "GET /\nX-Forwarded-For: 203.0.113.66, 198.51.100.7\nX-Forwarded-Proto: https";
    let spoofed =
        format!("{request}\nX_Real_IP: 203.0.113.66\nConnection: x-real-ip, private\nPrivate: 1");
    let direct = [
        ">x-real-ip: 192.0.2.1\n",
        "proto: http\n",
        "!203.0.113.66",
        "!private",
        "\nx-request-id",
        ">x-request-id",
    ];
    Harness::new(&[], &[1]).expect(&spoofed, 200, &direct).await;
    let behind = Harness::new(
        &["ingress.trusted_proxies=192.0.2.0/24", "route.tls=true", "route.allow=198.51.100.7"],
        &[1],
    );
    behind
        .expect(
            request,
            200,
            &["for: 198.51.100.7, 192.0.2.1\n", "real-ip: 198.51.100.7", "proto: https"],
        )
        .await;
    behind.expect("GET /\nX-Forwarded-Proto: https", 403, &[]).await;
    behind.expect("POST /a?b", 308, &["location: https://a.org/a?b\r"]).await;
}

#[tokio::test]
async fn no_spelling_of_a_path_or_host_avoids_its_password() {
    let user = "route.admin.basic_auth=ann:{SHA}VBPuJHI7uixaa6LQGWx4s+5GKNE=";
    let admin = [
        "route.admin.host=a.org",
        "route.admin.path=/admin",
        "route.admin.port=80",
        "route.admin.strip_path=true",
        user,
    ];
    let harness = Harness::new(&admin, &[1]);
    for path in [
        "/admin",
        "//admin/",
        "/x/../admin",
        "/%61dmin",
        "/ADMIN",
        "/admin%2fx",
        "/x/%2e%2e/admin",
        "http://A.org.:80/admin",
    ] {
        harness.expect(&format!("GET {path}"), 401, &["www-authenticate: basic"]).await;
    }
    for path in ["/x/..;/admin", "/x%5c..%5cadmin", "/\nHost: b.org"] {
        harness.expect(&format!("GET {path}"), 400, &[]).await;
    }
    let login = |text: &str| {
        format!(
            "GET /admin/a%2Fb?c\nAuthorization: Basic {}",
            data_encoding::BASE64.encode(text.as_bytes())
        )
    };
    for _ in 0..2 {
        harness
            .expect(
                &login("ann:myPassword"),
                200,
                &["get /a%2fb?c", "user: ann", "prefix: /admin", "!>authorization"],
            )
            .await;
        harness.expect(&login("ann:other"), 401, &[]).await;
        harness.expect(&login("bob:myPassword"), 401, &[]).await;
    }
    harness.expect("GET http://b.org/", 404, &["no route"]).await;
    Harness::new(&["route.basic_auth=ann:plain"], &[1]).expect("GET /", 503, &["invalid"]).await;
}

#[tokio::test]
async fn an_authentication_server_refuses_or_names_the_user() {
    let settings = [
        "route.forward_auth=http://web/verify",
        "route.forward_auth_headers=Remote-User,Remote-Groups",
    ];
    let harness = Harness::new(&settings, &[1]);
    harness
        .expect(
            "DELETE /a?b",
            302,
            &["location: /login", "method: delete", "uri: /a?b", "forwarded-host: a.org"],
        )
        .await;
    let request =
        "POST /\nCookie: s=1\nRemote_User: root\nRemote-Groups: root\nContent-Length: 5\n\norder";
    harness.expect(request, 200, &[">remote-user: ann", "!root", "order"]).await;
}

#[tokio::test]
async fn limits_on_size_and_rate_hold() {
    let harness = Harness::new(&["route.max_body=4", "route.rate_limit=3/h"], &[1]);
    harness.expect("POST /\nContent-Length: 4\n\n1234", 200, &[]).await;
    harness.expect("POST /\nContent-Length: 5\n\n12345", 413, &[]).await;
    harness.expect("POST /\nTransfer-Encoding: chunked\n\n3\n123\n2\n45\n0\n\n", 413, &[]).await;
    harness.route_to(&[2]);
    harness.expect("GET /", 429, &["retry-after: 1"]).await;
}

#[tokio::test]
async fn headers_may_have_letters_beyond_ascii() {
    Harness::new(&["route.response_headers.X-City=Zürich"], &[1])
        .expect("GET /", 200, &["x-city: zürich"])
        .await;
    Harness::new(&["route.redirect=https://b.org/über/"], &[])
        .expect("GET /a", 301, &["location: https://b.org/über/a"])
        .await;
}

#[tokio::test]
async fn headers_traces_and_redirects_are_as_configured() {
    let harness = Harness::new(
        &["route.request_headers.X-Env=prod", "route.response_headers.Server=", "route.trace=true"],
        &[1],
    );
    harness
        .expect(
            "GET /\nX-Env: dev",
            200,
            &[">x-env: prod", "!: dev", "!server:", ">traceparent: 00-"],
        )
        .await;
    harness
        .expect("GET /\nTraceparent: theirs\nX-Canary: 1", 200, &[">traceparent: theirs", "task 9"])
        .await;
    Harness::new(&["route.redirect=https://b.org/$1/"], &[])
        .expect("GET /a?b", 301, &["location: https://b.org/$1/a?b"])
        .await;
}

#[tokio::test]
async fn a_sticky_client_keeps_its_task_until_that_goes() {
    let harness = Harness::new(&["route.sticky=true"], &[2]);
    let first = harness.expect("GET /", 200, &["httponly"]).await;
    let cookie =
        first.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
    let again = format!("GET /\nCookie: other=1; {}", cookie.expect("a cookie"));
    harness.route_to(&[1, 2, 3]);
    for _ in 0..3 {
        harness.expect(&again, 200, &["task 2", "!set-cookie"]).await;
    }
    harness.route_to(&[1]);
    harness.expect(&again, 200, &["task 1", "set-cookie"]).await;
}

#[tokio::test]
async fn routes_with_the_same_rule_share_by_weight() {
    let harness = Harness::new(
        &[
            "route.weight=80",
            "route.b.host=a.org",
            "route.b.weight=20",
            "route.b.redirect=http://b.org",
        ],
        &[1],
    );
    for _ in 0..100 {
        harness.send("GET /").await;
    }
    assert!(harness.tasks.reached.borrow().len().abs_diff(80) <= 3);
}

#[tokio::test]
async fn large_responses_are_compressed_for_clients_that_ask() {
    let (harness, text) = (Harness::new(&["route.compress=true"], &[1]), "word ".repeat(1_000));
    harness.expect("GET /\nAccept-Encoding: gzip", 200, &["!content-encoding"]).await;
    harness
        .expect(
            &format!("POST /\nContent-Length: 5000\n\n{text}"),
            200,
            &["!content-encoding", "vary: accept-encoding"],
        )
        .await;
    let request = http::Request::post("http://a.org/stream")
        .header("accept-encoding", "br, gzip")
        .body(full(text.clone()));
    let response =
        send(harness.connect(false), request.expect("a request")).await.expect("a response");
    let tag = response.headers()["etag"].to_str().expect("text");
    assert!(tag.starts_with("\"1-"), "{tag}");
    harness.expect(&format!("PUT /\nIf-Match: {tag}"), 200, &[">if-match: \"1\"\n"]).await;
    let (bytes, mut plain) =
        (read(response.into_body(), 500).await.expect("a small body"), String::new());
    flate2::read::GzDecoder::new(&bytes[..]).read_to_string(&mut plain).expect("gzip");
    assert_eq!(plain, text);
}

#[tokio::test]
async fn unmerged_slashes_reach_the_task_and_avoid_no_guard() {
    let admin =
        ["route.a.host=a.org", "route.a.path=/admin", "route.a.port=80", "route.a.allow=10.0.0.1"];
    let harness = Harness::new(&[&["ingress.merge_slashes=off"], &admin[..]].concat(), &[1]);
    harness.expect("GET /bucket//a//b?c", 200, &["get /bucket//a//b?c"]).await;
    harness.expect("GET //admin", 400, &["ambiguous"]).await;
    Harness::new(&[], &[1]).expect("GET /bucket//a", 200, &["get /bucket/a"]).await;
}
