//! The HTTP routes and their certificates, with what keeps each from working.

use std::collections::BTreeMap;

use model::api::{IngressCertificate, IngressRoute, IngressStatus, Moment};
use model::object::Service;
use model::routing::{
    CERTIFICATE_LABEL, IngressSettings, Route, Tls, has_traefik_labels, host_matches,
    ineffective_labels, is_acme_host, is_routed, is_staging,
};
use model::spec::Protocol;
use model::{Millis, Timestamp};

use super::ports;
use super::status::incidents;
use crate::automation::acme::{self, Coverage, Renewals};
use crate::english::duration;
use crate::{State, check};

/// How long before its end a certificate is reported, unless that is over a quarter of its life.
const EXPIRY_NOTICE: Millis = Millis::from_secs(14 * 86_400);

/// All routes and certificates. `parse` reads the certificate in a secret's data.
pub fn status(
    state: &State,
    renewals: &Renewals,
    parse: fn(&str) -> Result<Coverage, String>,
    now: Timestamp,
) -> IngressStatus {
    let settings = state.ingress_settings();
    // As it will be when the ingress serves: without what Traefik's own labels define.
    let holders = [settings.http_port, settings.https_port].map(|it| check::port_holder(state, it));
    let is_traefik = |service: &Service| {
        holders.iter().flatten().any(|it| it.id == service.id)
            && !is_routed(&service.spec.labels, false)
    };
    let services = state.routed_services().filter(|service| !is_traefik(service));
    let table = state.table_of(services.map(|service| (service.id, &*service.spec)));
    let stored: Vec<_> =
        acme::certificates(state).map(|secret| (&**secret, parse(&secret.spec.data))).collect();
    let tls = TlsState {
        certificates: stored
            .iter()
            .filter_map(|(secret, parsed)| {
                Some((parsed.as_ref().ok()?, acme::issuer(secret).is_some_and(is_staging)))
            })
            .collect(),
        has_dns: settings.acme_dns_provider.is_some(),
        renewals: settings.acme_email.is_some().then_some(renewals),
        now,
    };
    let taken = table
        .ports(&settings)
        .filter_map(|(port, is_tls)| Some((is_tls, port_problem(state, port)?)));
    let taken: Vec<(bool, String)> = taken.collect();
    let closed = state.routed_services().map(|it| (it.id, ports::closed(state, it)));
    let closed = BTreeMap::from_iter(closed);
    let (served, unserved): (Vec<_>, Vec<_>) = table.routes().iter().partition(|it| it.is_served());
    let routes = served.into_iter().map(|route| {
        let is_tls = route.tls != Tls::Off;
        let mut problems: Vec<String> = route.errors.iter().map(ToString::to_string).collect();
        problems
            .extend(taken.iter().filter(|(tls, _)| *tls == is_tls).map(|(_, text)| text.clone()));
        let hosts =
            if is_tls && problems.is_empty() { route.rule.named_hosts() } else { Vec::new() };
        problems.extend(hosts.into_iter().filter_map(|host| tls.problem(route, host)));
        problems.extend(
            route.used_target().and_then(|(id, port)| closed.get(&id)?.get(&port).cloned()),
        );
        let failing = route.used_target().filter(|(id, _)| {
            let incident = state.incident((id.0, model::object::IncidentKind::Errors));
            incident.is_some_and(|it| it.affects(&route.summary))
        });
        problems.extend(failing.and_then(|(id, _)| incidents::of_route(state, id)));
        let lost = state.service(route.owner).and_then(|it| crate::outcomes::lost_pages(state, it));
        let lost = lost.filter(|it| it.rule.as_ref().is_none_or(|it| *it == route.summary));
        problems.extend(lost.map(|_| incidents::NO_PAGES.to_owned()));
        IngressRoute {
            problem_before_update: route
                .used_target()
                .and_then(|(id, _)| incidents::before_update(state, id)),
            rule: route.summary.clone(),
            service: owner(state, route),
            service_id: route.owner.to_string(),
            target: route
                .target
                .and_then(|(id, _)| state.service(id).filter(|_| id != route.owner))
                .map_or_default(|it| it.spec.name.clone()),
            port: route.target.map_or(0, |(_, port)| port),
            tls: match route.tls {
                Tls::Off => "off",
                Tls::Secret => "on",
                Tls::Acme => "acme",
            }
            .to_owned(),
            weight: route.weight,
            stopped: route
                .used_target()
                .and_then(|(id, _)| state.service(id))
                .is_some_and(|it| crate::specs::is_stopped(&it.spec)),
            down: route.used_target().is_some_and(|(id, _)| {
                state.wanted_tasks(id).next().is_some()
                    && !state.wanted_tasks(id).any(|it| state.serves(it))
            }),
            problems,
            urls: urls(route, &settings, |_| true),
            uncertified_urls: urls(route, &settings, |host| is_tls && !tls.is_valid_for(host)),
        }
    });
    let certificates = stored.iter().map(|(secret, parsed)| IngressCertificate {
        secret: secret.spec.name.clone(),
        hosts: parsed.as_ref().map(|certificate| certificate.hosts.clone()).unwrap_or_default(),
        acme: acme::issuer(secret).is_some(),
        authority: acme::issuer(secret).unwrap_or_default().to_owned(),
        expires_at: parsed.as_ref().ok().map(|certificate| Moment(certificate.valid_to)),
        error: parsed.as_ref().err().cloned().unwrap_or_default(),
    });
    let mut certificates: Vec<IngressCertificate> = certificates.collect();
    certificates.sort_by(|a, b| a.secret.cmp(&b.secret));
    let mut warnings = label_warnings(state, &settings, holders.into_iter().flatten().next());
    warnings.extend(unserved.into_iter().map(|route| {
        let (service, name) = (owner(state, route), &route.name);
        format!("{service}: router {name} is on no entry point that the ingress serves")
    }));
    IngressStatus {
        warnings,
        http_port: settings.http_port,
        https_port: settings.https_port,
        traefik_labels: settings.traefik_labels,
        routes: routes.collect(),
        certificates,
    }
}

