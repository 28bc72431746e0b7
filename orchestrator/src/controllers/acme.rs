//! Orders one certificate (RFC 8555). The account, the challenge and the result are replicated, so every node
//! can answer the authority and any manager can go on.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::USER_AGENT;
use http::{HeaderValue, Request};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use model::object::{PendingChallenge, Secret};
use model::routing::{AcmeChallenge, IngressSettings};
use orchestrator_core::automation::acme::{
    CertificateOrder, ChallengeKind, Coverage, OrderOutcome,
};
use orchestrator_core::command::{AcmeChange, Batch, Command};
use rcgen::{CertificateParams, CustomExtension, DistinguishedName, KeyPair};
use rustls::ClientConfig;
use sha2::{Digest as _, Sha256};
use transport::{client, tls, web};

use crate::api::ClusterApi;

/// Nodes get a challenge within milliseconds; one that needs longer than this counts as down.
const PROPAGATION: Duration = Duration::from_secs(2);
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(70));
const MAX_BODY: usize = 1 << 20;
const ORDER_TIMEOUT: Duration = Duration::from_secs(180);
/// With these an authority refuses a new order of an account that it has lost or deactivated.
const INVALID_ACCOUNT: [&str; 2] =
    ["urn:ietf:params:acme:error:accountDoesNotExist", "urn:ietf:params:acme:error:unauthorized"];

pub(super) fn coverage(certificate: &Secret) -> Option<Coverage> {
    crate::site_certificates::parse(&certificate.spec.data).ok()
}

pub(super) async fn fulfil(cluster: &dyn ClusterApi, wanted: &CertificateOrder) -> OrderOutcome {
    let ordered = tokio::time::timeout(ORDER_TIMEOUT, order(cluster, wanted)).await;
    let error =
        ordered.unwrap_or_else(|late| Err(late.into())).err().map(|error| format!("{error:#}"));
    let (host, kind) = (&wanted.host, wanted.challenge);
    match &error {
        Some(error) => tracing::warn!(host, ?kind, error, "cannot get a certificate"),
        None => tracing::info!(host, ?kind, "certificate issued"),
    }
    OrderOutcome { at: crate::host::clock(), error }
}

async fn order(cluster: &dyn ClusterApi, wanted: &CertificateOrder) -> Result<()> {
    let (settings, host, kind) = (&wanted.settings, wanted.host.as_str(), wanted.challenge);
    let directory = &settings.acme_directory;
    let (digest, account) = account(cluster, settings)
        .await
        .with_context(|| format!("cannot log in at {directory}"))?;
    let order = account.new_order(&NewOrder::new(&[Identifier::Dns(host.to_owned())])).await;
    if let Err(instant_acme::Error::Api(problem)) = &order
        && problem.r#type.as_deref().is_some_and(|it| INVALID_ACCOUNT.contains(&it))
    {
        // The next attempt registers a new one.
        change(cluster, AcmeChange::RemoveAccount { digest }).await?;
    }
    let mut order = order?;
    present_challenge(cluster, &mut order, host, kind).await?;
    let status = order.poll_ready(&POLLING).await;
    if !matches!(status, Ok(OrderStatus::Ready)) {
        match validation_error(&mut order).await {
            Some(why) => bail!("the authority could not validate the host: {why}"),
            None => bail!("the order is {:?}", status?),
        }
    }
    let (key, mut request) = (KeyPair::generate()?, CertificateParams::new([host.to_owned()])?);
    request.distinguished_name = DistinguishedName::new();
    order.finalize_csr(request.serialize_request(&key)?.der()).await?;
    let pem = format!("{}\n{}", order.poll_certificate(&POLLING).await?, key.serialize_pem());
    web::SiteCertificate::parse(pem.as_bytes())
        .map_err(|why| anyhow!("the issued certificate is invalid: {why}"))?;
    write(cluster, wanted.store(&pem, rand::random())).await
}

