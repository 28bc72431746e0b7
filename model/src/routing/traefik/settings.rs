//! What `ingress import` keeps of Traefik's own configuration, as labels of the cluster.

use std::collections::BTreeMap;

use super::constraints::Constraints;
use crate::automation::LabelError;
use crate::routing::fields::{self, Fields, below, names};
use crate::routing::route::Tls;
use crate::spec::Labels;

/// The prefix of the labels of [`TraefikSettings`].
pub const TRAEFIK_PREFIX: &str = "swarmctl.ingress.traefik.";

/// Without an import all is empty, and entry points are known by their usual names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TraefikSettings {
    /// A service counts only with `traefik.enable=true`.
    pub requires_enable: bool,
    pub constraints: Option<Constraints>,
    pub entry_points: BTreeMap<String, EntryPoint>,
    /// The definitions in Traefik's own labels, and in its files. Both are written as labels.
    pub own_labels: Labels,
    pub file_labels: Labels,
    /// The lines of `htpasswd` files, by their path in Traefik's container.
    pub user_files: BTreeMap<String, String>,
}

/// A port of Traefik, and what it does to the routers on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryPoint {
    pub port: EntryPort,
    /// Routers that name no entry point are on it.
    pub is_default: bool,
    /// For routers that say nothing of TLS.
    pub tls: Tls,
    pub tls_options: Option<String>,
    pub domains: Vec<String>,
    /// It redirects everything to HTTPS; whether permanently.
    pub redirect: Option<bool>,
    /// They come before those of each router.
    pub middlewares: Vec<String>,
}

/// The port of the ingress that stands for an entry point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryPort {
    Http,
    Https,
    /// None: its routers are not served.
    Other,
}

impl TraefikSettings {
    /// From the cluster's labels. What is invalid exposes nothing.
    pub(in crate::routing) fn read(labels: &Labels) -> (TraefikSettings, Vec<LabelError>) {
        let mut fields = Fields::of(labels, TRAEFIK_PREFIX);
        let mut errors = Vec::new();
        let mut entry_points = BTreeMap::new();
        let prefix = format!("{TRAEFIK_PREFIX}entrypoints.");
        for name in names(labels, &prefix) {
            let mut fields = Fields::of(labels, &format!("{prefix}{name}."));
            let entry_point = EntryPoint::read(&mut fields);
            errors.extend(fields.finish());
            entry_points.insert(name.to_lowercase(), entry_point);
        }
        let part = |name: &str, prefix: &str| {
            let start = format!("{TRAEFIK_PREFIX}{name}.");
            let part = below(labels, &start);
            part.map(|(key, value)| ([prefix, key].concat(), value.to_owned())).collect::<Labels>()
        };
        let mut settings = TraefikSettings {
            requires_enable: fields.flag("exposed_by_default") == Some(false),
            constraints: fields.value("constraints", "Traefik's constraints", Constraints::parse),
            entry_points,
            own_labels: part("labels", super::PREFIX),
            file_labels: part("file", super::PREFIX),
            user_files: part("users", "").into_iter().collect(),
        };
        for group in ["entrypoints", "labels", "file", "users"] {
            fields.skip(group);
        }
        errors.extend(fields.finish());
        if !errors.is_empty() {
            settings.constraints = Some(Constraints::nothing());
        }
        (settings, errors)
    }

    /// Whether Traefik's ports are known.
    #[must_use]
    pub fn is_imported(&self) -> bool {
        !self.entry_points.is_empty()
    }

    /// Whether Traefik would look at a service with these labels.
    #[must_use]
    pub fn exposes(&self, labels: &Labels) -> bool {
        super::is_enabled(labels)
            && !(self.requires_enable && super::enable_label(labels).is_none())
            && self.constraints.as_ref().is_none_or(|constraints| constraints.hold(labels))
    }
}

impl EntryPoint {
    fn read(fields: &mut Fields<'_>) -> EntryPoint {
        fields.require("port", "http, https or other");
        let port = fields.value("port", "http, https or other", |text| match text {
            "http" => Some(EntryPort::Http),
            "https" => Some(EntryPort::Https),
            "other" => Some(EntryPort::Other),
            _ => None,
        });
        let redirect = fields.value("redirect", "permanent or temporary", |text| {
            matches!(text, "permanent" | "temporary").then_some(text == "permanent")
        });
        EntryPoint {
            port: port.unwrap_or(EntryPort::Other),
            is_default: fields.flag("default") != Some(false),
            tls: fields.value("tls", "acme, true or false", Tls::parse).unwrap_or(Tls::Off),
            tls_options: fields.text("tls_options").map(str::to_owned),
            domains: fields.list("domains", "host names", fields::host).unwrap_or_default(),
            redirect,
            middlewares: fields.texts("middlewares"),
        }
    }
}
