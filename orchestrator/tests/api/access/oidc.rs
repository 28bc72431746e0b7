//! Logins and identity tokens, with a real provider.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};

use super::glewlwyd::Glewlwyd;
use super::request;
use crate::client::{Answer, Client};

/// The example of RFC 7636.
const VERIFIER: &str = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
const CHALLENGE: &str = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM";
const PAGE: &str = "https://127.0.0.1/";

fn mapping() -> Value {
    json!({"Claims": {"groups": "shop"}, "Binding": {"Role": "deployer", "Stacks": ["shop"]}})
}

async fn cluster_of(provider: &Glewlwyd, client_id: &str, secret: &str) -> Client {
    cluster_at(&provider.issuer(), client_id, secret).await
}

async fn cluster_at(issuer: &str, client_id: &str, secret: &str) -> Client {
    let client = Client::new(0);
    let spec = json!({"Name": "company", "Issuer": format!("{issuer}/"), "Audience": client_id,
        "ClientSecret": secret, "Interactive": true, "SessionSeconds": 3600});
    client.post("/access/providers", &spec).await.ok();
    client.post("/access/providers/company/map", &mapping()).await.ok();
    client
}

async fn anonymous(client: &Client, line: &str, body: Value) -> Answer {
    client.send(request("[]", line, &body)).await
}

/// The holder's name, or why the token is refused.
async fn holder(client: &Client, token: &str) -> String {
    let request = Request::get(model::access::AUTHENTICATE_PATH)
        .header("authorization", format!("Bearer {token}"));
    let answer = client.send(request.body(Body::empty()).expect("a request")).await;
    answer.body["User"].as_str().unwrap_or(answer.message()).to_owned()
}