async fn present_challenge(
    cluster: &dyn ClusterApi,
    order: &mut Order,
    host: &str,
    kind: ChallengeKind,
) -> Result<()> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
    if authorization.status == AuthorizationStatus::Valid {
        return Ok(());
    }
    let wanted = match kind {
        ChallengeKind::Http => ChallengeType::Http01,
        ChallengeKind::TlsAlpn => ChallengeType::TlsAlpn01,
    };
    let mut challenge = authorization
        .challenge(wanted)
        .with_context(|| format!("the authority offers no {kind:?} challenge"))?;
    let proof = challenge.key_authorization();
    let response = match kind {
        ChallengeKind::Http => AcmeChallenge::Http {
            token: challenge.token.clone(),
            key_authorization: proof.as_str().to_owned(),
        },
        ChallengeKind::TlsAlpn => {
            let extension = CustomExtension::new_acme_identifier(proof.digest().as_ref());
            AcmeChallenge::TlsAlpn { pem: web::self_signed(host, vec![extension])? }
        }
    };
    let pending = PendingChallenge { nonce: rand::random(), host: host.to_owned(), response };
    change(cluster, AcmeChange::AddChallenge(pending)).await?;
    tokio::time::sleep(PROPAGATION).await;
    Ok(challenge.set_ready().await?)
}

async fn validation_error(order: &mut Order) -> Option<String> {
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await?.ok()?;
    authorization
        .refresh()
        .await
        .ok()?
        .challenges
        .iter()
        .find_map(|challenge| challenge.error.as_ref()?.detail.clone())
}

/// There is one for each authority and address.
async fn account(cluster: &dyn ClusterApi, settings: &IngressSettings) -> Result<(u32, Account)> {
    let trust = settings.acme_ca.as_ref().map(|pem| {
        let roots = tls::roots(&tls::certificates(pem.as_bytes()).map_err(anyhow::Error::msg)?)?;
        anyhow::Ok(Arc::new(tls::client(roots, None)?))
    });
    let builder = Account::builder_with_http(Box::new(AcmeHttp(trust.transpose()?)));
    let contact = format!("mailto:{}", settings.acme_email.as_deref().unwrap_or(""));
    let digest = Sha256::digest(format!("{} {contact}", settings.acme_directory));
    let digest = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
    if let Some(stored) = cluster.state().acme_account(digest) {
        // The parser's message could quote the key.
        let credentials = serde_json::from_slice(&serde_json::to_vec(&stored)?).ok();
        let credentials = credentials.context("the stored account is invalid")?;
        return Ok((digest, builder.from_credentials(credentials).await?));
    }
    let new = NewAccount {
        contact: &[&contact],
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (account, credentials) =
        builder.create(&new, settings.acme_directory.clone(), None).await?;
    let stored = serde_json::from_value(serde_json::to_value(&credentials)?)?;
    change(cluster, AcmeChange::AddAccount { digest, account: stored }).await?;
    Ok((digest, account))
}

async fn change(cluster: &dyn ClusterApi, change: AcmeChange) -> Result<()> {
    write(cluster, Command::Acme(Box::new(change))).await
}

async fn write(cluster: &dyn ClusterApi, command: Command) -> Result<()> {
    let applied = cluster.propose(Batch { commands: vec![command], base: None }, None).await?;
    applied.responses.first().context("the log answered nothing")?.clone()?;
    Ok(())
}

/// The library's own client resolves names with the C library, which a static program must not.
struct AcmeHttp(Option<Arc<ClientConfig>>);

impl HttpClient for AcmeHttp {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let (trust, (mut head, body)) = (self.0.clone(), request.into_parts());
        head.headers.insert(
            USER_AGENT,
            HeaderValue::from_static(concat!("swarmctl/", env!("CARGO_PKG_VERSION"))),
        );
        Box::pin(async move {
            let body = client::full(
                client::read(body, MAX_BODY).await.map_err(instant_acme::Error::Other)?,
            );
            let response = web::fetch(Request::from_parts(head, body), trust).await;
            response.map(Into::into).map_err(instant_acme::Error::Other)
        })
    }
}
