//! The cluster's settings for the HTTP ingress, and the secrets that it uses.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::fields::{self, Fields};
use super::route::url;
use crate::automation::LabelError;
use crate::spec::Labels;

/// The prefix of the cluster's labels that hold [`IngressSettings`].
pub const INGRESS_PREFIX: &str = "swarmctl.ingress.";
/// Marks a secret that holds a certificate chain and its key, in PEM.
pub const CERTIFICATE_LABEL: &str = "swarmctl.certificate";
/// Marks a secret that holds an [`AcmeChallenge`], in JSON.
pub const CHALLENGE_LABEL: &str = "swarmctl.acme.challenge";

const NODE_LABEL: &str = "swarmctl.ingress";
const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The settings of the HTTP ingress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IngressSettings {
    pub access_log: bool,
    pub http_port: u16,
    pub https_port: u16,
    /// Off by default: a cluster that runs Traefik has such labels too.
    pub traefik_labels: bool,
    /// Peers whose `X-Forwarded-*` headers are believed.
    pub trusted_proxies: Vec<IpNet>,
    /// Setting it accepts the authority's terms; no certificate is ordered before.
    pub acme_email: Option<String>,
    pub acme_directory: String,
    /// The root of a private ACME server, in PEM.
    pub acme_ca: Option<String>,
}

impl IngressSettings {
    /// From the cluster's labels. An invalid value counts as its default.
    #[must_use]
    pub fn of(labels: &Labels) -> IngressSettings {
        IngressSettings::read(labels).0
    }

    /// The settings, and the mistakes in them.
    #[must_use]
    pub fn read(labels: &Labels) -> (IngressSettings, Vec<LabelError>) {
        let mut fields = Fields::of(labels, INGRESS_PREFIX);
        let directory = fields.value("acme_directory", "an https URL", |text| {
            url(text).filter(|url| url.scheme_str() == Some("https")).map(|_| text)
        });
        let settings = IngressSettings {
            access_log: fields.is_on("access_log"),
            http_port: fields.port("http_port").unwrap_or(80),
            https_port: fields.port("https_port").unwrap_or(443),
            traefik_labels: fields.is_on("traefik_labels"),
            trusted_proxies: fields.networks("trusted_proxies").unwrap_or_default(),
            acme_email: fields.value("acme_email", "an email address", |text| {
                (text.contains('@') && !text.contains([' ', ','])).then(|| text.to_owned())
            }),
            acme_directory: directory.unwrap_or(LETS_ENCRYPT).to_owned(),
            acme_ca: fields.text("acme_ca").map(str::to_owned),
        };
        if settings.http_port == settings.https_port {
            fields.error("https_port", "HTTP and HTTPS need different ports");
        }
        let is_root =
            |pem: &String| pem.contains("BEGIN CERTIFICATE") && !pem.contains("PRIVATE KEY");
        if !settings.acme_ca.as_ref().is_none_or(is_root) {
            fields.error("acme_ca", "expected a certificate in PEM, without a key");
        }
        (settings, fields.finish())
    }

    /// The cluster's labels that nodes need.
    #[must_use]
    pub fn labels_for_nodes(labels: &Labels) -> Labels {
        let needed =
            fields::below(labels, INGRESS_PREFIX).filter(|(key, _)| !key.starts_with("acme_"));
        needed.map(|(key, value)| ([INGRESS_PREFIX, key].concat(), value.to_owned())).collect()
    }
}

/// Whether a node with these labels accepts HTTP requests and receives the certificates' keys.
#[must_use]
pub fn is_ingress_node(labels: &Labels) -> bool {
    labels.get(NODE_LABEL).and_then(|text| fields::flag(text)) != Some(false)
}

/// What the ingress uses a secret for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IngressSecret {
    Certificate,
    Challenge,
}

impl IngressSecret {
    /// By the secret's labels.
    #[must_use]
    pub fn of(labels: &Labels) -> Option<IngressSecret> {
        if labels.get(CERTIFICATE_LABEL).is_some_and(|text| fields::flag(text) != Some(false)) {
            return Some(IngressSecret::Certificate);
        }
        labels.contains_key(CHALLENGE_LABEL).then_some(IngressSecret::Challenge)
    }
}

/// What every node shows an ACME server while it validates a host.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AcmeChallenge {
    Http {
        token: String,
        key_authorization: String,
    },
    /// The certificate of RFC 8737 and its key.
    TlsAlpn {
        pem: String,
    },
}
