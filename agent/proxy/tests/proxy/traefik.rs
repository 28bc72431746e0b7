//! The middlewares that only Traefik's labels have.

use crate::harness::Harness;

/// A router for `t.org` with the middleware `m`. `more` are labels below `traefik.http.`.
fn routed(more: &[&str]) -> Harness {
    let own = [
        "routers.r.rule=Host(`t.org`)",
        "routers.r.middlewares=m",
        "services.s.loadbalancer.server.port=80",
    ];
    let labels: Vec<String> =
        own.iter().chain(more).map(|it| format!("traefik.http.{it}")).collect();
    Harness::new(&Vec::from_iter(labels.iter().map(String::as_str)), &[1])
}

#[tokio::test]
async fn cors_answers_preflights_and_names_only_listed_origins() {
    let harness = routed(&[
        "middlewares.m.headers.accessControlAllowOriginList=https://b.org",
        "middlewares.m.headers.accessControlAllowMethods=GET,PUT",
        "middlewares.m.headers.accessControlMaxAge=60",
        "middlewares.m.headers.addVaryHeader=true",
    ]);
    let preflight =
        "OPTIONS http://t.org/\nOrigin: https://b.org\nAccess-Control-Request-Method: PUT";
    harness.expect(preflight, 200, &["allow-methods: get,put", "max-age: 60", "!task 1"]).await;
    let get = |origin| format!("GET http://t.org/\nOrigin: https://{origin}");
    harness.expect(&get("b.org"), 200, &["allow-origin: https://b.org", "vary: origin"]).await;
    harness.expect(&get("c.org"), 200, &["!allow-origin", "task 1"]).await;
}

#[tokio::test]
async fn error_page_replaces_the_body_and_keeps_the_challenge() {
    let harness = routed(&[
        "routers.r.middlewares=m,pw",
        "middlewares.m.errors.status=400-401",
        "middlewares.m.errors.service=s",
        "middlewares.m.errors.query=/{status}.html",
        "middlewares.pw.basicauth.users=ann:{SHA}VBPuJHI7uixaa6LQGWx4s+5GKNE=",
        "middlewares.pw.basicauth.realm=staff",
    ]);
    let expected = ["get /401.html", "realm=\"staff\"", "!>cookie"];
    harness.expect("GET http://t.org/a\nCookie: s=1", 401, &expected).await;
}

#[tokio::test]
async fn forward_auth_filters_request_headers_and_replaces_by_pattern() {
    let harness = routed(&[
        "middlewares.m.forwardauth.address=http://tasks.web/verify",
        "middlewares.m.forwardauth.authRequestHeaders=Cookie",
        "middlewares.m.forwardauth.authResponseHeadersRegex=^Remote-",
        "middlewares.m.forwardauth.addAuthCookiesToResponse=renewed",
        "middlewares.m.forwardauth.maxResponseBodySize=8192",
    ]);
    harness.expect("GET http://t.org/a\nAccept: x", 302, &["!>accept", "forwarded-uri: /a"]).await;
    let expected = [">remote-user: ann", "!root", "set-cookie: renewed=1"];
    harness.expect("GET http://t.org/\nCookie: s=1\nRemote_Role: root", 200, &expected).await;
}

#[tokio::test]
async fn task_gets_its_address_as_host_without_pass_host_header() {
    let harness =
        routed(&["routers.r.middlewares=", "services.s.loadbalancer.passHostHeader=false"]);
    harness
        .expect("GET http://t.org/", 200, &[">host: 192.0.2.9:80", "forwarded-host: t.org"])
        .await;
}

#[tokio::test]
async fn only_a_replaced_path_is_named_to_the_task() {
    let harness = routed(&[
        "middlewares.m.replacePathRegex.regex=^/a",
        "middlewares.m.replacePathRegex.replacement=/b",
    ]);
    harness.expect("GET http://t.org/a/1", 200, &["get /b/1", ">x-replaced-path: /a/1"]).await;
    harness.expect("GET http://t.org/c", 200, &["get /c", "!x-replaced-path"]).await;
    let harness = routed(&["middlewares.m.addPrefix.prefix=/b"]);
    harness.expect("GET http://t.org/a?q", 200, &["get /b/a?q", "!x-replaced-path"]).await;
}

#[tokio::test]
async fn headers_reach_only_the_responses_of_later_middlewares() {
    for (order, part) in [("m,up", "x-frame-options"), ("up,m", "!x-frame-options")] {
        let harness = routed(&[
            &format!("routers.r.middlewares={order}"),
            "middlewares.m.headers.frameDeny=true",
            "middlewares.m.headers.hostsProxyHeaders=X-Forwarded-Host",
            "middlewares.up.redirectScheme.scheme=https",
        ]);
        harness.expect("GET http://t.org/", 302, &[part]).await;
    }
}

#[tokio::test]
async fn invalid_escape_is_refused_as_by_traefik() {
    let harness = routed(&["routers.r.middlewares="]);
    harness.expect("GET http://t.org/100%", 400, &["percent-encoding"]).await;
    harness.expect("GET http://t.org/100%25", 200, &["get /100%25"]).await;
}
