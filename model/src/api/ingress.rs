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
    /// The service that gets the requests, if that is another.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub target: String,
    /// In the container; 0 for a route that only redirects.
    pub port: u16,
    /// `off`, `on` or `acme`.
    #[serde(rename = "TLS")]
    pub tls: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    pub problems: Vec<String>,
    /// Its service is scaled to 0, and no request starts it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// Its service has tasks, and none of them serves.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub down: bool,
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

/// The body of `POST /ingress/import`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportRequest {
    /// The name or id of the service that runs Traefik 2 or 3.
    pub service: String,
    /// Stores the result instead of only reporting it.
    pub apply: bool,
    /// Skips the check against a copy of Traefik, which may expose routers that Traefik has disabled.
    pub no_verify: bool,
}

/// The response to `POST /ingress/import`.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportReport {
    /// The name of Traefik's service.
    pub service: String,
    pub routers: Vec<ImportedRouter>,
    /// Each begins with the name of its service.
    pub ineffective_labels: Vec<String>,
    /// What changes for all routers.
    pub differences: Vec<String>,
    /// How many Traefik has.
    pub certificates: usize,
    /// The certificates that could not be stored.
    pub warnings: Vec<String>,
}

/// How the ingress serves one of Traefik's routers.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportedRouter {
    pub name: String,
    /// The service whose labels define it, or `Traefik`.
    pub defined_by: String,
    pub rule: String,
    /// What a client meets, such as `open`, `redirect` or `password`.
    #[serde(rename = "HTTP")]
    pub http: String,
    #[serde(rename = "HTTPS")]
    pub https: String,
    pub result: ImportResult,
    /// Why it is different or refused.
    pub reasons: Vec<String>,
}

/// A router of the ingress, compared with Traefik's. The requests of a refused one get 503.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImportResult {
    Same,
    Different,
    #[default]
    Refused,
}
