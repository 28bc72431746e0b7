//! Finds what the ingress would serve and Traefik does not. Nobody may remember what a broken router
//! exposes.

use std::collections::{BTreeMap, BTreeSet};

use model::routing::{Route, Tls, dead_host};
use model::spec::ServiceSpec;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::config::Config;
use super::settings::Translation;

/// Traefik's `/api/rawdata`. Names end in `@` and their provider.
#[derive(Default, Deserialize, PartialEq)]
#[serde(default)]
pub(super) struct RuntimeConfig {
    routers: BTreeMap<String, Router>,
    middlewares: BTreeMap<String, IgnoredAny>,
    services: BTreeMap<String, IgnoredAny>,
}

#[derive(Default, Deserialize, PartialEq)]
#[serde(default)]
struct Router {
    rule: String,
    #[serde(rename = "ruleSyntax")]
    syntax: String,
    status: String,
    error: Vec<String>,
    /// The entry points that it is really on.
    using: Vec<String>,
    tls: Option<IgnoredAny>,
}

impl RuntimeConfig {
    /// One line for each. `routes` come with the names of their services.
    pub fn objections(&self, routes: &[(&str, &Route)], translation: &Translation) -> Vec<String> {
        let mut found = BTreeSet::new();
        for (service, route) in routes {
            let fault = self.fault(route, translation);
            found.extend(fault.map(|fault| format!("{} ({service}): {fault}", route.name)));
        }
        found.extend(collisions(self.routers.keys()));
        found.extend(collisions(self.middlewares.keys()));
        found.extend(collisions(self.services.keys()));
        Vec::from_iter(found)
    }

    fn fault(&self, route: &Route, translation: &Translation) -> Option<String> {
        let copies = self.routers.iter().filter(|(name, router)| router.is(name, route));
        let copies: Vec<&Router> = copies.map(|(_, router)| router).collect();
        let is_version_2 = copies.iter().any(|router| match &*router.syntax {
            "" | "default" => translation.has_version_2_rules,
            syntax => syntax == "v2",
        });
        if let Some(fault) = dead_host(&route.summary, is_version_2).filter(|_| !copies.is_empty())
        {
            return Some(fault.to_owned());
        }
        let serves = |scheme: &str| {
            copies.iter().any(|router| {
                router.status != "disabled"
                    && router.tls.is_some() == (scheme == "https")
                    && router.using.iter().any(|it| translation.port_of(it) == Some(scheme))
            })
        };
        let ours =
            [("https", route.tls != Tls::Off), ("http", route.plain && !route.requires_tls())];
        let (scheme, _) = ours.into_iter().find(|(scheme, is_ours)| *is_ours && !serves(scheme))?;
        Some(match copies.iter().flat_map(|router| &router.error).next() {
            // It would quote a line of htpasswd.
            Some(error) if error.contains("BasicUser") => "invalid user in basicAuth".to_owned(),
            Some(error) => error.clone(),
            None if copies.is_empty() => "Traefik has skipped this router".to_owned(),
            None => format!("Traefik does not serve it over {}", scheme.to_uppercase()),
        })
    }
}

impl Router {
    /// Traefik copies a router for each entry point with settings, and puts that name in front.
    fn is(&self, name: &str, route: &Route) -> bool {
        let name = name.split('@').next().unwrap_or_default().to_lowercase();
        let is_copy = |prefix: &str| {
            self.using.iter().map(|it| it.to_lowercase()).any(|it| {
                prefix.replace(&format!("{it}-"), "").trim_end_matches("conflicted-").is_empty()
            })
        };
        self.rule.trim() == route.summary.trim()
            && name.strip_suffix(&route.name).is_some_and(|it| it.is_empty() || is_copy(it))
    }
}

/// The ingress reads names in lower case, and would merge these.
fn collisions<'a>(names: impl Iterator<Item = &'a String>) -> impl Iterator<Item = String> {
    let mut seen = BTreeMap::new();
    names.filter_map(move |name| {
        let other = seen.insert(name.to_lowercase(), name)?;
        Some(format!("{other} and {name} differ only in case; rename one"))
    })
}

/// Traefik's requests for it time out. The ingress needs no common network.
pub(super) fn is_unreachable(spec: &ServiceSpec, traefik: &ServiceSpec) -> bool {
    let networks = |spec: &ServiceSpec| {
        let mut ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
        let ingress = ports.any(|port| !port.publish_mode.is_host()).then(|| "ingress".to_owned());
        let attached = spec.effective_networks().iter().map(|it| it.target.clone());
        attached.chain(ingress).collect::<BTreeSet<String>>()
    };
    let labels = Config::of_labels(&spec.labels);
    // Without published ports Traefik uses its host's network, and the host's routes decide.
    traefik.endpoint_spec.as_ref().is_some_and(|endpoint| !endpoint.ports.is_empty())
        && spec.name != traefik.name
        && labels.has("http.routers")
        && labels.section("http.services").0.keys().any(|key| key.ends_with(".server.port"))
        && networks(spec).is_disjoint(&networks(traefik))
}

#[cfg(test)]
mod tests {
    use model::routing::{IngressSettings, RouteTable, RoutedService};
    use serde_json::{Value, json};

    use super::*;

    fn service(name: &str, network: &str) -> ServiceSpec {
        let labels = json!({
            "traefik.http.routers.a.rule": "Host(`a`)", "traefik.http.routers.a.tls": "true",
            "traefik.http.services.a.loadbalancer.server.port": "80",
        });
        let spec = json!({"Name": name, "Labels": labels, "Networks": [{"Target": network}],
            "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishMode": "host"}]}});
        serde_json::from_value(spec).expect("a spec")
    }

    #[test]
    fn router_must_be_enabled_in_traefik_on_the_same_port() {
        let on = [("swarmctl.ingress.traefik_labels".to_owned(), "on".to_owned())];
        let settings = IngressSettings::of(&on.into());
        let routed = RoutedService::new(Default::default(), &service("web", "front"), &settings);
        let (table, mut translation) =
            (RouteTable::new(&[routed], &settings.traefik), Translation::default());
        translation.set("traefik.entrypoints.tls.port", "https");
        for (name, key, value, fault) in [
            ("A@swarm", "status", json!("warning"), ""),
            ("TLS-conflicted-TLS-a@swarm", "status", json!("enabled"), ""),
            ("other-a@swarm", "status", json!("enabled"), "skipped"),
            ("a@swarm", "rule", json!("Host(`b`)"), "skipped"),
            ("a@swarm", "status", json!("disabled"), "over HTTPS"),
            ("a@swarm", "using", json!(["lan"]), "over HTTPS"),
            ("a@swarm", "tls", Value::Null, "over HTTPS"),
        ] {
            let mut router = json!({"rule": "Host(`a`)", "using": ["TLS"], "tls": {}});
            router[key] = value;
            let config: RuntimeConfig =
                serde_json::from_value(json!({"routers": {name: router}})).expect("valid");
            let found = config.objections(&[("web", &table.routes()[0])], &translation).concat();
            assert!(
                found.contains(fault) && found.is_empty() == fault.is_empty(),
                "{name} {key}: {found}"
            );
        }
    }

    #[test]
    fn names_that_differ_only_in_case_collide() {
        let names = ["Office@file", "office@swarm", "office@file"].map(str::to_owned);
        assert_eq!(collisions(names.iter()).count(), 1);
    }

    #[test]
    fn service_on_another_network_is_unreachable() {
        let is_apart =
            |network| is_unreachable(&service("db", network), &service("proxy", "front"));
        assert!(is_apart("back") && !is_apart("front"));
    }
}
