//! Finds what a service takes from outside its stack: objects, volumes, domains and ports.

use std::collections::BTreeSet;

use model::ServiceId;
use model::access::{Grant, GrantKind, matches_pattern};
use model::automation::BACKUP;
use model::object::Service;
use model::routing::{Middleware, Route, RouteTable, has_traefik_labels, host_matches};
use model::spec::{NetworkAttachmentConfig, ServiceSpec, TaskSpec};

use super::allow_list::Needs;
use super::ownership;
use crate::State;
use crate::command::ObjectRef;
use crate::volumes::mounts::expand;

/// The defaults of the engine's API, of ours, and of the managers.
const API_PORTS: [u16; 3] = [2375, 2376, 2377];

const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;

/// Stands for a service that has no id yet.
const NEW_SERVICE: ServiceId = ServiceId(model::Id(1));

/// The cluster from the point of view of one stack.
pub(super) struct StackScope<'a> {
    pub(super) state: &'a State,
    pub(super) stack: &'a str,
    /// The objects that the same request creates.
    pub(super) created: &'a BTreeSet<Grant>,
}

impl StackScope<'_> {
    /// Whether an admin has granted what is needed.
    pub(super) fn is_granted(&self, need: &Grant) -> bool {
        let own = self.state.grants().filter(|it| matches_pattern(&it.stack, self.stack));
        own.flat_map(|it| &it.grants).filter(|it| it.kind == need.kind).any(|grant| {
            // Not the paths below it: a task could put a symbolic link there.
            grant.value == need.value
                || need.kind == GrantKind::Setting && grant.value.eq_ignore_ascii_case(&need.value)
                || need.kind == GrantKind::HostPath
                    && need.value.strip_suffix(":ro") == Some(&grant.value)
        })
    }

    pub(super) fn service_needs(&self, spec: &ServiceSpec) -> Needs {
        let mut needs = self.task_needs(&spec.name, &spec.task_template);
        needs.traefik_labels(&spec.labels);
        self.networks(&mut needs, &spec.networks);
        spec.depends_on.iter().for_each(|it| self.service(&mut needs, &it.service));
        if let Some(name) = spec.labels.get(&BACKUP.label("repository")) {
            needs.add(GrantKind::Repository, name.trim());
        }
        self.ports(&mut needs, spec);
        if self.state.is_routed(spec) {
            self.routes(&mut needs, spec);
        }
        needs
    }

    pub(super) fn task_needs(&self, service: &str, task: &TaskSpec) -> Needs {
        let (state, mut needs) = (self.state, Needs::default());
        needs.task_settings(task);
        self.networks(&mut needs, &task.networks);
        // Both id and name, because the name takes over if the id is removed before the write.
        if let Some(container) = &task.container_spec {
            for text in container.secrets.iter().flat_map(|it| [&it.secret_id, &it.secret_name]) {
                let found = state.find_secret(text).one().map(|it| ObjectRef::Secret(it.id));
                self.object(&mut needs, GrantKind::Secret, text, found);
            }
            for text in container.configs.iter().flat_map(|it| [&it.config_id, &it.config_name]) {
                let found = state.find_config(text).one().map(|it| ObjectRef::Config(it.id));
                self.object(&mut needs, GrantKind::Config, text, found);
            }
        }
        for mount in task.mounts().filter(|it| it.r#type == "volume" && !it.source.is_empty()) {
            if !self.owns_volume(service, &mount.source) {
                needs.add(GrantKind::Volume, &mount.source);
            }
        }
        needs
    }

    fn owns(&self, service: &Service) -> bool {
        ownership::of_service(service) == Some(self.stack)
    }

    fn object(&self, needs: &mut Needs, kind: GrantKind, text: &str, found: Option<ObjectRef>) {
        match found {
            Some(object) if ownership::of_object(self.state, object) == Some(self.stack) => {}
            Some(object) => needs.0.extend(ownership::grant_for(self.state, object)),
            None if text.is_empty()
                || ownership::is_named_after(self.state, text, self.stack)
                || self.created.contains(&Grant::new(kind, text)) => {}
            None => needs.add(kind, text),
        }
    }

    fn networks(&self, needs: &mut Needs, networks: &[NetworkAttachmentConfig]) {
        for network in networks.iter().filter(|it| it.target != "none") {
            needs.setting_if(!network.driver_opts.is_empty(), "Network.DriverOpts");
            // `host` wins over a network whose id begins so.
            let is_predefined = crate::check::PREDEFINED_NETWORKS.contains(&&*network.target);
            let found = self.state.find_network(&network.target).one().filter(|_| !is_predefined);
            let found = found.map(|it| ObjectRef::Network(it.id));
            self.object(needs, GrantKind::Network, &network.target, found);
        }
    }

    fn service(&self, needs: &mut Needs, name: &str) {
        let is_own = self.state.service_named(name).map(|it| self.owns(it));
        if !is_own.unwrap_or_else(|| ownership::is_named_after(self.state, name, self.stack)) {
            needs.add(GrantKind::Service, name);
        }
    }

    /// Placeholders of labels could spell any name, so only those of the cluster are accepted.
    fn owns_volume(&self, service: &str, source: &str) -> bool {
        let name = expand(source, |word| match word {
            ".Service.Name" => Some(service.to_owned()),
            ".Service.ID" | ".Task.ID" | ".Task.Slot" | ".Node.ID" | ".Node.Hostname" => {
                Some("0".to_owned())
            }
            _ => None,
        });
        name.is_some_and(|name| {
            let owners = crate::volumes::stack_data::owners_of_volume(self.state, &name);
            if !owners.is_empty() {
                return owners.contains(&self.stack);
            }
            let mounts =
                |it: &Service| it.spec.task_template.mounts().any(|mount| mount.source == name);
            ownership::is_named_after(self.state, &name, self.stack)
                && self.is_own_where(mounts).unwrap_or(true)
        })
    }

    /// Whether the stack is among those with such a service; `None` if none has one.
    fn is_own_where(&self, test: impl Fn(&Service) -> bool) -> Option<bool> {
        self.state.services().filter(|it| test(it)).map(|it| self.owns(it)).max()
    }

    /// Whether the stack is among those with such a grant; `None` if none has one.
    fn is_reserved(&self, kind: GrantKind, test: impl Fn(&str) -> bool) -> Option<bool> {
        let matches = |grant: &Grant| grant.kind == kind && test(&grant.value);
        let holders = self.state.grants().filter(|it| it.grants.iter().any(matches));
        holders.map(|it| matches_pattern(&it.stack, self.stack)).max()
    }

    fn ports(&self, needs: &mut Needs, spec: &ServiceSpec) {
        for port in published_ports(spec) {
            let (ingress, text) = (self.state.ingress_settings(), port.to_string());
            let is_ordinary = port >= FIRST_UNPRIVILEGED_PORT
                && !API_PORTS.contains(&port)
                && ![ingress.http_port, ingress.https_port].contains(&port)
                && !self.state.connects_nodes(port);
            let is_own = self.is_own_where(|it| published_ports(&it.spec).any(|it| it == port));
            let is_own = is_own.or_else(|| self.is_reserved(GrantKind::Port, |it| it == text));
            if !is_own.unwrap_or(is_ordinary) {
                needs.add(GrantKind::Port, &text);
            }
        }
    }

    pub(super) fn certificate_needs(&self, hosts: &[String]) -> Needs {
        let (existing, mut needs) = (self.state.route_table(), Needs::default());
        for host in hosts.iter().filter(|it| !self.may_use(&existing, it)) {
            needs.add(GrantKind::Domain, host);
        }
        needs
    }

    fn owns_id(&self, service: ServiceId) -> bool {
        self.state.service(service).is_some_and(|it| self.owns(it))
    }

    /// A domain is the stack's if it routes it already, or if no other stack does or has a grant.
    fn may_use(&self, existing: &RouteTable, host: &str) -> bool {
        let is_routed = |by_own: bool, test: &dyn Fn(&str) -> bool| {
            let mut routes = existing.routes().iter().filter(|it| self.owns_id(it.owner) == by_own);
            routes.any(|route| hosts(route).into_iter().any(test))
        };
        let reserved = self
            .is_reserved(GrantKind::Domain, |it| it == host)
            .or_else(|| self.is_reserved(GrantKind::Domain, |it| host_matches(it, host)));
        let takes_from = |other: &str| {
            other == host || reserved.is_none() && (other == "*" || host_matches(other, host))
        };
        let is_free =
            !host.starts_with('*') && reserved != Some(false) && !is_routed(false, &takes_from);
        is_free || is_routed(true, &|own| own == host) && !is_routed(false, &|other| other == host)
    }

    /// Traefik's names are global, so a definition could draw the requests of others' routes.
    fn drawn_routes(&self, needs: &mut Needs, existing: &RouteTable, spec: &ServiceSpec) {
        let id = self.state.service_named(&spec.name).map(|it| it.id).unwrap_or(NEW_SERVICE);
        let others = self.state.routed_services().filter(|it| it.id != id);
        let after = self.state.table_of(others.map(|it| (it.id, &*it.spec)).chain([(id, spec)]));
        let is_drawn = |route: &&Route| {
            route.owner != id
                && !self.owns_id(route.owner)
                && route.targets().any(|(target, _)| target == id)
        };
        let known = Vec::from_iter(existing.routes().iter().filter(is_drawn).map(|it| &it.rule));
        for route in after.routes().iter().filter(is_drawn).filter(|it| !known.contains(&&it.rule))
        {
            hosts(route).into_iter().for_each(|host| needs.add(GrantKind::Domain, host));
        }
    }

    fn routes(&self, needs: &mut Needs, spec: &ServiceSpec) {
        let existing = self.state.route_table();
        if has_traefik_labels(spec) {
            self.drawn_routes(needs, &existing, spec);
        }
        let wanted = self.state.table_of([(ServiceId::default(), spec)]);
        for route in wanted.routes().iter().filter(|it| it.owner == ServiceId::default()) {
            for host in hosts(route) {
                // With a route for any host, a longer path would take requests from all stacks.
                let is_allowed = if host == "*" {
                    let mut own = existing.routes().iter().filter(|it| self.owns_id(it.owner));
                    own.any(|it| it.rule == route.rule && it.priority == route.priority)
                } else {
                    self.may_use(&existing, host)
                };
                if !is_allowed {
                    needs.add(GrantKind::Domain, host);
                }
            }
            for middleware in &route.middlewares {
                // The node sends this request, from the hosts' network.
                let Middleware::ForwardAuth(auth) = middleware else { continue };
                let host = auth.url.host().unwrap_or_default();
                if host.contains(['.', ':'])
                    || self.state.service_named(host).is_some_and(|it| !self.owns(it))
                {
                    needs.add(GrantKind::Service, host);
                }
            }
        }
    }
}

fn hosts(route: &Route) -> Vec<&str> {
    route.rule.hosts().unwrap_or(vec!["*"])
}

fn published_ports(spec: &ServiceSpec) -> impl Iterator<Item = u16> {
    let ports = spec.endpoint_spec.iter().flat_map(|it| &it.ports);
    ports.map(|it| it.published_port).filter(|it| *it != 0)
}
