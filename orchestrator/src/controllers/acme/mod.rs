//! Orders certificates (RFC 8555). The account, the challenges and the results are replicated, so every node
//! can answer the authority and any manager can go on.

mod advice;
mod http;
mod lego;

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use futures_util::future::join_all;
use instant_acme::{
    Account, AuthorizationStatus, ChallengeType, ExternalAccountKey, Identifier, NewAccount,
    NewOrder, Order, OrderStatus, RetryPolicy,
};
use model::object::PendingChallenge;
use model::routing::{AcmeChallenge, IngressSettings};
use orchestrator_core::automation::acme::{CertificateOrder, ChallengeKind, OrderOutcome};
use orchestrator_core::command::{AcmeChange, Batch, Command};
use rcgen::{
    CertificateParams, CertificateSigningRequest, CustomExtension, DistinguishedName, KeyPair,
};
use sha2::{Digest as _, Sha256};
use tokio::sync::OnceCell;
use transport::web;

pub(super) use advice::renewal_time;

use self::http::AcmeHttp;
use crate::backend::ClusterApi;

/// Nodes get a challenge within milliseconds; one that needs longer than this counts as down.
const PROPAGATION: Duration = Duration::from_secs(2);
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(70));
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// Some DNS providers take many minutes to publish a record.
const DNS_ORDER_TIMEOUT: Duration = Duration::from_secs(1_200);
/// With these an authority refuses a new order of an account that it has lost or deactivated.
const INVALID_ACCOUNT: [&str; 2] =
    ["urn:ietf:params:acme:error:accountDoesNotExist", "urn:ietf:params:acme:error:unauthorized"];

/// Carries the orders out side by side.
pub(super) async fn fulfil(
    cluster: &dyn ClusterApi,
    all: &[CertificateOrder],
) -> Vec<OrderOutcome> {
    let registered = OnceCell::new();
    join_all(all.iter().map(|wanted| outcome(cluster, wanted, &registered))).await
}

/// `registered` keeps the orders of one round from registering an account each.
async fn outcome(
    cluster: &dyn ClusterApi,
    wanted: &CertificateOrder,
    registered: &OnceCell<Result<(), String>>,
) -> OrderOutcome {
    let (host, kind, settings) = (&wanted.host, wanted.challenge, &wanted.settings);
    let http = AcmeHttp::new(settings);
    let ordered = async {
        let http = http.as_ref().map_err(|error| anyhow!("{error:#}"))?;
        let register =
            || async { register(cluster, settings, http).await.map_err(|it| format!("{it:#}")) };
        if let Err(why) = registered.get_or_init(register).await {
            bail!("cannot register at {}: {why}", settings.acme_directory);
        }
        order(cluster, wanted, http).await
    };
    let limit = if kind == ChallengeKind::Dns { DNS_ORDER_TIMEOUT } else { ORDER_TIMEOUT };
    let ordered =
        tokio::time::timeout(limit, ordered).await.unwrap_or_else(|late| Err(late.into()));
    let error = ordered.err().map(|error| format!("{error:#}"));
    match &error {
        Some(error) => tracing::warn!(host, ?kind, error, "cannot get a certificate"),
        None => tracing::info!(host, ?kind, "certificate issued"),
    }
    let retry_after = http.ok().and_then(|http| http.retry_after()).filter(|_| error.is_some());
    OrderOutcome { at: crate::host::clock(), error, retry_after }
}

async fn order(cluster: &dyn ClusterApi, wanted: &CertificateOrder, http: &AcmeHttp) -> Result<()> {
    let (settings, digest) = (&wanted.settings, account_digest(&wanted.settings));
    let stored =
        cluster.state().acme_account(digest).context("the authority has lost the account")?;
    // The parser's message could quote the key.
    let credentials = serde_json::from_slice(&serde_json::to_vec(&stored)?).ok();
    let account = Account::builder_with_http(Box::new(http.clone()))
        .from_credentials(credentials.context("the stored account is invalid")?)
        .await
        .with_context(|| format!("cannot log in at {}", settings.acme_directory))?;
    // Before lego too, whose refusals are only text. Let's Encrypt gives it this same order.
    let order = new_order(&account, wanted).await;
    if let Err(instant_acme::Error::Api(problem)) = &order
        && problem.r#type.as_deref().is_some_and(|it| INVALID_ACCOUNT.contains(&it))
    {
        // The next attempt registers a new one.
        change(cluster, AcmeChange::RemoveAccount { digest }).await?;
    }
    let mut order = order?;
    let (key, mut request) = (KeyPair::generate()?, CertificateParams::new([wanted.host.clone()])?);
    request.distinguished_name = DistinguishedName::new();
    let request = request.serialize_request(&key)?;
    let chain = match wanted.challenge {
        ChallengeKind::Http | ChallengeKind::TlsAlpn => {
            present_challenge(cluster, &mut order, wanted).await?;
            finalize(&mut order, &request).await?
        }
        ChallengeKind::Dns => {
            let variables =
                settings.acme_dns_secret.as_ref().map(|name| secret_text(cluster, name));
            let variables = variables.transpose()?.unwrap_or_default();
            lego::obtain(&request.pem()?, &stored, settings, &variables).await?
        }
    };
    let pem = format!("{chain}\n{}", key.serialize_pem());
    web::SiteCertificate::parse(pem.as_bytes())
        .map_err(|why| anyhow!("the issued certificate is invalid: {why}"))?;
    write(cluster, wanted.store(&pem, rand::random())).await
}

