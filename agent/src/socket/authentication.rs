//! Finds out who is at the other end of a connection, and notices when its token ends.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::header::{AUTHORIZATION, HOST, WWW_AUTHENTICATE};
use http::{HeaderValue, Request, StatusCode};
use hyper::body::{Body as _, Incoming};
use model::access::{AUTHENTICATE_PATH, Identity, TOKEN_PREFIX};
use tokio::sync::watch;
use transport::client::full;

use super::access::Principal;
use super::reply::{Reply, message};
use super::{Socket, route, tokens};
use crate::engine::EngineError;
use crate::engine::http::read;

/// How often the token of an open connection is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a connection stays open while that is not possible: longer than an election.
const UNVERIFIED_LIMIT: Duration = Duration::from_secs(10);

/// Covers an election and the fetch of a provider's keys.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The largest body of a request without credentials, in bytes.
const MAX_PUBLIC_BODY: u64 = 64 << 10;

const NO_CREDENTIALS: &str =
    "a client certificate or a token is needed (Authorization: Bearer TOKEN)";

/// The other end of a connection.
pub(super) enum Peer {
    /// Admitted by the permissions of the unix socket.
    Local(Principal),
    Certificate(IpAddr, Principal),
    /// Each request needs a token.
    Token(IpAddr, Arc<TokenCheck>),
}

type FileLookup = dyn Fn(&str) -> Option<Principal> + Send + Sync;

/// Checks the tokens of one connection: against this host's file, then against the cluster.
pub(super) struct TokenCheck {
    in_file: Box<FileLookup>,
    /// The token of the newest request, if it was accepted.
    current: watch::Sender<Option<(String, Principal)>>,
}

impl Peer {
    /// `None` on the unix socket.
    pub(super) fn address(&self) -> Option<IpAddr> {
        match self {
            Peer::Local(_) => None,
            Peer::Certificate(address, _) | Peer::Token(address, _) => Some(address.to_canonical()),
        }
    }

    pub(super) async fn authenticate(
        &self,
        socket: &Socket,
        request: &mut Request<Incoming>,
    ) -> Result<Principal, Reply> {
        let check = match self {
            Peer::Local(known) | Peer::Certificate(_, known) => return Ok(known.clone()),
            Peer::Token(_, check) => check,
        };
        check.current.send_replace(None);
        let token = tokens::take(request.headers_mut());
        let path = route::strip_version(request.uri()).map(|it| it.path).unwrap_or_default();
        let words = route::plain_words(&path).unwrap_or_default();
        if is_public(&words)
            && request.body().size_hint().upper().is_some_and(|it| it <= MAX_PUBLIC_BODY)
        {
            return Ok(Identity::default().into());
        }
        let Some(token) = token else {
            return Err(with_challenge(message(StatusCode::UNAUTHORIZED, NO_CREDENTIALS), request));
        };
        let holder = check.holder(socket, &token).await;
        let holder = holder.map_err(|refusal| with_challenge(refusal, request))?;
        if words == ["access", "session"]
            && let Ok(bearer) = format!("Bearer {token}").parse()
        {
            request.headers_mut().insert(AUTHORIZATION, bearer);
        }
        check.current.send_replace(Some((token, holder.clone())));
        Ok(holder)
    }
}

/// What a user needs in order to log in.
fn is_public(words: &[&str]) -> bool {
    matches!(words, ["login" | "dashboard", ..]) && words != ["dashboard", "settings.json"]
}

/// `Basic` makes a browser ask for a password. The dashboard has a form of its own.
fn with_challenge<B>(mut refusal: Reply, request: &Request<B>) -> Reply {
    if refusal.status() == StatusCode::UNAUTHORIZED {
        let is_ours = request.headers().contains_key(model::api::EXACT_STATES_HEADER);
        let challenge =
            if is_ours { "Bearer realm=\"swarmctl\"" } else { "Basic realm=\"swarmctl\"" };
        refusal.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    refusal
}

impl TokenCheck {
    pub(super) fn new(in_file: Box<FileLookup>) -> TokenCheck {
        TokenCheck { in_file, current: watch::Sender::default() }
    }

    async fn holder(&self, socket: &Socket, token: &str) -> Result<Principal, Reply> {
        if let Some(holder) = (self.in_file)(token) {
            return Ok(holder);
        }
        let unauthorized = |text: &str| message(StatusCode::UNAUTHORIZED, text);
        let unverified = |why: String| {
            message(StatusCode::SERVICE_UNAVAILABLE, &format!("cannot verify the token: {why}"))
        };
        let manager = match socket.membership.manager() {
            Some(manager) => manager.awaiting_restart(),
            None if !token.starts_with(TOKEN_PREFIX) => return Err(unauthorized("unknown token")),
            None => return Err(unverified("this host is not a manager".to_owned())),
        };
        let request = Request::get(AUTHENTICATE_PATH)
            .header(HOST, "local")
            .header(AUTHORIZATION, format!("Bearer {token}"));
        let request = request.body(full("")).map_err(|_| unauthorized("unknown token"))?;
        let answer = async { read(manager.send(request).await?).await };
        match tokio::time::timeout(TIMEOUT, answer).await {
            Ok(Ok(json)) => serde_json::from_slice::<Identity>(&json)
                .map(Principal::from)
                .map_err(|error| unverified(error.to_string())),
            Ok(Err(EngineError::Refused { status: 401, message })) => Err(unauthorized(&message)),
            // A leader of 0.1.0 has no tokens.
            Ok(Err(error)) if error.is_not_found() => Err(unauthorized("unknown token")),
            Ok(Err(error)) => Err(unverified(error.to_string())),
            Err(elapsed) => Err(unverified(elapsed.to_string())),
        }
    }

    /// Returns when the token of the newest request is revoked, has expired, or has other roles.
    pub(super) async fn ended(&self, socket: &Socket) {
        let mut current = self.current.subscribe();
        loop {
            let accepted = current.borrow_and_update().clone();
            let invalid = async {
                let Some((token, holder)) = accepted else { return std::future::pending().await };
                let mut verified_at = Instant::now();
                while verified_at.elapsed() < UNVERIFIED_LIMIT {
                    tokio::time::sleep(RECHECK_INTERVAL).await;
                    match self.holder(socket, &token).await {
                        Ok(same) if same.access == holder.access => verified_at = Instant::now(),
                        Err(refusal) if refusal.status().is_server_error() => {}
                        Ok(_) | Err(_) => return,
                    }
                }
            };
            tokio::select! {
                () = invalid => return,
                _ = current.changed() => {}
            }
        }
    }
}
