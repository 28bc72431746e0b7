//! The public web: certificates of sites, and requests to servers outside the cluster.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use http::header::{HOST, USER_AGENT};
use http::{HeaderValue, Request, Response};
use hyper::body::Incoming;
use model::Timestamp;
use model::routing::{IngressSettings, is_staging};
use rustls::ClientConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::CertifiedKey;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use x509_parser::prelude::{FromDer as _, GeneralName, ParsedExtension, X509Certificate};

use crate::client::{self, BoxError, HttpBody};
use crate::endpoint::Endpoint;
use crate::forward_proxy::ForwardProxy;
use crate::{certificate, tls};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A site's certificate chain with its key.
#[derive(Clone, Debug)]
pub struct SiteCertificate {
    /// In lower case; they may begin with `*.`, or be IP addresses.
    pub hosts: Vec<String>,
    pub valid_from: Timestamp,
    pub valid_to: Timestamp,
    pub key: Arc<CertifiedKey>,
    /// The authority's key identifier and the serial number, which name it for ARI (RFC 9773).
    pub renewal_id: Option<(Vec<u8>, Vec<u8>)>,
    /// Another has signed it, whose certificate does not follow.
    pub lacks_issuer: bool,
    /// The name, in DER, of the authority that a client must know already.
    pub trust_anchor: Vec<u8>,
}

impl SiteCertificate {
    /// # Errors
    /// What keeps a server from using it.
    pub fn parse(pem: &[u8]) -> Result<SiteCertificate, String> {
        // The parser's own errors may quote a line of the key.
        let chain =
            tls::certificates(pem).map_err(|_| "it contains no valid certificate in PEM")?;
        let key = PrivateKeyDer::from_pem_slice(pem).map_err(
            |_| "it contains no unencrypted private key; append the key to the certificate chain",
        )?;
        let key = tls::provider().key_provider.load_private_key(key);
        let key = key.map_err(
            |_| "unsupported key; use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519",
        )?;
        let (_, leaf) = X509Certificate::from_der(&chain[0]).map_err(|error| error.to_string())?;
        if key.public_key().is_some_and(|public| *public != *leaf.public_key().raw) {
            return Err("the key does not belong to the first certificate".to_owned());
        }
        let names = leaf.subject_alternative_name().ok().flatten();
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let hosts = Vec::from_iter(names.filter_map(|name| match name {
            GeneralName::DNSName(host) => Some(host.to_ascii_lowercase()),
            GeneralName::IPAddress(octets) => address(octets).map(|it| it.to_string()),
            _ => None,
        }));
        if hosts.is_empty() {
            return Err("the certificate has no DNS name or address in subjectAltName".to_owned());
        }
        let (valid_from, valid_to) =
            certificate::validity(pem).ok_or("the certificate has no validity period")?;
        let authority = leaf.extensions().iter().find_map(|it| match it.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => id.key_identifier.as_ref(),
            _ => None,
        });
        let renewal_id = authority.map(|id| (id.0.to_vec(), leaf.raw_serial().to_vec()));
        let lacks_issuer = certificate::trust_of(&chain, &chain[..1]).issuer.is_empty();
        let last = chain.last().filter(|_| !lacks_issuer);
        let last = last.and_then(|it| X509Certificate::from_der(it).ok());
        let trust_anchor = last.as_ref().map_or(&leaf, |it| &it.1).issuer().as_raw().to_vec();
        let key = Arc::new(CertifiedKey::new(chain, key));
        Ok(SiteCertificate {
            hosts,
            valid_from,
            valid_to,
            key,
            renewal_id,
            lacks_issuer,
            trust_anchor,
        })
    }

    /// The highest serves a host: a valid one before an invalid one, one that browsers trust before one
    /// of a staging authority, one of the current authority before a former, an exact name before a
    /// wildcard, then the newest. `issuer` is the directory of its ACME authority.
    #[must_use]
    pub fn rank(
        &self,
        host: &str,
        issuer: Option<&str>,
        settings: &IngressSettings,
        now: Timestamp,
    ) -> impl Ord + use<> {
        (
            (self.valid_from..self.valid_to).contains(&now),
            !issuer.is_some_and(is_staging),
            issuer.is_none_or(|it| it == settings.acme_directory),
            self.hosts.iter().any(|it| it == host),
            self.valid_from,
        )
    }
}

fn address(octets: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(octets).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from)).ok()
}

/// A self-signed certificate for a host, and its key, in PEM.
///
/// # Errors
/// When the host is not ASCII.
pub fn self_signed(
    host: &str,
    extensions: Vec<rcgen::CustomExtension>,
) -> Result<String, rcgen::Error> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new([host.to_owned()])?;
    params.distinguished_name.push(rcgen::DnType::CommonName, "swarmctl self-signed");
    params.custom_extensions = extensions;
    Ok(params.self_signed(&key)?.pem() + &key.serialize_pem())
}

/// Sends one request to its absolute URL. Without `trust` the host's own root certificates count.
/// A request for an `https` URL goes through `proxy`, if that is set and does not exempt its host.
///
/// # Errors
/// When there is no response.
pub async fn fetch(
    mut request: Request<HttpBody>,
    trust: Option<Arc<ClientConfig>>,
    proxy: Option<&ForwardProxy>,
) -> Result<Response<Incoming>, BoxError> {
    static SYSTEM: LazyLock<Result<Arc<ClientConfig>, rustls::Error>> =
        LazyLock::new(tls::trusting_system);
    let url = std::mem::take(request.uri_mut());
    let authority = url.authority().ok_or("the URL has no host")?;
    let address =
        |default| format!("{}:{}", authority.host(), authority.port_u16().unwrap_or(default));
    let stream = if url.scheme_str() == Some("https") {
        let name = authority.host().trim_matches(['[', ']']).to_owned();
        let config = trust.map_or_else(|| SYSTEM.clone(), Ok)?;
        match proxy.filter(|proxy| proxy.is_for(&url)) {
            Some(proxy) => {
                let secured = async {
                    let tunnel = proxy.tunnel(&url, &address(443), CONNECT_TIMEOUT).await?;
                    Ok::<_, BoxError>(
                        TlsConnector::from(config).connect(name.try_into()?, tunnel).await?,
                    )
                };
                Box::new(timeout(CONNECT_TIMEOUT, secured).await??)
            }
            None => {
                Endpoint::Tls { address: address(443), name, config }
                    .connect(CONNECT_TIMEOUT)
                    .await?
            }
        }
    } else {
        Endpoint::Tcp(address(80)).connect(CONNECT_TIMEOUT).await?
    };
    request.headers_mut().insert(HOST, authority.as_str().parse()?);
    *request.uri_mut() = url.path_and_query().cloned().map(Into::into).unwrap_or_default();
    Ok(client::send(stream, request).await?)
}

/// [`fetch`] for requests that swarmctl makes in its own name: through the proxy of the
/// environment, and with our `User-Agent` unless the request has one.
///
/// # Errors
/// When there is no response.
pub async fn call_out(
    mut request: Request<HttpBody>,
    trust: Option<Arc<ClientConfig>>,
) -> Result<Response<Incoming>, BoxError> {
    let agent = HeaderValue::from_static(concat!("swarmctl/", env!("CARGO_PKG_VERSION")));
    request.headers_mut().entry(USER_AGENT).or_insert(agent);
    fetch(request, trust, Some(&ForwardProxy::from_environment())).await
}