async fn new_order(
    account: &Account,
    wanted: &CertificateOrder,
) -> Result<Order, instant_acme::Error> {
    let names = [Identifier::Dns(wanted.host.clone())];
    // It is refused if another account has ordered that certificate, or an order has named it before.
    if let Some(old) = wanted.replaces.as_deref().and_then(advice::identifier)
        && let Ok(order) = account.new_order(&NewOrder::new(&names).replaces(old)).await
    {
        return Ok(order);
    }
    account.new_order(&NewOrder::new(&names)).await
}

/// Waits for the authority to validate the challenge. Returns the chain.
async fn finalize(order: &mut Order, request: &CertificateSigningRequest) -> Result<String> {
    let status = order.poll_ready(&POLLING).await;
    if !matches!(status, Ok(OrderStatus::Ready)) {
        match validation_error(order).await {
            Some(why) => bail!("the authority could not validate the host: {why}"),
            None => bail!("the order is {:?}", status?),
        }
    }
    order.finalize_csr(request.der()).await?;
    Ok(order.poll_certificate(&POLLING).await?)
}

/// Answers a challenge through the ingress.
async fn present_challenge(
    cluster: &dyn ClusterApi,
    order: &mut Order,
    wanted: &CertificateOrder,
) -> Result<()> {
    let (host, is_http) = (&wanted.host, wanted.challenge == ChallengeKind::Http);
    let kind = if is_http { ChallengeType::Http01 } else { ChallengeType::TlsAlpn01 };
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
    if authorization.status == AuthorizationStatus::Valid {
        return Ok(());
    }
    let mut challenge = authorization
        .challenge(kind.clone())
        .with_context(|| format!("the authority offers no {kind:?} challenge"))?;
    let proof = challenge.key_authorization();
    let response = if is_http {
        let (token, key_authorization) = (challenge.token.clone(), proof.as_str().to_owned());
        AcmeChallenge::Http { token, key_authorization }
    } else {
        let extension = CustomExtension::new_acme_identifier(proof.digest().as_ref());
        AcmeChallenge::TlsAlpn { pem: web::self_signed(host, vec![extension])? }
    };
    let pending = PendingChallenge { nonce: rand::random(), host: host.to_owned(), response };
    change(cluster, AcmeChange::AddChallenge(pending)).await?;
    tokio::time::sleep(PROPAGATION).await;
    Ok(challenge.set_ready().await?)
}

async fn validation_error(order: &mut Order) -> Option<String> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await?.ok()?;
    let challenges = &authorization.refresh().await.ok()?.challenges;
    challenges.iter().find_map(|challenge| challenge.error.as_ref()?.detail.clone())
}

fn contact(settings: &IngressSettings) -> String {
    format!("mailto:{}", settings.acme_email.as_deref().unwrap_or(""))
}

/// There is an account for each authority and address.
fn account_digest(settings: &IngressSettings) -> u32 {
    let digest = Sha256::digest(format!("{} {}", settings.acme_directory, contact(settings)));
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}

/// Makes sure that the state has an account.
async fn register(
    cluster: &dyn ClusterApi,
    settings: &IngressSettings,
    http: &AcmeHttp,
) -> Result<()> {
    let (digest, contact) = (account_digest(settings), contact(settings));
    if cluster.state().acme_account(digest).is_some() {
        return Ok(());
    }
    let binding = settings.acme_eab.as_ref().map(|(id, name)| {
        let text = secret_text(cluster, name)?;
        let digits = text.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        let key = BASE64URL_NOPAD.decode(digits.as_bytes()).ok();
        let key = key.with_context(|| format!("the secret {name} is not an HMAC key in base64"))?;
        anyhow::Ok(ExternalAccountKey::new(id.clone(), &key))
    });
    let new = NewAccount {
        contact: &[&contact],
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (_, credentials) = Account::builder_with_http(Box::new(http.clone()))
        .create(&new, settings.acme_directory.clone(), binding.transpose()?.as_ref())
        .await?;
    let account = serde_json::from_value(serde_json::to_value(&credentials)?)?;
    change(cluster, AcmeChange::AddAccount { digest, account }).await
}

fn secret_text(cluster: &dyn ClusterApi, name: &str) -> Result<String> {
    let state = cluster.state();
    let secret = state.secret_named(name).with_context(|| format!("there is no secret {name}"))?;
    let text =
        BASE64.decode(secret.spec.data.as_bytes()).ok().and_then(|it| String::from_utf8(it).ok());
    text.with_context(|| format!("the secret {name} is not text"))
}

async fn change(cluster: &dyn ClusterApi, change: AcmeChange) -> Result<()> {
    write(cluster, Command::Acme(Box::new(change))).await
}

async fn write(cluster: &dyn ClusterApi, command: Command) -> Result<()> {
    let applied = cluster.propose(Batch { commands: vec![command], base: None }, None).await?;
    applied.responses.first().context("the log answered nothing")?.clone()?;
    Ok(())
}
