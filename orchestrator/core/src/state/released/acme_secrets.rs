//! ACME accounts and challenges as specially named secrets.
//!
//! Level 2 stores them so. At every level backups carry accounts, and orders challenges, in this form.

use std::sync::Arc;

use data_encoding::BASE64;
use model::object::{AcmeAccount, PendingChallenge, Secret};
use model::routing::CHALLENGE_LABEL;
use model::spec::SecretSpec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::command::{AcmeChange, Command, ObjectRef};
use crate::state::State;
use crate::state::transaction::Transaction;

const ACCOUNT: &str = "acme-account-";
const CHALLENGE: &str = "acme-challenge-";

/// The accounts that are not among the state's secrets.
pub fn accounts(state: &State) -> impl Iterator<Item = SecretSpec> {
    let accounts = state.cluster().into_iter().flat_map(|cluster| &cluster.acme.accounts);
    let specs = accounts.map(|(digest, account)| encode(ACCOUNT, *digest, account));
    specs.filter(|spec| state.secret_named(&spec.name).is_none())
}

/// The account that a secret holds, and its digest.
#[must_use]
pub fn account_in(spec: &SecretSpec) -> Option<(u32, AcmeAccount)> {
    decode(ACCOUNT, spec)
}

pub(in crate::state) fn find_account(state: &State, digest: u32) -> Option<&Arc<Secret>> {
    state.secret_named(&name(ACCOUNT, digest))
}

pub(crate) fn of_challenge(challenge: &PendingChallenge) -> SecretSpec {
    let labels = [(CHALLENGE_LABEL.to_owned(), challenge.host.clone())].into();
    SecretSpec { labels, ..encode(CHALLENGE, challenge.nonce, &challenge.response) }
}

fn challenge_in(spec: &SecretSpec) -> Option<PendingChallenge> {
    let (nonce, response) = decode(CHALLENGE, spec)?;
    Some(PendingChallenge { nonce, host: spec.labels.get(CHALLENGE_LABEL)?.clone(), response })
}

fn name(prefix: &str, number: u32) -> String {
    format!("{prefix}{number:08x}")
}

fn encode(prefix: &str, number: u32, value: &impl Serialize) -> SecretSpec {
    let data = BASE64.encode(&serde_json::to_vec(value).unwrap_or_default());
    SecretSpec { name: name(prefix, number), data, ..SecretSpec::default() }
}

fn decode<T: DeserializeOwned>(prefix: &str, spec: &SecretSpec) -> Option<(u32, T)> {
    let number = u32::from_str_radix(spec.name.strip_prefix(prefix)?, 16).ok()?;
    let value = serde_json::from_slice(&BASE64.decode(spec.data.as_bytes()).ok()?).ok()?;
    (spec.name == name(prefix, number)).then_some((number, value))
}

/// Rewrites a command for a state below level 3.
pub(super) fn rewrite(state: &State, command: &mut Command) {
    let Command::Acme(change) = command else { return };
    let create = |spec| Command::CreateSecret { spec: Box::new(spec) };
    *command = match &**change {
        AcmeChange::AddAccount { digest, account } => create(encode(ACCOUNT, *digest, account)),
        AcmeChange::RemoveAccount { digest } => {
            let id = find_account(state, *digest).map(|secret| secret.id).unwrap_or_default();
            Command::RemoveSecret { id }
        }
        AcmeChange::AddChallenge(challenge) => create(of_challenge(challenge)),
        AcmeChange::RemoveChallenge(id) => Command::RemoveSecret { id: *id },
    };
}

impl Transaction<'_> {
    /// Moves them out of the secrets of level 2. A secret that a service mounts stays, and is still used.
    pub(super) fn migrate_acme(&mut self) {
        for secret in self.state.secrets.clone().values() {
            if self.state.users_of(ObjectRef::Secret(secret.id)).next().is_some() {
                continue;
            }
            if let Some((digest, account)) = account_in(&secret.spec) {
                self.edit_acme(|acme| drop(acme.accounts.insert(digest, account)));
                self.drop_secret(secret);
            } else if let Some(challenge) = challenge_in(&secret.spec) {
                self.edit_acme(|acme| drop(acme.challenges.insert(secret.id, challenge)));
                self.drop_secret(secret);
            }
        }
    }
}
