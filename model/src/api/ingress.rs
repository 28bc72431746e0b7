//! The routes and certificates of the HTTP ingress: `/ingress`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Moment;

/// The response to `GET /ingress`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IngressStatus {
    #[serde(rename = "HTTPPort")]
    pub http_port: u16,
    #[serde(rename = "HTTPSPort")]
    pub https_port: u16,
    pub traefik_labels: bool,
    /// The first one that matches a request takes it.
    pub routes: Vec<IngressRoute>,
    pub certificates: Vec<IngressCertificate>,
    /// Labels that have no effect, and what else keeps no route from working.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One route.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IngressRoute {
    /// Host and path, or a rule of Traefik.
    pub rule: String,
    /// The service whose labels define it.
    pub service: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    /// In the container; 0 for a route that only redirects.
    pub port: u16,
    /// `off`, `on` or `acme`.
    #[serde(rename = "TLS")]
    pub tls: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    pub problems: Vec<String>,
    /// One for each host that it names in full.
    #[serde(rename = "URLs", skip_serializing_if = "Vec::is_empty")]
    pub urls: Vec<String>,
    /// Those of the URLs whose certificate is missing, expired or from a staging authority.
    #[serde(rename = "UncertifiedURLs", skip_serializing_if = "Vec::is_empty")]
    pub uncertified_urls: Vec<String>,
    /// The one of its problems that the service's last update seems to have ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem_before_update: Option<String>,
}

/// One secret with a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IngressCertificate {
    pub secret: String,
    pub hosts: Vec<String>,
    #[serde(rename = "ACME")]
    pub acme: bool,
    /// The directory of the authority that it was ordered from.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub authority: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Moment>,
    /// Why it cannot be used.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
}

/// The response to `POST /ingress/retry`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RetriedOrders {
    /// The names whose orders had failed, and are now repeated.
    pub hosts: Vec<String>,
}
