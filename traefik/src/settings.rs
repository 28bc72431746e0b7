//! Turns Traefik's configuration into settings of the ingress, and says what does not carry over.

use std::collections::BTreeSet;

use anyhow::{bail, ensure};
use model::routing::{Constraints, INGRESS_PREFIX, LETS_ENCRYPT, is_staging};
use model::spec::{Labels, Protocol, ServiceSpec};

use super::config::Config;

/// The service of routers that lead nowhere.
const NO_SERVICE: &str = "noop@internal";

/// The result of a translation.
#[derive(Debug, Default)]
pub(super) struct Translation {
    /// Without `swarmctl.ingress.`.
    pub settings: Labels,
    /// What changes for all routers.
    pub differences: Vec<String>,
    /// The routers that led to Traefik's own dashboard or API.
    pub internal_routers: BTreeSet<String>,
    /// Whether there are allow lists or `ClientIP` rules.
    pub judges_addresses: bool,
    /// The syntax of a rule that names none.
    pub has_version_2_rules: bool,
    /// What prevents the import.
    pub objections: Vec<String>,
}

/// The ports of the ingress, and whether the import may change them.
#[derive(Clone, Copy)]
pub(super) struct IngressPorts {
    pub http: u16,
    pub https: u16,
    pub are_free: bool,
}

impl Translation {
    pub fn new(
        fixed: &Config,
        dynamic: &Config,
        traefik: &ServiceSpec,
        ports: IngressPorts,
    ) -> anyhow::Result<Translation> {
        let mut result = Translation::default();
        result.set("traefik_labels", "on");
        // Only Traefik 3 has this provider.
        result.has_version_2_rules =
            !fixed.has("providers.swarm") || fixed.get("core.defaultrulesyntax") == Some("v2");
        result.providers(&fixed.section("providers"))?;
        result.entry_points(&fixed.section("entrypoints"), traefik, ports)?;
        result.acme(&fixed.section("certificatesresolvers"));
        if fixed.has("accesslog") {
            result.set("access_log", "on");
            result.differ("the access log is read with `swarmctl ingress logs`");
        }
        for part in ["metrics", "tracing"].into_iter().filter(|part| fixed.has(part)) {
            result.differ(format!("Traefik's {part} end with it; the ingress has its own metrics"));
        }
        result.definitions("file", dynamic);
        for kind in ["tcp", "udp"] {
            for (name, _) in dynamic.section(&format!("{kind}.routers")).sections() {
                result.differ(format!(
                    "the {} router {name} is not served; publish its port instead",
                    kind.to_uppercase()
                ));
            }
        }
        Ok(result)
    }

    pub fn set(&mut self, key: &str, value: impl Into<String>) {
        self.settings.insert(key.to_owned(), value.into());
    }

    /// The port of the ingress for an entry point: `http`, `https` or `other`.
    pub fn port_of(&self, entry_point: &str) -> Option<&str> {
        let key = format!("traefik.entrypoints.{}.port", entry_point.to_lowercase());
        self.settings.get(&key).map(String::as_str)
    }

    pub fn differ(&mut self, text: impl Into<String>) {
        self.differences.push(text.into());
    }

    /// Traefik judges the address of the connection, and the ingress that of the client behind a
    /// trusted proxy. Only the operator can say that this lets no one else in.
    pub fn limit_trust(&mut self, cluster: &Labels) {
        const KEY: &str = "trusted_proxies";
        if !self.judges_addresses {
            return;
        }
        if let Some(addresses) = self.settings.remove(KEY) {
            self.differ(format!("trustedIPs is left out, because allow lists and ClientIP would believe what these proxies forward, on both ports. If that is right: `swarmctl ingress update --trusted-proxies {addresses}`"));
        }
        let own = cluster.get(&[INGRESS_PREFIX, KEY].concat()).filter(|it| !it.is_empty());
        if let Some(addresses) = own {
            self.objections.push(format!("the cluster trusts the proxies {addresses}, so allow lists and ClientIP would believe what they forward; run `swarmctl ingress update --trusted-proxies ''`, and set it again afterwards if that is right"));
        }
    }

