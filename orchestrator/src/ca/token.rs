//! Join tokens: the cluster's two join secrets, and the role that each grants.

use std::io;

use model::object::JoinSecrets;
use model::spec::Role;
use model::wire::join::{JoinToken, ParseTokenError};
use subtle::ConstantTimeEq as _;

use crate::host::random;

/// Why a token is rejected. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("invalid join token: {0}")]
    Malformed(#[from] ParseTokenError),
    #[error("the join token belongs to another cluster, or its certificate authority was replaced")]
    OtherCluster,
    #[error("the join token is no longer valid; ask a manager for the current one")]
    Secret,
}

/// The join token with `secret` for the cluster whose root has `digest`.
#[must_use]
pub fn join_token(digest: &str, secret: &str) -> String {
    JoinToken { digest: digest.to_owned(), secret: secret.to_owned() }.to_string()
}

/// The role that `token` grants. Compares in constant time.
///
/// # Errors
/// See [`TokenError`].
pub fn check_token(token: &str, digest: &str, secrets: &JoinSecrets) -> Result<Role, TokenError> {
    let token: JoinToken = token.parse()?;
    let is = |secret: &str| token.secret.as_bytes().ct_eq(secret.as_bytes());
    let (manager, worker) = (is(&secrets.manager), is(&secrets.worker));
    if token.digest != digest {
        return Err(TokenError::OtherCluster);
    }
    if manager.into() {
        Ok(Role::Manager)
    } else if worker.into() {
        Ok(Role::Worker)
    } else {
        Err(TokenError::Secret)
    }
}

/// The secret part of a token: 128 random bits as 25 base-36 digits.
///
/// # Errors
/// The operating system's random generator failed.
pub fn new_secret() -> io::Result<String> {
    let mut bytes = [0; 16];
    random(&mut bytes)?;
    Ok(model::Id(u128::from_be_bytes(bytes)).to_string())
}

/// New secrets for both roles.
///
/// # Errors
/// The operating system's random generator failed.
pub fn new_secrets() -> io::Result<JoinSecrets> {
    Ok(JoinSecrets { worker: new_secret()?, manager: new_secret()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_gives_the_role_of_its_secret_and_nothing_else() {
        let digest = "1".repeat(50);
        let secrets = new_secrets().expect("random bytes");
        let check = |token: &str| check_token(token, &digest, &secrets);
        assert_eq!(check(&join_token(&digest, &secrets.worker)), Ok(Role::Worker));
        assert_eq!(check(&join_token(&digest, &secrets.manager)), Ok(Role::Manager));
        let other = new_secret().expect("random bytes");
        assert_eq!(check(&join_token(&digest, &other)), Err(TokenError::Secret));
        let elsewhere = join_token(&"2".repeat(50), &secrets.worker);
        assert_eq!(check(&elsewhere), Err(TokenError::OtherCluster));
        assert!(matches!(check("SWMTKN-1-x-y"), Err(TokenError::Malformed(_))));
    }
}
