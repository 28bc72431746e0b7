//! Decides on which ports a router listens, with which TLS, and behind which middlewares.

use super::definitions::Definitions;
use super::settings::{EntryPoint, EntryPort};
use crate::routing::fields::{self, Fields, below, items};
use crate::routing::route::{Ports, Route, Tls};

/// One way in which a router is served.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Listener<'a> {
    pub plain: bool,
    pub tls: Tls,
    pub ports: Ports,
    /// Plain HTTP is redirected; whether permanently.
    pub redirect: Option<bool>,
    pub middlewares: &'a [String],
    pub domains: Vec<String>,
}

const CLOSED: Listener<'_> = Listener {
    plain: false,
    tls: Tls::Off,
    ports: Ports::Known,
    redirect: None,
    middlewares: &[],
    domains: Vec::new(),
};

/// What a router says about TLS.
struct RouterTls<'a> {
    mode: Tls,
    options: &'a str,
    domains: Vec<String>,
}

/// At least one; two if the entry points of the two ports differ. Sets what they share in `route`.
pub(super) fn read<'a>(
    fields: &mut Fields<'_>,
    all: &'a Definitions<'_>,
    route: &mut Route,
) -> Vec<Listener<'a>> {
    let names = fields.texts("entrypoints");
    let tls = router_tls(fields);
    if tls.mode != Tls::Off {
        apply_options(route, fields, all, tls.options);
    }
    if !all.imported.is_imported() {
        return vec![by_usual_names(fields, &names, tls)];
    }
    let known = &all.imported.entry_points;
    let is_used = |name: &str, entry_point: &EntryPoint| match &names[..] {
        [] => entry_point.is_default,
        names => names.iter().any(|it| it.eq_ignore_ascii_case(name)),
    };
    for name in &names {
        match known.get(&name.to_lowercase()).map(|it| it.port) {
            Some(EntryPort::Http | EntryPort::Https) => {}
            Some(EntryPort::Other) => route
                .differences
                .push(format!("not served on the entry point {name}, which has another port")),
            None => route.differences.push(format!("Traefik has no entry point {name}")),
        }
    }
    let on = |port| known.iter().find(|(name, it)| it.port == port && is_used(name, it));
    let secure = on(EntryPort::Https).and_then(|(_, entry_point)| {
        let inherits = tls.mode == Tls::Off;
        if inherits && entry_point.tls != Tls::Off {
            apply_options(route, fields, all, entry_point.tls_options.as_deref().unwrap_or(""));
        }
        let (tls, domains) = if inherits {
            (entry_point.tls, entry_point.domains.clone())
        } else {
            (tls.mode, tls.domains.clone())
        };
        let middlewares = &entry_point.middlewares[..];
        (tls != Tls::Off).then_some(Listener { tls, domains, middlewares, ..CLOSED })
    });
    // A redirection answers for all routers of the other port, on whichever entry points they are.
    let redirect = known.values().find(|it| it.port == EntryPort::Http).and_then(|it| it.redirect);
    let plain = on(EntryPort::Http)
        .filter(|(_, it)| redirect.is_none() && tls.mode == Tls::Off && it.tls == Tls::Off)
        .map(|(_, it)| Listener { plain: true, middlewares: &it.middlewares, ..CLOSED });
    match (secure, plain) {
        (Some(secure), None) => vec![Listener { plain: redirect.is_some(), redirect, ..secure }],
        (Some(secure), Some(plain)) if secure.middlewares == plain.middlewares => {
            vec![Listener { plain: true, ..secure }]
        }
        (Some(secure), Some(plain)) => vec![secure, plain],
        (None, Some(plain)) => vec![plain],
        (None, None) => vec![CLOSED],
    }
}

/// Without an import only the usual names of entry points can be known. Another one may be a port
/// that is not public.
fn by_usual_names<'a>(fields: &mut Fields<'_>, names: &[String], tls: RouterTls) -> Listener<'a> {
    let is_secure = names.iter().filter_map(|name| {
        match name.to_lowercase().replace(['-', '_'], "").as_str() {
            "web" | "http" | "insecure" | "webinsecure" => Some(false),
            "websecure" | "https" | "secure" | "websecured" => Some(true),
            _ => None,
        }
    });
    let is_secure: Vec<bool> = is_secure.collect();
    let ports = match (names, &is_secure[..]) {
        ([], _) => Ports::Unnamed,
        ([name, ..], []) => {
            let advice = "use web or websecure, or run `swarmctl ingress import`";
            fields.error("entrypoints", format!("unknown entry point {name}; {advice}"));
            Ports::Unknown
        }
        _ => Ports::Known,
    };
    let has_tls = tls.mode != Tls::Off;
    Listener {
        plain: !has_tls && (is_secure.is_empty() || is_secure.contains(&false)),
        tls: if !has_tls && is_secure.contains(&true) { Tls::Secret } else { tls.mode },
        ports,
        domains: tls.domains,
        ..CLOSED
    }
}

fn router_tls<'a>(fields: &mut Fields<'a>) -> RouterTls<'a> {
    let is_on = fields.value("tls", "true or false", |text| {
        text.is_empty().then_some(true).or(fields::flag(text))
    });
    let is_on = is_on.unwrap_or_else(|| fields.has("tls"));
    let mode = match fields.text("tls.certresolver") {
        Some(resolver) if !resolver.is_empty() => Tls::Acme,
        _ if is_on => Tls::Secret,
        _ => Tls::Off,
    };
    let domains = fields.take("tls.domains").into_iter().flat_map(|(_, names)| items(names));
    let domains = domains.filter_map(fields::host).collect();
    RouterTls { mode, options: fields.text("tls.options").unwrap_or(""), domains }
}

/// Options may demand client certificates, so unknown ones are refused too. An empty name is `default`.
fn apply_options(route: &mut Route, fields: &mut Fields<'_>, all: &Definitions<'_>, name: &str) {
    let short = name.split('@').next().filter(|it| !it.is_empty()).unwrap_or("default");
    let prefix = format!("traefik.tls.options.{}", short.to_lowercase());
    let keys = all.sources.iter().flat_map(|source| below(&source.labels, &prefix));
    let is_strict =
        |(key, value): &(&str, &str)| *key == ".snistrict" && fields::flag(value) != Some(false);
    let keys = Vec::from_iter(keys.filter(|(key, _)| key.is_empty() || key.starts_with('.')));
    route.is_sni_strict |= keys.iter().any(is_strict);
    if keys.iter().any(|(key, _)| key.starts_with(".clientauth")) {
        fields.error("tls.options", format!("{short} has clientAuth, which is not supported"));
    } else if keys.is_empty() && short != "default" {
        fields.error("tls.options", format!("{name} is not known; run `swarmctl ingress import`, or remove it unless it requires client certificates"));
    }
}
