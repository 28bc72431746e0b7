//! Published ports that move between services of a stack: the service that releases one is updated
//! first.
//!
//! When services swap ports, no order works. One of them then releases its port in a separate,
//! earlier update, for the moment between two log entries.

use model::object::Service;
use model::spec::{PortConfig, ServiceSpec};

use super::dry_run::DryRun;
use crate::admission::{Source, UpdateOptions};
use crate::command::{Command, ServiceChange};

/// The ports that a spec publishes on every node.
fn published(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.published_port != 0 && !port.publish_mode.is_host())
}

fn is_same(one: &PortConfig, other: &PortConfig) -> bool {
    one.published_port == other.published_port
        && one.protocol.effective() == other.protocol.effective()
}

impl DryRun {
    /// Pops the next service to update or create: the first whose ports no other one of `left` has
    /// yet to release.
    pub(super) fn next_service<'a>(&mut self, left: &mut Vec<&'a ServiceSpec>) -> &'a ServiceSpec {
        let free = left.iter().position(|spec| self.given_up_later(spec, left).is_none());
        let next = free.unwrap_or_else(|| {
            // A service that cannot release its port keeps it; the one that needs it is rejected
            // with the reason.
            while let Some((user, port)) = self.given_up_later(left[0], left)
                && self.gives_up(&user, &port)
            {}
            0
        });
        left.remove(next)
    }

    /// Adds the way out if a service that the files no longer have holds a port, as after a renaming.
    pub(super) fn name_orphans_with_ports(&mut self, stack: &str, specs: &[ServiceSpec]) {
        let wanted =
            |port: &PortConfig| specs.iter().flat_map(published).any(|it| is_same(it, port));
        let holders = self.state.stack_services(stack).filter(|it| it.removed.is_none());
        let holders = holders
            .map(|it| &it.spec)
            .filter(|old| specs.iter().all(|it| it.name != old.name) && published(old).any(wanted));
        self.problems.extend(holders.map(|it| {
            format!("{} is not in the files; to remove it, deploy with --remove-orphans", it.name)
        }));
    }

    /// A port that the spec needs, and the service that has it and will not keep it.
    fn given_up_later(
        &self,
        spec: &ServiceSpec,
        left: &[&ServiceSpec],
    ) -> Option<(Service, PortConfig)> {
        published(spec).find_map(|port| {
            let user = self.state.port_user((port.protocol.effective(), port.published_port))?;
            let user = self.state.service(user)?;
            let next = left.iter().find(|other| other.name == user.spec.name)?;
            let keeps = published(next).any(|kept| is_same(kept, port));
            (user.spec.name != spec.name && !keeps).then(|| (Service::clone(user), port.clone()))
        })
    }

    /// Releases the service's port; returns false if that is rejected.
    fn gives_up(&mut self, user: &Service, port: &PortConfig) -> bool {
        let mut spec = ServiceSpec::clone(&user.spec);
        if let Some(endpoint) = &mut spec.endpoint_spec {
            endpoint.ports.retain(|other| other.publish_mode.is_host() || !is_same(other, port));
        }
        // A port that the cluster has assigned is not in the spec.
        if spec == *user.spec {
            return false;
        }
        let mut command = Command::update_service(user, ServiceChange::Spec(Box::new(spec)));
        let is_done = self.apply(&mut command, Source::Client(UpdateOptions::default())).is_ok();
        if is_done {
            self.first.push(command);
        }
        is_done
    }
}
