//! Orders one certificate (RFC 8555). The account, the challenge and the result are secrets, so every node
//! can answer the authority and any manager can go on.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use futures_util::future::BoxFuture;
use http::header::USER_AGENT;
use http::{HeaderValue, Request};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient,
    Identifier, NewAccount, NewOrder, Order, OrderStatus, RetryPolicy,
};
use model::routing::{AcmeChallenge, CERTIFICATE_LABEL, CHALLENGE_LABEL, IngressSettings};
use model::spec::SecretSpec;
use orchestrator_core::acme::ChallengeKind;
use orchestrator_core::command::Command;
use rcgen::{CertificateParams, CustomExtension, DistinguishedName, KeyPair};
use rustls::ClientConfig;
use sha2::{Digest as _, Sha256};
use transport::{client, tls, web};

use super::certificates::ACME_LABEL;
use crate::api::Api;

/// Nodes get a new secret within milliseconds; one that needs longer than this counts as down.
const PROPAGATION: Duration = Duration::from_secs(2);
const POLLING: RetryPolicy = RetryPolicy::new().timeout(Duration::from_secs(70));
const MAX_BODY: usize = 1 << 20;

pub(super) async fn order(
    api: &Api,
    settings: &IngressSettings,
    host: &str,
    kind: ChallengeKind,
) -> Result<()> {
    let directory = &settings.acme_directory;
    let account =
        account(api, settings).await.with_context(|| format!("cannot log in at {directory}"))?;
    let mut order = account.new_order(&NewOrder::new(&[Identifier::Dns(host.to_owned())])).await?;
    present_challenge(api, &mut order, host, kind).await?;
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
    store(
        api,
        unique_name(host),
        &[(CERTIFICATE_LABEL, "true"), (ACME_LABEL, directory)],
        pem.as_bytes(),
    )
    .await
}

async fn present_challenge(
    api: &Api,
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
    store(
        api,
        unique_name("challenge"),
        &[(CHALLENGE_LABEL, host)],
        &serde_json::to_vec(&response)?,
    )
    .await?;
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
async fn account(api: &Api, settings: &IngressSettings) -> Result<Account> {
    let trust = settings.acme_ca.as_ref().map(|pem| {
        let roots = tls::roots(&tls::certificates(pem.as_bytes()).map_err(anyhow::Error::msg)?)?;
        anyhow::Ok(Arc::new(tls::client(roots, None)?))
    });
    let builder = Account::builder_with_http(Box::new(AcmeHttp(trust.transpose()?)));
    let contact = format!("mailto:{}", settings.acme_email.as_deref().unwrap_or(""));
    let digest = Sha256::digest(format!("{} {contact}", settings.acme_directory));
    let name = format!("acme-account-{}", HEXLOWER.encode(&digest[..4]));
    if let Some(secret) = api.0.cluster.state().secret_named(&name) {
        let credentials = serde_json::from_slice(&BASE64.decode(secret.spec.data.as_bytes())?).ok();
        let credentials = credentials
            .with_context(|| format!("secret {name} is not an ACME account; remove it"))?;
        return Ok(builder.from_credentials(credentials).await?);
    }
    let new = NewAccount {
        contact: &[&contact],
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (account, credentials) =
        builder.create(&new, settings.acme_directory.clone(), None).await?;
    store(api, name, &[], &serde_json::to_vec(&credentials)?).await?;
    Ok(account)
}

/// The name of a secret has at most 64 characters.
fn unique_name(subject: &str) -> String {
    format!("acme-{subject:.50}-{:08x}", rand::random::<u32>())
}

async fn store(api: &Api, name: String, labels: &[(&str, &str)], data: &[u8]) -> Result<()> {
    let labels =
        labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let spec =
        Box::new(SecretSpec { name, labels, data: BASE64.encode(data), ..SecretSpec::default() });
    api.propose(Command::CreateSecret { spec })
        .await
        .map(drop)
        .map_err(|error| anyhow!(error.message))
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