    /// Keeps routers, services, middlewares and TLS options. `source` is `file` or `labels`.
    pub fn definitions(&mut self, source: &str, config: &Config) {
        let mut kinds = vec!["http.routers", "http.middlewares", "tls.options"];
        // The services in Traefik's own labels lead to Traefik.
        kinds.extend((source == "file").then_some("http.services"));
        for kind in kinds {
            for (key, value) in config.section(kind).0 {
                self.set(&format!("traefik.{source}.{kind}.{key}"), value);
            }
        }
        let own = config.section("http.services");
        for (name, router) in config.section("http.routers").sections() {
            let service = router.get("service").unwrap_or("").to_lowercase();
            let is_own = source == "labels" && (service.is_empty() || own.has(&service));
            if is_own || service.ends_with("@internal") {
                // It stays, so that its requests do not fall to another router.
                self.set(&format!("traefik.{source}.http.routers.{name}.service"), NO_SERVICE);
                self.internal_routers.extend((service != NO_SERVICE).then(|| name.to_owned()));
            }
        }
    }

    fn providers(&mut self, providers: &Config) -> anyhow::Result<()> {
        let name = if providers.has("swarm") { "swarm" } else { "docker" };
        let provider = providers.section(name);
        ensure!(
            name == "swarm" || provider.has("swarmmode"),
            "this Traefik does not read the labels of services: it has neither providers.swarm nor providers.docker.swarmMode"
        );
        if provider.flag("exposedbydefault") == Some(false) {
            self.set("traefik.exposed_by_default", "false");
        } else {
            self.differ(
                "services without a router are not served; Traefik gave them its default rule",
            );
        }
        if let Some(text) = provider.get("constraints") {
            ensure!(
                Constraints::parse(text).is_some(),
                "cannot read Traefik's constraints: {text}"
            );
            self.set("traefik.constraints", text);
        }
        for (other, _) in providers.sections() {
            if ![name, "file", "providersthrottleduration"].contains(&other) && providers.has(other)
            {
                self.differ(format!("what the provider {other} defines is not imported"));
            }
        }
        Ok(())
    }

    fn entry_points(
        &mut self,
        all: &Config,
        traefik: &ServiceSpec,
        ports: IngressPorts,
    ) -> anyhow::Result<()> {
        let implied = Config([("http.address".to_owned(), ":80".to_owned())].into());
        let all = if all.0.is_empty() { &implied } else { all }.sections();
        let published = |config: &Config| public_port(config.get("address")?, traefik);
        let find = |wanted: u16, usual: u16| {
            let on_usual = |config: &Config| {
                ports.are_free && inner_port(config.get("address")) == Some(usual)
            };
            let exact = all.iter().find(|(_, config)| published(config) == Some(wanted));
            let (name, config) = exact.or(all.iter().find(|(_, config)| on_usual(config)))?;
            Some((*name, published(config)?))
        };
        let (http, https) = (find(ports.http, 80), find(ports.https, 443));
        if http.is_none() && https.is_none() {
            bail!(
                "Traefik publishes no entry point on the ingress's ports, {} and {}",
                ports.http,
                ports.https
            );
        }
        for (key, found, old) in
            [("http_port", http, ports.http), ("https_port", https, ports.https)]
        {
            if let Some((_, port)) = found.filter(|(_, port)| *port != old) {
                self.set(key, port.to_string());
            }
        }
        let has_defaults = all.iter().any(|(_, config)| config.has("asdefault"));
        for (name, config) in &all {
            let port = match (http, https) {
                (Some((it, _)), _) if it == *name => "http",
                (_, Some((it, _))) if it == *name => "https",
                _ => "other",
            };
            let prefix = format!("traefik.entrypoints.{name}");
            self.set(&format!("{prefix}.port"), port);
            if has_defaults && !config.has("asdefault") {
                self.set(&format!("{prefix}.default"), "false");
            }
            if port == "other" {
                let address = config.get("address").unwrap_or("no address");
                self.differ(format!("the entry point {name} ({address}) goes away"));
            } else {
                self.entry_point(name, config, port == "http")?;
            }
        }
        Ok(())
    }

