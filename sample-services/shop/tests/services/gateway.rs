//! The shop through its gateway, with logins at a real glewlwyd.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use reqwest::Response;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::processes::are_installed;
use crate::site::{COMPLETED, SERVICES, Site, basket, becomes, eventually};

/// One test, because the provider takes seconds to set up.
#[tokio::test]
async fn gateway_with_a_real_provider_guards_traces_caches_and_limits() -> Result<()> {
    if !are_installed(&["glewlwyd", "sqlite3", "jq", "curl"]) {
        return Ok(());
    }
    let Some(mut site) = Site::up(&["login"]).await? else { return Ok(()) };
    let url = |name| site.processes.url(name);
    site.processes.environment = vec![
        ("SHOP_URL", url("gateway")),
        ("SHOP_ISSUER", url("login") + "/api/oidc"),
        ("SHOP_ORDERS", url("orders")),
        ("SHOP_INVENTORY", url("inventory")),
        ("SHOP_TRACES", url("traces")),
        ("SHOP_RATE_LIMIT", "1000".to_owned()),
        ("SHOP_OTLP_LISTEN", site.processes.address("otlp")),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", url("otlp")),
        ("OTEL_BSP_SCHEDULE_DELAY", "200".to_owned()),
    ];
    site.start(&["traces"])?;
    site.start(&SERVICES)?;
    becomes(true, async || Ok(site.processes.path("configured").exists())).await?;
    site.start(&["gateway"])?;
    becomes(303, async || Ok(get(&site, "", "/auth/login").await?.status())).await?;

    let ann = log_in(&site, "ann").await?;
    let id = Uuid::new_v4();
    let request = site.http.put(format!("{}/api/v1/orders/{id}", site.processes.url("gateway")));
    let placed =
        request.header("cookie", &ann).json(&basket("beans", 1, "approved")).send().await?;
    let trace = header(&placed, "x-trace-id")?;
    site.wait_for(id, COMPLETED).await?;

    check_trace(&site, &ann, trace).await?;
    check_roles(&site, &ann, id, trace).await?;
    check_refused_logins(&site).await?;
    check_catalogue(&mut site).await?;
    check_rate_limit(&mut site).await
}

