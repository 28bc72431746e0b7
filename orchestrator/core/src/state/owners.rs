//! The stack that a new object is named after. From level 4 on, what an entry does depends on this.

use model::api::BackupRecord;
use model::object::{Config, Network, Secret};
use model::routing::CERTIFICATE_LABEL;
use model::spec::{Labels, STACK_LABEL};

use super::released::level3;
use super::{State, Transaction};
use crate::command::Response;

/// `shop_test_db` is of `shop_test` if the cluster knows such a stack, and otherwise of `shop`.
#[must_use]
pub fn of_name<'a>(state: &State, name: &'a str) -> Option<&'a str> {
    let mut prefixes = name.match_indices('_').map(|(at, _)| &name[..at]);
    let shortest = prefixes.next()?;
    Some(prefixes.rfind(|it| is_known(state, it)).unwrap_or(shortest))
}

fn is_known(state: &State, stack: &str) -> bool {
    let mapped = state.providers().flat_map(|it| &it.mappings).flat_map(|it| &it.binding.stacks);
    state.has_stack(stack)
        || state.tokens().flat_map(|it| it.roles.stacks()).chain(mapped).any(|it| it == stack)
}

/// The stack that a new secret, config or network gets.
#[must_use]
pub fn of_labelled<'a>(state: &State, name: &'a str, labels: &'a Labels) -> Option<&'a str> {
    // The ingress names its certificates after their hosts.
    let is_ours = labels.keys().any(|key| key.starts_with("swarmctl.") && key != CERTIFICATE_LABEL);
    let labelled = labels.get(STACK_LABEL).map(String::as_str);
    labelled.or_else(|| of_name(state, name).filter(|_| !is_ours))
}

impl Transaction<'_> {
    /// Skips the records of objects that do not exist.
    pub(super) fn restore_records(&mut self, records: &[BackupRecord]) -> Response {
        for record in records {
            match record {
                BackupRecord::SecretOwner { name, stack } => {
                    let Some(old) = self.state.secret_named(name) else { continue };
                    self.put_secret(Secret { owner: Some(stack.clone()), ..Secret::clone(old) });
                }
                BackupRecord::ConfigOwner { name, stack } => {
                    let Some(old) = self.state.config_named(name) else { continue };
                    self.put_config(Config { owner: Some(stack.clone()), ..Config::clone(old) });
                }
                BackupRecord::NetworkOwner { name, stack } => {
                    let Some(old) = self.state.network_named(name) else { continue };
                    self.put_network(Network { owner: Some(stack.clone()), ..Network::clone(old) });
                }
                BackupRecord::SidecarMount { service, target } => {
                    self.record_sidecar(service, target)
                }
            }
        }
        Response::Done
    }

    /// The owner to record for a secret, config or network that only its name assigns.
    pub(super) fn owner_of(&self, name: &str, labels: &Labels) -> Option<String> {
        let is_recorded = !level3::omits_owners(self) && !labels.contains_key(STACK_LABEL);
        let stack = of_labelled(self.state, name, labels).filter(|_| is_recorded)?;
        is_known(self.state, stack).then(|| stack.to_owned())
    }
}