    fn entry_point(&mut self, name: &str, config: &Config, is_plain: bool) -> anyhow::Result<()> {
        let (prefix, http) = (format!("traefik.entrypoints.{name}"), config.section("http"));
        let tls = http.section("tls");
        let mode = tls.get("certresolver").map(|_| "acme").or(http.has("tls").then_some("true"));
        let domains = tls.0.iter().filter(|(key, _)| key.starts_with("domains"));
        let domains = domains.map(|(_, names)| names.as_str()).collect::<Vec<_>>().join(",");
        let redirect = http.section("redirections.entrypoint");
        let redirects = redirect.get("to").is_some();
        ensure!(
            !redirects || is_plain && redirect.get("scheme").is_none_or(|it| it == "https"),
            "the entry point {name} has a redirection other than from HTTP to HTTPS, which the ingress lacks"
        );
        if redirects && redirect.get("priority").is_some() {
            self.differ(format!(
                "the redirection of {name} applies to all routers, whatever their priority"
            ));
        }
        let kind =
            if redirect.flag("permanent") == Some(false) { "temporary" } else { "permanent" };
        for (key, value) in [
            ("tls", mode),
            ("tls_options", tls.get("options")),
            ("domains", Some(&*domains).filter(|it| !it.is_empty())),
            ("redirect", redirects.then_some(kind)),
            ("middlewares", http.get("middlewares")),
        ] {
            self.settings.extend(value.map(|value| (format!("{prefix}.{key}"), value.to_owned())));
        }
        if http.flag("sanitizepath") == Some(false) {
            self.set("merge_slashes", "off");
        }
        for (section, key) in
            [("forwardedheaders", "trusted_proxies"), ("proxyprotocol", "proxy_protocol")]
        {
            if let Some(addresses) = config.get(&format!("{section}.trustedips")) {
                let known = self.settings.get(key).into_iter().flat_map(|it| it.split(','));
                let all: BTreeSet<&str> =
                    known.chain(addresses.split(',')).map(str::trim).collect();
                self.set(key, Vec::from_iter(all).join(","));
                if key == "trusted_proxies" {
                    self.differ(
                        "rate limits judge the client behind a trusted proxy, not the proxy",
                    );
                }
            }
            if config.has(&format!("{section}.insecure")) {
                let flag = key.replace('_', "-");
                self.differ(format!("{section}.insecure, which believes every client, is left out; name your load balancers with `swarmctl ingress update --{flag}`"));
            }
        }
        for (key, what) in [
            ("http3", "HTTP/3 is not served"),
            ("transport", "the timeouts of entry points are not imported"),
            (
                "http.encodedcharacters",
                "encoded characters in a path are refused only if they could select another router",
            ),
        ] {
            if config.has(key) {
                self.differ(what);
            }
        }
        Ok(())
    }

    fn acme(&mut self, resolvers: &Config) {
        let all: Vec<Config> =
            resolvers.sections().iter().map(|(_, it)| it.section("acme")).collect();
        let Some(acme) = all.iter().min_by_key(|acme| is_staging(directory(acme))) else { return };
        if all.iter().any(|other| directory(other) != directory(acme)) {
            self.differ(format!("all certificates are renewed at {}", directory(acme)));
        }
        match acme.get("email") {
            Some(email) => self.set("acme_email", email),
            None => self.differ("certificates are renewed only after `swarmctl ingress update --acme-email ADDRESS`"),
        }
        self.set("acme_directory", directory(acme));
        if acme.has("eab") {
            self.differ("the authority needs its account binding again: see --acme-eab-kid of `swarmctl ingress update`");
        }
        if let Some(provider) = all.iter().find_map(|acme| acme.get("dnschallenge.provider")) {
            self.differ(format!("the DNS challenge needs its credentials again: `swarmctl ingress update --acme-dns-provider {provider} --acme-dns-secret NAME`"));
        }
    }
}

/// The directory of a resolver's authority.
pub(super) fn directory(acme: &Config) -> &str {
    acme.get("caserver").unwrap_or(LETS_ENCRYPT)
}

