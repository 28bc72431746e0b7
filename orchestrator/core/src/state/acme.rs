//! The ACME accounts and challenges in the state.

use model::SecretId;
use model::object::{AcmeAccount, AcmeState};
use model::routing::IngressSecret;

use super::State;
use super::released::acme_secrets;
use super::transaction::Transaction;
use crate::command::{AcmeChange, CommandResult, Response};

impl State {
    /// The account with this digest of its authority and contact address.
    #[must_use]
    pub fn acme_account(&self, digest: u32) -> Option<AcmeAccount> {
        let account = self.cluster()?.acme.accounts.get(&digest).cloned();
        account.or_else(|| {
            Some(acme_secrets::account_in(&acme_secrets::find_account(self, digest)?.spec)?.1)
        })
    }

    /// The challenges that ingress nodes present.
    pub fn acme_challenges(&self) -> impl Iterator<Item = SecretId> {
        let secrets = self
            .ingress_secrets()
            .filter(|secret| self.ingress_use(secret) == Some(IngressSecret::Challenge));
        let stored = self.cluster().into_iter().flat_map(|cluster| cluster.acme.challenges.keys());
        stored.copied().chain(secrets.map(|secret| secret.id))
    }
}

impl Transaction<'_> {
    pub(super) fn change_acme(&mut self, change: &AcmeChange) -> CommandResult {
        // Either may still be a secret: one that a service mounted when the level rose, or a restored one.
        let secret = match change {
            AcmeChange::AddAccount { digest, account } => {
                self.edit_acme(|acme| drop(acme.accounts.insert(*digest, account.clone())));
                None
            }
            AcmeChange::RemoveAccount { digest } => {
                self.edit_acme(|acme| drop(acme.accounts.remove(digest)));
                acme_secrets::find_account(self.state, *digest)
            }
            AcmeChange::AddChallenge(challenge) => {
                let id = SecretId(self.make_id());
                self.edit_acme(|acme| drop(acme.challenges.insert(id, challenge.clone())));
                None
            }
            AcmeChange::RemoveChallenge(id) => {
                self.edit_acme(|acme| drop(acme.challenges.remove(id)));
                self.state.secret(*id)
            }
        };
        secret.map(|secret| secret.id).map_or(Ok(Response::Done), |id| self.remove_secret(id))
    }

    pub(super) fn edit_acme(&mut self, edit: impl FnOnce(&mut AcmeState)) {
        self.edit_cluster(|cluster| edit(&mut cluster.acme));
    }
}
