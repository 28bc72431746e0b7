//! The cluster's settings for the HTTP ingress, and the secrets that it uses.

use std::sync::Arc;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::fields::{self, Fields};
use super::route::url;
use super::traefik::TraefikSettings;
use crate::automation::LabelError;
use crate::spec::Labels;

/// The prefix of the cluster's labels that hold [`IngressSettings`].
pub const INGRESS_PREFIX: &str = "swarmctl.ingress.";
/// Marks a secret that holds a certificate chain and its key, in PEM.
pub const CERTIFICATE_LABEL: &str = "swarmctl.certificate";
/// Marks a secret that holds an [`AcmeChallenge`], in JSON.
pub const CHALLENGE_LABEL: &str = "swarmctl.acme.challenge";

/// On a certificate that was ordered by ACME: the directory of its authority.
pub const ISSUER_LABEL: &str = "swarmctl.acme.directory";
/// `false` keeps a node from serving routes.
pub const NODE_LABEL: &str = "swarmctl.ingress";
/// The default authority.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The settings of the HTTP ingress.
#[derive(Clone, Debug, PartialEq)]
pub struct IngressSettings {
    pub access_log: bool,
    pub http_port: u16,
    pub https_port: u16,
    /// Off by default: a cluster that runs Traefik has such labels too.
    pub traefik_labels: bool,
    pub traefik: Arc<TraefikSettings>,
    /// `a//b` reaches tasks as `a/b`.
    pub merge_slashes: bool,
    /// Peers that name their client in a PROXY protocol header.
    pub proxy_protocol: Vec<IpNet>,
    /// The host whose certificate is for clients that name none, or an unknown one.
    pub default_certificate: Option<String>,
    /// Peers whose `X-Forwarded-*` headers are believed.
    pub trusted_proxies: Vec<IpNet>,
    /// Setting it accepts the authority's terms; no certificate is ordered before.
    pub acme_email: Option<String>,
    pub acme_directory: String,
    /// The root of a private ACME server, in PEM.
    pub acme_ca: Option<String>,
    /// External account binding: the key's id, and the name of the secret with the key.
    pub acme_eab: Option<(String, String)>,
    /// The DNS provider of lego that answers challenges.
    pub acme_dns_provider: Option<String>,
    /// The name of the secret with that provider's variables.
    pub acme_dns_secret: Option<String>,
    /// Further flags of lego for DNS.
    pub acme_dns_flags: Vec<String>,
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
        let (traefik, traefik_errors) = TraefikSettings::read(labels);
        fields.skip("traefik");
        let name = |text: &str| {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            (text.starts_with(char::is_alphanumeric) && text.chars().all(is_plain))
                .then(|| text.to_owned())
        };
        fields.only_with("acme_eab_kid", "acme_eab_secret");
        fields.only_with("acme_eab_secret", "acme_eab_kid");
        fields.only_with("acme_dns_secret", "acme_dns_provider");
        let eab_kid = fields.text("acme_eab_kid").map(str::to_owned);
        let settings = IngressSettings {
            access_log: fields.is_on("access_log"),
            http_port: fields.port("http_port").unwrap_or(80),
            https_port: fields.port("https_port").unwrap_or(443),
            traefik_labels: fields.is_on("traefik_labels"),
            traefik: Arc::new(traefik),
            merge_slashes: fields.flag("merge_slashes") != Some(false),
            proxy_protocol: fields.networks("proxy_protocol").unwrap_or_default(),
            default_certificate: fields.value("default_certificate", "a host name", fields::host),
            trusted_proxies: fields.networks("trusted_proxies").unwrap_or_default(),
            acme_email: fields.value("acme_email", "an email address", |text| {
                (text.contains('@') && !text.contains([' ', ','])).then(|| text.to_owned())
            }),
            acme_directory: directory.unwrap_or(LETS_ENCRYPT).to_owned(),
            acme_ca: fields.text("acme_ca").map(str::to_owned),
            acme_eab: eab_kid.zip(fields.value("acme_eab_secret", "the name of a secret", name)),
            acme_dns_provider: fields.value(
                "acme_dns_provider",
                "a provider of lego, such as cloudflare",
                name,
            ),
            acme_dns_secret: fields.value("acme_dns_secret", "the name of a secret", name),
            acme_dns_flags: fields
                .list("acme_dns_flags", "flags of lego that begin with --dns", |text| {
                    (text.starts_with("--dns.") || text.starts_with("--dns-"))
                        .then(|| text.to_owned())
                })
                .unwrap_or_default(),
        };
        if settings.http_port == settings.https_port {
            fields.error("https_port", "HTTP and HTTPS need different ports");
        }
        let is_root =
            |pem: &String| pem.contains("BEGIN CERTIFICATE") && !pem.contains("PRIVATE KEY");
        if !settings.acme_ca.as_ref().is_none_or(is_root) {
            fields.error("acme_ca", "expected a certificate in PEM, without a key");
        }
        (settings, [fields.finish(), traefik_errors].concat())
    }

    /// The cluster's labels that nodes need.
    #[must_use]
    pub fn labels_for_nodes(labels: &Labels) -> Labels {
        let needed = fields::below(labels, INGRESS_PREFIX)
            .filter(|(key, _)| !key.starts_with("acme_") || *key == "acme_directory");
        needed.map(|(key, value)| ([INGRESS_PREFIX, key].concat(), value.to_owned())).collect()
    }

    /// Whether a node of release 0.1.0 would serve more than these settings allow.
    #[must_use]
    pub fn needs_current_nodes(&self) -> bool {
        !self.proxy_protocol.is_empty() || *self.traefik != TraefikSettings::default()
    }

    /// Whether the labels set anything that release 0.1.0 does not know.
    #[must_use]
    pub fn has_level_3_keys(labels: &Labels) -> bool {
        const RELEASED: [&str; 7] = [
            "http_port",
            "https_port",
            "traefik_labels",
            "trusted_proxies",
            "acme_email",
            "acme_directory",
            "acme_ca",
        ];
        fields::below(labels, INGRESS_PREFIX).any(|(key, _)| !RELEASED.contains(&key))
    }

    /// Whether Traefik's labels count among those of a service.
    #[must_use]
    pub fn reads_traefik_labels(&self, labels: &Labels) -> bool {
        self.traefik_labels && self.traefik.exposes(labels)
    }

    /// What was imported from Traefik, unless its labels are turned off.
    #[must_use]
    pub fn imported(&self) -> Arc<TraefikSettings> {
        if self.traefik_labels { self.traefik.clone() } else { Arc::default() }
    }
}

/// Whether no browser trusts the authority with this directory.
#[must_use]
pub fn is_staging(directory: &str) -> bool {
    ["staging", ".test-api.", "api.test"].iter().any(|mark| directory.contains(mark))
}

/// Whether a node with these labels accepts HTTP requests and receives the certificates' keys.
#[must_use]
pub fn is_ingress_node(labels: &Labels) -> bool {
    labels.get(NODE_LABEL).and_then(|text| fields::flag(text)) != Some(false)
}

/// The mistake in a node's labels, which would leave it an ingress node.
#[must_use]
pub fn check_node(labels: &Labels) -> Option<LabelError> {
    let text = labels.get(NODE_LABEL).filter(|it| !it.is_empty() && fields::flag(it).is_none())?;
    let message = format!("expected true or false, not {text:?}");
    Some(LabelError { label: NODE_LABEL.to_owned(), message })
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