async fn check_trace(site: &Site, session: &str, trace: &str) -> Result<()> {
    eventually(async || {
        let spans: Vec<Value> =
            get(site, session, &format!("/api/v1/traces/{trace}")).await?.json().await?;
        let all = |key| spans.iter().filter_map(|span| span[key].as_str()).collect::<BTreeSet<_>>();
        ensure!(all("service").len() == 5, "{:?}", all("service"));
        ensure!(all("name").is_superset(&["send shop.payments", "INSERT ledger"].into()));
        ensure!(all("parent").difference(&all("id")).eq([&""]), "a span has no parent");
        Ok(())
    })
    .await?;
    let (_, token) = session.split_once('=').context("a cookie")?;
    for service in SERVICES.into_iter().chain(["gateway"]) {
        let log = site.processes.log(service);
        assert!(log.contains(&format!(r#""trace_id":"{trace}""#)), "{service}");
        assert!(!log.contains(token), "{service}");
    }
    Ok(())
}

async fn check_roles(site: &Site, ann: &str, order: Uuid, trace: &str) -> Result<()> {
    let (bob, cleo) = (log_in(site, "bob").await?, log_in(site, "cleo").await?);
    let signature = |session: &str| session.rsplit('.').next().unwrap_or_default().to_owned();
    let wrongly_signed = cleo.replace(&signature(&cleo), &signature(&bob));
    for (path, statuses) in [
        (format!("/api/v1/orders/{order}"), [200, 404, 200, 401, 401]),
        (format!("/api/v1/traces/{trace}"), [200, 404, 200, 401, 401]),
        ("/api/v1/sales".to_owned(), [403, 403, 200, 401, 401]),
        ("/api/v1/products/mug".to_owned(), [200; 5]),
        ("/metrics".to_owned(), [404; 5]),
    ] {
        for (session, status) in [ann, &bob, &cleo, "", &wrongly_signed].into_iter().zip(statuses) {
            assert_eq!(get(site, session, &path).await?.status(), status, "{path}");
        }
    }
    for (session, is_listed) in [(ann, true), (&cleo, true), (&bob, false)] {
        becomes(is_listed, async || {
            Ok(get(site, session, "/api/v1/orders")
                .await?
                .text()
                .await?
                .contains(&order.to_string()))
        })
        .await?;
    }
    Ok(())
}

async fn check_refused_logins(site: &Site) -> Result<()> {
    assert_eq!(
        authenticate(site, "admin", "password").await?.status(),
        401,
        "the schema's account"
    );
    // The state, the nonce and the PKCE verifier.
    for changed in 0..3 {
        let (attempt, callback) = authorize(site, "ann").await?;
        let mut parts: Vec<_> = attempt.split('.').map(str::to_owned).collect();
        parts[changed].push('x');
        let response = site.http.get(callback).header("cookie", parts.join(".")).send().await?;
        assert_eq!(header(&response, "location")?, "/#/login-failed", "part {changed}");
    }
    Ok(())
}

async fn check_catalogue(site: &mut Site) -> Result<()> {
    let v1: Value = get(site, "", "/api/v1/products").await?.json().await?;
    assert_eq!(v1[0]["price_cents"], 2400);

    site.kill(&SERVICES)?;
    assert_eq!(get(site, "", "/api/v1/products/mug").await?.status(), 503);
    let age = async || {
        anyhow::Ok(header(&get(site, "", "/api/v2/products").await?, "age")?.parse::<u64>()?)
    };
    becomes(true, async || Ok(age().await? > 2)).await?;
    let v2: Value = get(site, "", "/api/v2/products").await?.json().await?;
    assert_eq!(v2["products"][0]["price"], json!({"cents": 2400, "currency": "EUR"}));
    Ok(())
}

async fn check_rate_limit(site: &mut Site) -> Result<()> {
    site.kill(&["gateway"])?;
    site.processes.environment.push(("SHOP_RATE_LIMIT", "1".to_owned()));
    site.start(&["gateway"])?;
    let url = site.processes.url("gateway") + "/auth/session";
    let from =
        async |address| Ok(site.http.get(&url).header("x-real-ip", address).send().await?.status());
    becomes(429, async || from("192.0.2.1").await).await?;
    assert_eq!(from("192.0.2.2").await?, 200);
    Ok(())
}

/// The session's cookie.
async fn log_in(site: &Site, user: &str) -> Result<String> {
    let (attempt, callback) = authorize(site, user).await?;
    cookie(&site.http.get(callback).header("cookie", attempt).send().await?)
}

/// Does what the provider's page does. Returns the gateway's cookie and the URL of its callback.
async fn authorize(site: &Site, user: &str) -> Result<(String, String)> {
    let begun = get(site, "", "/auth/login").await?;
    let password = site.settings.secret(&format!("password_{user}"))?;
    let session = cookie(&authenticate(site, user, &password).await?)?;
    let url = format!("{}&g_continue", header(&begun, "location")?);
    let authorized = site.http.get(url).header("cookie", session).send().await?;
    Ok((cookie(&begun)?, header(&authorized, "location")?.to_owned()))
}

async fn authenticate(site: &Site, user: &str, password: &str) -> Result<Response> {
    let request = site.http.post(site.processes.url("login") + "/api/auth/");
    Ok(request.json(&json!({"username": user, "password": password})).send().await?)
}

async fn get(site: &Site, session: &str, path: &str) -> Result<Response> {
    Ok(site.http.get(site.processes.url("gateway") + path).header("cookie", session).send().await?)
}

fn header<'a>(response: &'a Response, name: &str) -> Result<&'a str> {
    Ok(response
        .headers()
        .get(name)
        .with_context(|| format!("no {name} in {response:?}"))?
        .to_str()?)
}

fn cookie(response: &Response) -> Result<String> {
    Ok(header(response, "set-cookie")?.split(';').next().unwrap_or_default().to_owned())
}