fn owner(state: &State, route: &Route) -> String {
    state.service(route.owner).map_or("(imported)", |service| &service.spec.name).to_owned()
}

/// `holder` has a port of the ingress, and may be Traefik.
fn label_warnings(
    state: &State,
    settings: &IngressSettings,
    holder: Option<&Service>,
) -> Vec<String> {
    if !settings.traefik_labels {
        return Vec::new();
    }
    let unknown = holder.filter(|_| !settings.traefik.is_imported()).map(|holder| {
        format!(
            "Traefik's own configuration is not known, and may add passwords or TLS to these routes; \
             before you remove it, run `swarmctl ingress import {}`",
            holder.spec.name
        )
    });
    let services = state.live_services().filter(|it| has_traefik_labels(&it.spec));
    let ineffective = services.flat_map(|service| {
        let found = ineffective_labels(&service.spec, &settings.traefik);
        found.into_iter().map(|text| format!("{}: {text}", service.spec.name))
    });
    unknown.into_iter().chain(ineffective).collect()
}

fn urls(route: &Route, settings: &IngressSettings, has_host: impl Fn(&str) -> bool) -> Vec<String> {
    let (scheme, port, usual) = match route.tls {
        Tls::Off => ("http", settings.http_port, 80),
        Tls::Secret | Tls::Acme => ("https", settings.https_port, 443),
    };
    let port = if port == usual { String::new() } else { format!(":{port}") };
    let path = route.rule.path().unwrap_or_default();
    let hosts = route.rule.hosts().into_iter().flatten().filter(|host| !host.starts_with('*'));
    let hosts = hosts.filter(|host| route.errors.is_empty() && has_host(host));
    hosts.map(|host| format!("{scheme}://{host}{port}{path}")).collect()
}

fn port_problem(state: &State, port: u16) -> Option<String> {
    if let Some(holder) = check::port_holder(state, port) {
        return Some(format!(
            "not served while service {} publishes port {port}",
            holder.spec.name
        ));
    }
    state.nodes().find_map(|node| {
        let mut closed = node.description.closed_ports.iter();
        let closed =
            closed.find(|closed| (closed.port, closed.protocol) == (port, Protocol::Tcp))?;
        Some(closed.message(&node.description.hostname))
    })
}

/// What `/explain` says about the routes of a service.
pub fn sentences(status: IngressStatus, service: &Service) -> Vec<String> {
    let own = status.routes.into_iter().filter(|route| route.service == service.spec.name);
    let mut sentences: Vec<String> = own
        .map(|IngressRoute { rule, port, problems, .. }| match port {
            _ if !problems.is_empty() => format!("Route {rule}: {}.", problems.join("; ")),
            0 => format!("Requests for {rule} are redirected."),
            port => format!("Requests for {rule} go to its port {port}."),
        })
        .collect();
    sentences.dedup();
    sentences
}

struct TlsState<'a> {
    /// Each with whether it is from a staging authority.
    certificates: Vec<(&'a Coverage, bool)>,
    has_dns: bool,
    /// `None` while ACME is off.
    renewals: Option<&'a Renewals>,
    now: Timestamp,
}

impl TlsState<'_> {
    fn is_valid_for(&self, host: &str) -> bool {
        self.certificates.iter().any(|(it, is_staging)| {
            !is_staging
                && it.valid_to > self.now
                && it.hosts.iter().any(|name| host_matches(name, host))
        })
    }

    fn problem(&self, route: &Route, host: &str) -> Option<String> {
        let covers =
            |certificate: &Coverage| certificate.hosts.iter().any(|name| host_matches(name, host));
        let covering = || self.certificates.iter().filter(|(it, _)| covers(it));
        let trusted = covering().filter(|(_, is_staging)| !is_staging).map(|(it, _)| it);
        let spans =
            trusted.map(|it| (it.valid_to.since(self.now), it.valid_to.since(it.valid_from)));
        let what = match spans.max() {
            None if covering().next().is_some() => {
                return Some(format!(
                    "browsers do not trust the staging certificate for {host}; when it works, run \
                     `swarmctl ingress update --acme-directory ''`"
                ));
            }
            None => format!("no certificate for {host}"),
            Some((Millis(0), _)) => format!("the certificate for {host} has expired"),
            Some((left, life)) if left > EXPIRY_NOTICE.min(Millis(life.0 / 4)) => return None,
            Some((left, _)) => format!("the certificate for {host} expires in {}", duration(left)),
        };
        if route.tls != Tls::Acme || !is_acme_host(host) || host.starts_with('*') && !self.has_dns {
            return Some(format!(
                "{what}; add one with `swarmctl secret create --label {CERTIFICATE_LABEL} NAME FILE`"
            ));
        }
        let Some(renewals) = self.renewals else {
            return Some(format!("{what}; run `swarmctl ingress update --acme-email ADDRESS`"));
        };
        Some(match renewals.attempts(host).and_then(|it| Some((it.error.as_ref()?, it.retry_at))) {
            Some((error, at)) => format!(
                "{what}; the order failed and is repeated in {}, or by `swarmctl ingress retry`: {error}",
                duration(at.since(self.now))
            ),
            None => format!("{what}; one is being ordered"),
        })
    }
}