fn inner_port(address: Option<&str>) -> Option<u16> {
    address?.trim_end_matches("/tcp").rsplit_once(':')?.1.parse().ok()
}

/// The port at which an entry point is open on every address of a host. The ingress has no other kind.
fn public_port(address: &str, traefik: &ServiceSpec) -> Option<u16> {
    let is_any = |host: &str| matches!(host, "" | "0.0.0.0" | "::" | "[::]");
    let port = inner_port(Some(address))
        .filter(|_| address.rsplit_once(':').is_some_and(|it| is_any(it.0)))?;
    let ports = traefik.endpoint_spec.as_ref().map_or(&[][..], |endpoint| &endpoint.ports);
    // Without published ports it uses its host's network.
    if ports.is_empty() {
        return Some(port);
    }
    let mut open =
        ports.iter().filter(|it| it.protocol.effective() == Protocol::Tcp && is_any(&it.host_ip));
    open.find(|it| it.target_port == port && it.published_port != 0).map(|it| it.published_port)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn translate(flags: &str, ports: &[(u16, u16)], are_free: bool) -> anyhow::Result<Translation> {
        let flags: Vec<String> = flags.split_whitespace().map(|it| format!("--{it}")).collect();
        let ports = ports
            .iter()
            .map(|(public, inner)| json!({"PublishedPort": public, "TargetPort": inner}));
        let spec =
            serde_json::from_value(json!({"EndpointSpec": {"Ports": Vec::from_iter(ports)}}))?;
        let ports = IngressPorts { http: 80, https: 443, are_free };
        Translation::new(&Config::of_flags(&flags), &Config::default(), &spec, ports)
    }

    #[test]
    fn entry_points_are_known_by_their_published_ports() -> anyhow::Result<()> {
        let flags = "providers.swarm entrypoints.web.address=:8080 entrypoints.a.address=:8000 entrypoints.b.address=127.0.0.1:443";
        let settings = translate(flags, &[(80, 8000), (8080, 8080), (443, 443)], true)?.settings;
        let port = |name| &settings[&format!("traefik.entrypoints.{name}.port")];
        assert_eq!([port("a"), port("web"), port("b")], ["http", "other", "other"]);
        Ok(())
    }

    #[test]
    fn other_public_port_is_adopted_unless_routes_use_ours() -> anyhow::Result<()> {
        assert_eq!(
            translate("providers.swarm", &[(8080, 80)], true)?.settings["http_port"],
            "8080"
        );
        assert!(translate("providers.swarm", &[(8080, 80)], false).is_err());
        Ok(())
    }

    #[test]
    fn proxies_are_not_trusted_unasked_where_addresses_decide() -> anyhow::Result<()> {
        let flags = "providers.swarm entrypoints.a.address=:80 entrypoints.a.forwardedheaders.trustedips=10.0.0.1";
        let mut result = translate(flags, &[], true)?;
        result.limit_trust(&Labels::new());
        assert_eq!(result.settings["trusted_proxies"], "10.0.0.1");
        result.judges_addresses = true;
        result.limit_trust(&Labels::new());
        assert!(!result.settings.contains_key("trusted_proxies") && result.objections.is_empty());
        let key = format!("{INGRESS_PREFIX}trusted_proxies");
        result.limit_trust(&[(key, "10.0.0.2".to_owned())].into());
        assert!(result.objections[0].contains("10.0.0.2"));
        Ok(())
    }

    #[test]
    fn import_refuses_or_omits_settings_that_widen_access() -> anyhow::Result<()> {
        for flags in ["providers.docker", "providers.swarm.constraints=Tag(`a`)"] {
            assert!(translate(flags, &[], true).is_err(), "{flags}");
        }
        let flags =
            "providers.swarm entrypoints.a.address=:80 entrypoints.a.forwardedheaders.insecure";
        let result = translate(flags, &[], true)?;
        assert!(!result.settings.contains_key("trusted_proxies"));
        assert!(result.differences.iter().any(|it| it.contains("--trusted-proxies")));
        Ok(())
    }
}
