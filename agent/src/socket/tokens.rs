//! The file of API tokens, and the forms in which a request carries a token.

use data_encoding::{BASE64, BASE64URL_NOPAD};
use http::HeaderMap;
use http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::access::{Access, Principal, READ_ONLY};

/// The shortest token, in characters: 128 bits are longer in hexadecimal and in Base64.
const MIN_LENGTH: usize = 20;

/// The digest and the holder of each token.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tokens(Vec<([u8; 32], Principal)>);

impl Tokens {
    /// Each line is `TOKEN [name=NAME] [read-only]`; `#` begins a comment. Errors never quote the file.
    pub(super) fn parse(text: &str) -> Result<Tokens, String> {
        let mut tokens = Vec::new();
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            let mut words = line.split('#').next().unwrap_or("").split_whitespace();
            let Some(token) = words.next() else { continue };
            let wrong = |why: &str| Err(format!("line {number}: {why}"));
            if token.len() < MIN_LENGTH {
                return wrong(&format!(
                    "a token has at least {MIN_LENGTH} characters and no spaces"
                ));
            }
            if token.contains(READ_ONLY) || token.contains("name=") {
                return wrong("expected a space after the token");
            }
            let mut holder =
                Principal { name: format!("the token on line {number}"), access: Access::Full };
            for word in words {
                match word.strip_prefix("name=") {
                    Some(name) if is_name(name) => name.clone_into(&mut holder.name),
                    _ if word == READ_ONLY => holder.access = Access::ReadOnly,
                    _ => return wrong(&format!("expected TOKEN [name=NAME] [{READ_ONLY}]")),
                }
            }
            tokens.push((Sha256::digest(token).into(), holder));
        }
        if tokens.is_empty() {
            return Err("it contains no token".to_owned());
        }
        Ok(Tokens(tokens))
    }

    /// Whose token it is.
    pub(super) fn holder(&self, token: &str) -> Option<Principal> {
        let digest: [u8; 32] = Sha256::digest(token).into();
        // All are compared, so that the time reveals nothing. A repeated token gets the lesser access.
        let matches = self.0.iter().filter(|(known, _)| known.ct_eq(&digest).into());
        let least = matches.max_by_key(|(_, holder)| holder.access == Access::ReadOnly);
        least.map(|(_, holder)| holder.clone())
    }
}

/// A page cannot set the headers of a WebSocket. It offers this subprotocol, and as a second one
/// `bearer.` with its token in Base64.
pub(super) const SUBPROTOCOL: &str = "swarmctl";

/// The encoded token among the subprotocols of a WebSocket.
pub(super) fn in_subprotocol(headers: &HeaderMap) -> Option<&str> {
    let offered = headers.get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    offered.split(',').find_map(|it| it.trim().strip_prefix("bearer."))
}

/// Removes the token from a request, because the engine must not see it.
pub(super) fn take(headers: &mut HeaderMap) -> Option<String> {
    let authorization = headers.remove(AUTHORIZATION);
    if let Some(token) = in_subprotocol(headers).map(|it| BASE64URL_NOPAD.decode(it.as_bytes())) {
        headers.remove(SEC_WEBSOCKET_PROTOCOL);
        return String::from_utf8(token.ok()?).ok();
    }
    let (scheme, rest) = authorization.as_ref()?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("basic") {
        let decoded = BASE64.decode(rest.trim().as_bytes()).ok()?;
        return Some(String::from_utf8_lossy(&decoded).split_once(':')?.1.to_owned());
    }
    scheme.eq_ignore_ascii_case("bearer").then(|| rest.trim().to_owned())
}

/// A name must not swallow the limit after it, as in `name=ann,read-only`.
fn is_name(name: &str) -> bool {
    let letters: String = name.to_lowercase().chars().filter(char::is_ascii_alphabetic).collect();
    let is_joined = name.contains([',', ';', ':', '|', '=']) && letters.contains("readonly");
    !name.is_empty() && !is_joined
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_taken_in_either_form_and_nothing_else_is() {
        let tokens = Tokens::parse("# ann\n0123456789abcdefghij\n\nzyxwvutsrqponmlkjihg # ci\n");
        let tokens = tokens.expect("two tokens");
        let admitted = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, text.parse().expect("a header"));
            take(&mut headers).and_then(|token| tokens.holder(&token)).is_some()
        };
        assert!(admitted("Bearer 0123456789abcdefghij"));
        assert!(admitted("bearer  zyxwvutsrqponmlkjihg"));
        let basic = |text: &str| format!("Basic {}", BASE64.encode(text.as_bytes()));
        assert!(admitted(&basic("ann:0123456789abcdefghij")));
        for wrong in ["Bearer ", "Bearer 0123456789abcdefghi", "0123456789abcdefghij", "Basic %%"] {
            assert!(!admitted(wrong), "{wrong}");
        }
        assert!(!admitted(&basic("0123456789abcdefghij:x")));
        assert!(take(&mut HeaderMap::new()).is_none());
    }

    #[test]
    fn a_token_may_have_a_name_and_a_misspelt_limit_grants_nothing() {
        let tokens = Tokens::parse("0123456789abcdefghij read-only name=ann\r\n").expect("a token");
        assert_eq!(tokens.0[0].1, Principal { name: "ann".to_owned(), access: Access::ReadOnly });
        let error = Tokens::parse("0123456789abcdefghij readonly").expect_err("misspelt");
        assert_eq!(error, "line 1: expected TOKEN [name=NAME] [read-only]");
    }

    #[test]
    fn limit_that_is_joined_to_a_name_or_token_grants_nothing() {
        for rest in [" name=ann,read-only", " name=ann;readonly", ",read-only", ",name=ann"] {
            assert!(Tokens::parse(&format!("0123456789abcdefghij{rest}")).is_err(), "{rest}");
        }
    }

    #[test]
    fn a_file_without_a_good_token_is_refused() {
        assert_eq!(Tokens::parse("# none\n"), Err("it contains no token".to_owned()));
        assert!(Tokens::parse("short").is_err_and(|why| why.starts_with("line 1: ")));
    }
}
