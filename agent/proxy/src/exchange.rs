//! A request as the proxy understands it: one host, a normalized path, and headers that can be believed.

use std::borrow::Cow;
use std::net::IpAddr;

use http::header::{HOST, TE, UPGRADE};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Method, StatusCode, Version};
use hyper::upgrade::OnUpgrade;
use model::TaskId;
use model::routing::{IngressSettings, RequestFacts, path};

use crate::body::{Reply, reply};
use crate::forwarding::{Downstream, Origin, identify};
use crate::headers::{join_cookies, remove_hop_by_hop, tokens, value};

/// One request, without its body.
pub(crate) struct Exchange {
    pub head: Parts,
    pub host: String,
    /// `None` if a trusted proxy has named no valid address.
    pub client: Option<IpAddr>,
    /// The client uses TLS, to this node or to a trusted proxy before it.
    pub is_secure: bool,
    pub upgrade: Option<(HeaderValue, OnUpgrade)>,
    /// The task that has responded.
    pub task: Option<TaskId>,
    /// How many of its route's middlewares it has passed.
    pub passed: usize,
    /// From an authentication server, for the client.
    pub cookies: Vec<HeaderValue>,
    /// In the path as the client sent it.
    pub had_invalid_escape: bool,
    merges_slashes: bool,
}

impl Exchange {
    pub fn new(
        mut head: Parts,
        downstream: &Downstream,
        settings: &IngressSettings,
    ) -> Result<Exchange, Reply> {
        if head.method == Method::CONNECT || !head.uri.path().starts_with('/') {
            return Err(reply(StatusCode::BAD_REQUEST, "the request has no path"));
        }
        let invalid_host = || reply(StatusCode::BAD_REQUEST, "invalid Host header");
        let (authority, host_header) = authority(&head).ok_or_else(invalid_host)?;
        // After an upgrade to HTTP/2 the client could send requests that no route has checked.
        let protocol = head.headers.get(UPGRADE).filter(|protocol| {
            protocol.to_str().is_ok_and(|text| {
                !["h2", "http/"].iter().any(|name| text.to_ascii_lowercase().contains(name))
            })
        });
        let upgrade = protocol.cloned().zip(head.extensions.remove::<OnUpgrade>());
        let wants_trailers = tokens(&head.headers, TE).any(|token| token == "trailers");
        remove_hop_by_hop(&mut head.headers);
        if wants_trailers {
            head.headers.insert(TE, HeaderValue::from_static("trailers"));
        }
        if head.version == Version::HTTP_2 {
            join_cookies(&mut head.headers);
        }
        head.headers.insert(HOST, host_header);
        head.uri = head.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();
        let host = authority.host().trim_end_matches('.').to_ascii_lowercase();
        let Origin { client, is_secure } =
            identify(&mut head.headers, authority.port_u16(), downstream, settings);
        let mut exchange = Exchange {
            had_invalid_escape: has_invalid_escape(head.uri.path()),
            head,
            host,
            client,
            is_secure,
            upgrade,
            task: None,
            passed: 0,
            cookies: Vec::new(),
            merges_slashes: settings.merge_slashes,
        };
        // An internal route has no guards to get around, and its paths may be signed.
        if downstream.internal.is_none()
            && let Cow::Owned(_) = path::normalize(exchange.head.uri.path())
        {
            let given = exchange.head.uri.clone();
            exchange.set_path(given.path())?;
        }
        Ok(exchange)
    }

    pub fn facts(&self, is_tls: bool) -> RequestFacts<'_> {
        let Parts { method, headers, uri, .. } = &self.head;
        RequestFacts {
            is_tls,
            is_secure: self.is_secure,
            host: &self.host,
            path: uri.path(),
            method,
            headers,
            client: self.client,
        }
    }

    pub fn scheme(&self) -> &'static str {
        if self.is_secure { "https" } else { "http" }
    }

    /// Normalizes it, and keeps the query.
    pub fn set_path(&mut self, path: &str) -> Result<(), Reply> {
        let query = self.head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let path = format!("/{}", path.strip_prefix('/').unwrap_or(path));
        let target = if self.merges_slashes {
            format!("{}{query}", path::normalize(&path))
        } else {
            path::normalize_keeping_slashes(&path) + &query
        };
        self.head.uri =
            target.parse().map_err(|_| reply(StatusCode::BAD_REQUEST, "invalid path"))?;
        Ok(())
    }
}

/// Whether a `%` is not followed by two hexadecimal digits.
fn has_invalid_escape(path: &str) -> bool {
    let is_hex = |digits: &[u8]| digits.iter().all(u8::is_ascii_hexdigit);
    path.split('%').skip(1).any(|rest| !rest.as_bytes().get(..2).is_some_and(is_hex))
}

/// The requested host, parsed and as a header. The authority of the target overrides the header
/// (RFC 9112, section 3.2.2).
fn authority(head: &Parts) -> Option<(Authority, HeaderValue)> {
    let mut hosts = head.headers.get_all(HOST).iter();
    let header = match (head.uri.authority(), hosts.next(), hosts.next()) {
        (Some(authority), _, None) => value(authority.as_str()),
        (None, Some(host), None) => host.clone(),
        // Health checks of load balancers still look like this.
        (None, None, _) if head.version == Version::HTTP_10 => {
            HeaderValue::from_static("localhost")
        }
        _ => return None,
    };
    let authority = Authority::try_from(header.as_bytes()).ok()?;
    (!authority.as_str().contains('@')).then_some((authority, header))
}