/// Polls, because keys are fetched at most once a second and tokens expire in real time.
async fn await_holder(client: &Client, token: &str, expected: &str) {
    for _ in 0..240 {
        if holder(client, token).await.ends_with(expected) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    panic!("expected {expected}: {}", holder(client, token).await);
}

fn session(answer: Answer) -> String {
    answer.ok()["Session"]["Token"].as_str().expect("a session").to_owned()
}

async fn device_login(client: &Client, provider: &Glewlwyd, user: &str) -> Answer {
    let flow = anonymous(client, "POST /login/device/company", Value::Null).await.ok();
    let proof = json!({"DeviceCode": {"Provider": "company", "Code": flow["device_code"]}});
    assert!(
        anonymous(client, "POST /login/token", proof.clone()).await.ok().is_string(),
        "it is pending"
    );
    provider.run(&["visit", user, flow["verification_uri_complete"].as_str().expect("a URL")]);
    anonymous(client, "POST /login/token", proof).await
}

async fn browser_login(
    client: &Client,
    provider: &Glewlwyd,
    verifier: &str,
    nonce: &str,
) -> Answer {
    let url = anonymous(client, "GET /login/authorization/company", Value::Null).await.ok();
    let url = format!(
        "{}&redirect_uri={PAGE}&nonce=mine&code_challenge={CHALLENGE}&code_challenge_method=S256",
        url.as_str().expect("a URL")
    );
    let back = provider.run(&["visit", "ann", &url]);
    let code = back.split(['?', '&']).find_map(|it| it.strip_prefix("code=")).expect(&back);
    let proof = json!({"Provider": "company", "Code": code, "Verifier": verifier, "Nonce": nonce, "RedirectUri": PAGE});
    anonymous(client, "POST /login/token", json!({"AuthorizationCode": proof})).await
}

#[tokio::test]
async fn login_by_device_or_browser_gives_the_mapped_roles_until_they_are_unmapped() {
    let Some(provider) = Glewlwyd::start() else { return };
    for (client_id, secret) in [("other", "hunter2"), ("swarmctl", "")] {
        let client = cluster_of(&provider, client_id, secret).await;
        assert!(!client.get("/access/providers").await.text.contains("hunter2"));
        let token = session(device_login(&client, &provider, "ann").await);
        assert_eq!(holder(&client, &token).await, "company:ann@example.com");
        let refusal = device_login(&client, &provider, "bob").await;
        assert!(
            refusal
                .message()
                .starts_with("no role is mapped to company:bob@example.com, groups=[staff]"),
            "{}",
            refusal.text
        );

        let opened = browser_login(&client, &provider, VERIFIER, "mine").await.ok();
        assert_eq!(opened["Session"]["Identity"]["Roles"], json!([mapping()["Binding"]]));
        assert_eq!(browser_login(&client, &provider, CHALLENGE, "mine").await.status, 401);
        assert_eq!(browser_login(&client, &provider, VERIFIER, "another").await.status, 401);

        client.post("/access/providers/company/unmap", &mapping()).await.ok();
        assert!(holder(&client, &token).await.contains("was revoked"));
    }
}

#[tokio::test]
async fn identity_token_that_is_forged_expired_or_for_others_is_refused() {
    let Some(provider) = Glewlwyd::start() else { return };
    let client = cluster_of(&provider, "swarmctl", "").await;
    let [ann, bob] = ["ann", "bob"].map(|user| provider.run(&["token", user, "swarmctl"]));
    assert_eq!(holder(&client, &ann).await, "company:ann@example.com");
    assert!(holder(&Client::new(0), &ann).await.contains("from another issuer"));
    assert!(
        holder(&client, &provider.run(&["token", "ann", "other"]))
            .await
            .contains("for another audience")
    );
    let (ann, bob) = (Vec::from_iter(ann.split('.')), Vec::from_iter(bob.split('.')));
    let [none, hmac] = ["none", "HS256"]
        .map(|it| BASE64URL_NOPAD.encode(json!({"alg": it}).to_string().as_bytes()));
    for forged in [[ann[0], ann[1], bob[2]], [&none, ann[1], ""], [&hmac, ann[1], ann[2]]] {
        assert!(holder(&client, &forged.join(".")).await.starts_with("invalid identity token"));
    }
    provider.run(&["rotate", "1"]);
    await_holder(&client, &provider.run(&["token", "ann", "swarmctl"]), "it has expired").await;
}

#[tokio::test]
async fn sessions_outlast_an_outage_and_a_key_rotation_of_the_provider() {
    let Some(mut provider) = Glewlwyd::start() else { return };
    let client = cluster_of(&provider, "swarmctl", "").await;
    let old = provider.run(&["token", "ann", "swarmctl"]);
    let token =
        session(anonymous(&client, "POST /login/token", json!({"IdentityToken": old})).await);
    provider.kill();
    for valid in [&token, &old] {
        assert_eq!(holder(&client, valid).await, "company:ann@example.com");
    }
    let refusal = anonymous(&client, "POST /login/device/company", Value::Null).await;
    assert!(
        refusal.message().starts_with("the identity provider is unavailable"),
        "{}",
        refusal.text
    );

    provider.resume();
    provider.run(&["rotate"]);
    await_holder(&client, &provider.run(&["token", "ann", "swarmctl"]), "ann@example.com").await;
    assert!(holder(&client, &old).await.ends_with("not signed with a key of its issuer"));
    assert_eq!(holder(&client, &token).await, "company:ann@example.com");
}

#[tokio::test]
async fn second_provider_logs_every_kind_of_client_in_and_is_quoted() {
    let root = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    if !root.join("node_modules/oidc-provider").exists() {
        return test_kit::skip("no oidc-provider; run `make web`");
    }
    let mut node = Command::new("node");
    node.arg(root.join("tests/oidc-provider.ts")).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut server = node.stderr(Stdio::null()).spawn().expect("node starts");
    // The pipe stays open, because the library prints notices there.
    let mut lines = BufReader::new(server.stdout.take().expect("a pipe")).lines();
    let mut printed = lines.by_ref().map_while(Result::ok);
    let issuer = printed.find(|it| it.starts_with("http://")).expect("an issuer");
    let secret = "hunter2 & more";
    for (client_id, secret) in [("header", secret), ("form", secret), ("public", ""), ("pkce", "")]
    {
        let client = cluster_at(&issuer, client_id, secret).await;
        let flow = anonymous(&client, "POST /login/device/company", Value::Null).await.ok();
        let proof = json!({"DeviceCode": {"Provider": "company", "Code": flow["device_code"]}});
        assert_eq!(anonymous(&client, "POST /login/token", proof.clone()).await.ok(), "Pending");
        let url = format!("{issuer}/approve/{}", flow["user_code"].as_str().expect("a code"));
        let visit = Command::new("curl").args(["-sf", "--noproxy", "*", &url]).status();
        assert!(visit.expect("curl starts").success());
        let token = session(anonymous(&client, "POST /login/token", proof).await);
        assert_eq!(holder(&client, &token).await, "company:ann@example.com", "{client_id}");
    }
    let client = cluster_at(&issuer, "form", "mistyped").await;
    let refusal = anonymous(&client, "POST /login/device/company", Value::Null).await;
    let expected = "invalid_client (client authentication failed)";
    assert!(refusal.message().ends_with(expected), "{}", refusal.text);
    server.wait().expect("it ends with its input");
}
