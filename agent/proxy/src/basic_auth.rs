//! Checks passwords against the hashes of `htpasswd`.

use std::collections::BTreeSet;
use std::sync::Arc;

use data_encoding::BASE64;
use http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use md5::{Digest as _, Md5};
use model::routing::BasicAuth;
use parking_lot::Mutex;
use ring::{digest, hmac};
use subtle::ConstantTimeEq as _;
use tokio::sync::Semaphore;

use crate::body::{Reply, reply};
use crate::headers::{remove_where, value};

const MAX_REMEMBERED: usize = 4_096;
/// As in `htpasswd`. The time of MD5-crypt grows with the length.
const MAX_PASSWORD: usize = 255;

/// Hashing is slow on purpose, so correct passwords are remembered, and guessing gets one core at most.
pub(crate) struct PasswordChecker {
    key: hmac::Key,
    correct: Mutex<BTreeSet<Vec<u8>>>,
    hashing: Arc<Semaphore>,
}

impl Default for PasswordChecker {
    fn default() -> PasswordChecker {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>());
        PasswordChecker { key, correct: Mutex::default(), hashing: Arc::new(Semaphore::new(1)) }
    }
}

impl PasswordChecker {
    pub async fn check(&self, auth: &BasicAuth, headers: &mut HeaderMap) -> Result<(), Reply> {
        let Some(user) = self.authenticate(auth, headers).await else {
            let mut response =
                reply(StatusCode::UNAUTHORIZED, "a user name and password are required");
            let realm = auth.realm.replace(['"', '\\'], "");
            let challenge = value(&format!("Basic realm=\"{realm}\", charset=\"UTF-8\""));
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            return Err(response);
        };
        if auth.remove_header {
            headers.remove(AUTHORIZATION);
        }
        if let Some(header) = &auth.user_header {
            remove_where(headers, |name| name == header);
            headers.insert(header, value(&user));
        }
        Ok(())
    }

    async fn authenticate(&self, auth: &BasicAuth, headers: &HeaderMap) -> Option<String> {
        let header = headers.get(AUTHORIZATION)?.to_str().ok()?;
        let (_, encoded) =
            header.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
        let credentials = String::from_utf8(BASE64.decode(encoded.trim().as_bytes()).ok()?).ok()?;
        let (user, password) =
            credentials.split_once(':').filter(|(_, password)| password.len() <= MAX_PASSWORD)?;
        // An unknown user takes as long as a wrong password.
        let hash = auth.users.get(user).or(auth.users.values().next())?.clone();
        let tag =
            hmac::sign(&self.key, format!("{hash}:{credentials}").as_bytes()).as_ref().to_vec();
        if !self.correct.lock().contains(&tag) {
            let (permit, password) =
                (self.hashing.clone().acquire_owned().await.ok()?, password.to_owned());
            let verified =
                tokio::task::spawn_blocking(move || (verify(password.as_bytes(), &hash), permit).0);
            verified
                .await
                .ok()
                .filter(|is_correct| *is_correct && auth.users.contains_key(user))?;
            let mut correct = self.correct.lock();
            if correct.len() >= MAX_REMEMBERED {
                correct.pop_first();
            }
            correct.insert(tag);
        }
        auth.users.contains_key(user).then(|| user.to_owned())
    }
}

fn verify(password: &[u8], hash: &str) -> bool {
    let computed = match hash.split('$').collect::<Vec<_>>()[..] {
        ["", magic @ ("apr1" | "1"), salt, _] => md5_crypt(password, &format!("${magic}$"), salt),
        [_] => format!(
            "{{SHA}}{}",
            BASE64.encode(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, password).as_ref())
        ),
        _ => return bcrypt::verify(password, hash).unwrap_or(false),
    };
    computed.as_bytes().ct_eq(hash.as_bytes()).into()
}

/// The default of `htpasswd`, and so what most Traefik labels contain.
fn md5_crypt(password: &[u8], magic: &str, salt: &str) -> String {
    const ALPHABET: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let mut input = [password, magic.as_bytes(), salt.as_bytes()].concat();
    input.extend(
        Md5::digest([password, salt.as_bytes(), password].concat())
            .iter()
            .cycle()
            .take(password.len()),
    );
    let bits =
        (0..usize::BITS - password.len().leading_zeros()).map(|bit| password.len() >> bit & 1);
    input.extend(bits.map(|bit| if bit == 1 { 0 } else { password[0] }));
    let sum = (0..1_000).fold(Md5::digest(input), |sum, round| {
        let (first, last) =
            if round % 2 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        let except_every = |period, bytes| if round % period == 0 { &[][..] } else { bytes };
        Md5::digest(
            [first, except_every(3, salt.as_bytes()), except_every(7, password), last].concat(),
        )
    });
    let bits = u128::from_le_bytes(
        [12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11].map(|index: usize| sum[index]),
    );
    let text: String =
        (0..22).map(|digit| char::from(ALPHABET[(bits >> (6 * digit) & 63) as usize])).collect();
    format!("{magic}{salt}${text}")
}

#[cfg(test)]
mod tests {
    /// The examples of "Password Formats" in the manual of the Apache HTTP Server.
    #[test]
    fn every_format_of_htpasswd_is_verified() {
        for hash in [
            "$2y$05$c4WoMPo3SXsafkva.HHa6uXQZWr7oboPiC2bT/r7q1BB8I2s0BRqC",
            "$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/",
            "{SHA}VBPuJHI7uixaa6LQGWx4s+5GKNE=",
        ] {
            assert!(super::verify(b"myPassword", hash), "{hash}");
            assert!(!super::verify(b"mypassword", hash) && !super::verify(b"", hash), "{hash}");
        }
    }
}
