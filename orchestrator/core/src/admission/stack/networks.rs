//! Networks of a stack: created and removed, never changed.

use model::api::StackAction;
use model::diff::{KeyChange, is_unset};
use model::spec::NetworkSpec;
use serde_json::Value;

use super::dry_run::DryRun;
use crate::admission::compare::changes;
use crate::command::{Command, ObjectKind};

impl DryRun {
    pub(super) fn network(&mut self, spec: &NetworkSpec) {
        let Some(old) = self.state.network_named(&spec.name).cloned() else {
            let command = Command::CreateNetwork { spec: Box::new(spec.clone()) };
            self.try_one(StackAction::Create, ObjectKind::Network, &spec.name, command);
            return;
        };
        if self.is_foreign(&old.spec.labels, &spec.labels) {
            self.problems.push(format!(
                "network {} exists and is not of this stack; to join it, give it `external: true`",
                spec.name
            ));
            return;
        }
        // What is stored has the driver and scope filled in.
        let mut wanted = spec.clone();
        wanted.driver.clone_from(&old.spec.driver);
        wanted.scope.clone_from(&old.spec.scope);
        // An unrequested subnet may have been assigned to avoid the hosts' ranges.
        match (&mut wanted.ipam, &old.spec.ipam) {
            (Some(ipam), Some(old)) if ipam.config.is_empty() => {
                ipam.config.clone_from(&old.config)
            }
            (ipam @ None, old) => ipam.clone_from(old),
            (Some(_), _) => {}
        }
        wanted.container_mtu = old.spec.container_mtu;
        let changes = changes(&*old.spec, &wanted);
        if !changes.is_empty() {
            let differences: Vec<String> = changes.iter().map(stays).collect();
            self.warnings.push(format!(
                "network {} stays as it is: {}; to change that, remove the stack first",
                spec.name,
                differences.join(", ")
            ));
        }
        if self.state.lacks_encryption(&old) {
            self.warnings.push(format!("network {} asks for encryption, but travels in the clear; `swarmctl status` says what to do", spec.name));
        }
        self.keep(ObjectKind::Network, &spec.name, old.id);
    }

    pub(super) fn remove_networks(&mut self, which: impl Fn(&NetworkSpec) -> bool) {
        let state = self.state.clone();
        let networks = state.live_networks().filter(|n| !n.spec.ingress);
        for network in networks.filter(|n| which(&n.spec)) {
            let command = Command::RemoveNetwork { id: network.id };
            self.try_one(StackAction::Remove, ObjectKind::Network, &network.spec.name, command);
            self.identify(network.id);
        }
    }
}

/// Describes a requested change that is not applied, as `Options.a is "1", not "2"`.
fn stays(change: &KeyChange) -> String {
    let shown = |value: &Option<Value>| match value {
        Some(value) if !is_unset(value) => value.to_string(),
        _ => "unset".to_owned(),
    };
    format!("{} is {}, not {}", change.path, shown(&change.before), shown(&change.after))
}
