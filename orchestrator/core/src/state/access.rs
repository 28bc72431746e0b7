//! Tokens, identity providers, grants and removed nodes in the state.

use std::sync::Arc;

use model::access::{ApiToken, GrantsUpdate, IdentityProvider, StackGrants};
use model::api::Moment;
use model::{Millis, NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use super::transaction::Transaction;
use super::{Map, State};
use crate::command::{AccessChange, CommandError, CommandResult, Response};

/// How long a revoked token or an expired session is kept.
const ENDED_RETENTION: Millis = Millis::from_secs(7 * 86_400);

/// A further login of one user displaces the session that ends first.
const MAX_SESSIONS_PER_USER: usize = 50;

const MAX_REMOVED_NODES: usize = 1_000;

/// Empty below level 3.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct AccessState {
    /// By digest.
    pub(super) tokens: Map<String, Arc<ApiToken>>,
    pub(super) providers: Map<String, Arc<IdentityProvider>>,
    /// By the name or pattern of stacks.
    pub(super) grants: Map<String, Arc<StackGrants>>,
    pub(super) removed_nodes: Map<NodeId, Timestamp>,
}

impl State {
    /// The token with this digest, even if it is revoked or expired.
    #[must_use]
    pub fn token(&self, digest: &str) -> Option<&ApiToken> {
        self.access.tokens.get(digest).map(AsRef::as_ref)
    }

    /// The tokens and sessions that are not revoked.
    pub fn tokens(&self) -> impl Iterator<Item = &ApiToken> {
        self.access.tokens.values().map(AsRef::as_ref).filter(|it| it.revoked_at.is_none())
    }

    #[must_use]
    pub fn provider(&self, name: &str) -> Option<&Arc<IdentityProvider>> {
        self.access.providers.get(name)
    }

    /// In the order of their names.
    pub fn providers(&self) -> impl Iterator<Item = &Arc<IdentityProvider>> {
        self.access.providers.values()
    }

    pub fn grants(&self) -> impl Iterator<Item = &StackGrants> {
        self.access.grants.values().map(AsRef::as_ref)
    }

    /// Whether the node was removed. Unlike its absence, this is certain in a stale state too.
    #[must_use]
    pub fn has_removed(&self, node: NodeId) -> bool {
        self.access.removed_nodes.contains_key(&node)
    }

    /// Whether a stack has revisions, or a service that is named after it.
    #[must_use]
    pub fn has_stack(&self, name: &str) -> bool {
        let prefix = format!("{name}_");
        let following = self.index.service_names.range(prefix.clone()..);
        let named = following.take_while(|(it, _)| it.starts_with(&prefix));
        self.stack(name).is_some()
            || named.filter_map(|(_, id)| self.service(*id)).any(|it| it.spec.stack() == Some(name))
    }
}

impl Transaction<'_> {
    pub(super) fn change_access(&mut self, change: &AccessChange) -> CommandResult {
        let (access, now) = (&mut self.state.access, self.now);
        let of_provider = |token: &ApiToken, name: &str| token.provider.as_deref() == Some(name);
        match change {
            AccessChange::CreateToken { digest, token } => {
                access.create_token(digest, token, now)?
            }
            AccessChange::RevokeToken { name } => access.revoke(now, |it| it.name == *name),
            AccessChange::SetProvider(spec) => {
                let old =
                    access.providers.get(&spec.name).filter(|it| it.spec.issuer == spec.issuer);
                let mappings = old.map(|it| it.mappings.clone()).unwrap_or_default();
                if old.is_none() {
                    access.revoke(now, |it| of_provider(it, &spec.name));
                }
                let provider = IdentityProvider { spec: spec.clone(), mappings };
                access.providers.insert(spec.name.clone(), Arc::new(provider));
            }
            AccessChange::RemoveProvider { name } => {
                access.providers.remove(name);
                access.revoke(now, |it| of_provider(it, name));
            }
            AccessChange::AddMapping { provider, mapping } => {
                let mappings = &mut access.provider_mut(provider)?.mappings;
                if !mappings.contains(mapping) {
                    mappings.push(mapping.clone());
                }
            }
            AccessChange::RemoveMapping { provider, mapping } => {
                access.provider_mut(provider)?.mappings.retain(|it| it != mapping);
                access.revoke(now, |it| {
                    of_provider(it, provider) && it.roles.0.contains(&mapping.binding)
                });
            }
            AccessChange::UpdateGrants(update) => access.update_grants(update),
        }
        Ok(Response::Done)
    }

    pub(super) fn remember_removal(&mut self, node: NodeId) {
        let removed = &mut self.state.access.removed_nodes;
        removed.insert(node, self.now);
        if removed.len() > MAX_REMOVED_NODES
            && let Some((_, oldest)) = removed.iter().map(|(id, at)| (*at, *id)).min()
        {
            removed.remove(&oldest);
        }
    }
}

