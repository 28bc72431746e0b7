//! The step to a higher feature level, which converts what the lower one stored.

use model::FeatureLevel;
use model::object::{Config, Network, Node, RolloutState, Secret};

use crate::command::{CommandResult, Response};
use crate::state::transaction::Transaction;

impl Transaction<'_> {
    pub(in crate::state) fn raise_level(&mut self, to: FeatureLevel) -> CommandResult {
        if to <= self.state.level {
            return Ok(Response::Done);
        }
        let from = std::mem::replace(&mut self.state.level, to);
        if from < FeatureLevel::V2 {
            self.adopt_manager_addresses();
        }
        self.migrate_service_status(from);
        if from == FeatureLevel::V2 {
            self.migrate_acme();
        }
        if from < FeatureLevel::V3 && to >= FeatureLevel::V3 {
            self.migrate_outcomes();
            self.state.migrate_volumes();
        }
        if from < FeatureLevel::V4 && to >= FeatureLevel::V4 {
            // From level 3 on, a job may count on waiting until its database has stopped.
            self.record_sidecars(from < FeatureLevel::V3);
            self.record_owners();
        }
        // Notes the new level as a change of the cluster.
        self.edit_cluster(|_| {});
        Ok(Response::Done)
    }

    /// A spec from before level 3 counts as having served, unless its update is unfinished.
    fn migrate_outcomes(&mut self) {
        for service in self.state.services.clone().values() {
            if service.rollout.as_ref().is_none_or(|it| it.state == RolloutState::Completed) {
                self.record_served(service.id, service.meta.version);
            }
        }
    }

    fn record_owners(&mut self) {
        let state = self.state.clone();
        for it in state.secrets() {
            if let owner @ Some(_) = self.owner_of(&it.spec.name, &it.spec.labels) {
                self.put_secret(Secret { owner, ..Secret::clone(it) });
            }
        }
        for it in state.configs() {
            if let owner @ Some(_) = self.owner_of(&it.spec.name, &it.spec.labels) {
                self.put_config(Config { owner, ..Config::clone(it) });
            }
        }
        for it in state.networks() {
            if let owner @ Some(_) = self.owner_of(&it.spec.name, &it.spec.labels) {
                self.put_network(Network { owner, ..Network::clone(it) });
            }
        }
    }

    /// Level 1 keeps the address with which a node joined.
    fn adopt_manager_addresses(&mut self) {
        for node in self.state.nodes.clone().values() {
            let reported = &node.description.manager_address;
            if reported.is_some() && *reported != node.manager_address {
                self.put_node(Node { manager_address: reported.clone(), ..(**node).clone() });
            }
        }
    }
}