impl AccessState {
    pub(super) fn is_empty(&self) -> bool {
        *self == AccessState::default()
    }

    fn provider_mut(&mut self, name: &str) -> Result<&mut IdentityProvider, CommandError> {
        let missing = || CommandError::precondition(format!("provider {name} not found"));
        self.providers.get_mut(name).map(Arc::make_mut).ok_or_else(missing)
    }

    fn digests(&self, test: impl Fn(&ApiToken) -> bool) -> Vec<String> {
        let matching = self.tokens.iter().filter(|(_, token)| test(token));
        matching.map(|(digest, _)| digest.clone()).collect()
    }

    fn create_token(
        &mut self,
        digest: &str,
        token: &ApiToken,
        now: Timestamp,
    ) -> Result<(), CommandError> {
        let name = &token.name;
        self.revoke(now, |it| {
            it.name == *name && it.expires_at.is_some_and(|end| end <= token.created_at)
        });
        if self.tokens.values().any(|it| it.name == *name && it.revoked_at.is_none()) {
            let message =
                format!("token {name} already exists; `swarmctl token rm {name}` revokes it");
            return Err(CommandError::Exists { message });
        }
        if let Some(provider) = &token.provider {
            // A mapping may have been removed while the login was in flight.
            let mappings = &self.provider_mut(provider)?.mappings;
            if !token.roles.0.iter().all(|role| mappings.iter().any(|it| it.binding == *role)) {
                let message = "the roles have just changed; log in again";
                return Err(CommandError::precondition(message));
            }
        }
        let end = |it: &ApiToken| {
            it.revoked_at.or(it.expires_at.filter(|_| it.provider.is_some())).map(|at| at.0)
        };
        let mut dropped = self.digests(|it| it.provider.is_some() && it.user == token.user);
        dropped.sort_by_key(|digest| end(&self.tokens[digest]));
        dropped.truncate((dropped.len() + 1).saturating_sub(MAX_SESSIONS_PER_USER));
        dropped.extend(self.digests(|it| end(it).is_some_and(|at| at + ENDED_RETENTION < now)));
        for digest in dropped {
            self.tokens.remove(&digest);
        }
        self.tokens.insert(digest.to_owned(), Arc::new(token.clone()));
        Ok(())
    }

    fn revoke(&mut self, now: Timestamp, test: impl Fn(&ApiToken) -> bool) {
        for digest in self.digests(|it| it.revoked_at.is_none() && test(it)) {
            Arc::make_mut(&mut self.tokens[&digest]).revoked_at = Some(Moment(now));
        }
    }

    fn update_grants(&mut self, GrantsUpdate { stack, add, remove }: &GrantsUpdate) {
        let mut grants = self.grants.remove(stack).map(|it| it.grants.clone()).unwrap_or_default();
        grants.retain(|it| !remove.contains(it));
        grants.extend(add.iter().cloned());
        if !grants.is_empty() {
            self.grants
                .insert(stack.clone(), Arc::new(StackGrants { stack: stack.clone(), grants }));
        }
    }
}
