//! A request as the proxy understands it: one host, a normalized path, and headers that can be believed.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;

use data_encoding::HEXLOWER;
use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST, TE, TRANSFER_ENCODING, UPGRADE};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version};
use hyper::upgrade::OnUpgrade;
use model::TaskId;
use model::routing::{IngressSettings, RequestFacts, path};
use tokio::sync::oneshot;

use crate::body::{Reply, reply};

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
pub(crate) const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// The number of headers above.
const ADDED_HEADERS: usize = 6;

/// A client's connection. Every request in progress on it holds a reference.
pub(crate) struct Downstream {
    pub peer: IpAddr,
    /// `peer`, formatted once for all requests.
    pub peer_header: HeaderValue,
    pub is_tls: bool,
    pub requests: AtomicU64,
    pub _alive: oneshot::Sender<()>,
}

/// One request, without its body.
pub(crate) struct Exchange {
    pub head: Parts,
    pub host: String,
    pub client: IpAddr,
    /// The client uses TLS, to this node or to a trusted proxy before it.
    pub is_secure: bool,
    pub upgrade: Option<(HeaderValue, OnUpgrade)>,
    /// The task that has responded.
    pub task: Option<TaskId>,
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
        // Fails only for a map that is far beyond the limit of a head.
        let _ = head.headers.try_reserve(ADDED_HEADERS);
        head.headers.insert(HOST, host_header);
        head.uri = head.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();
        let host = authority.host().trim_end_matches('.').to_ascii_lowercase();
        let mut exchange = Exchange {
            head,
            host,
            client: downstream.peer,
            is_secure: downstream.is_tls,
            upgrade,
            task: None,
        };
        if let Cow::Owned(normal) = path::normalize(exchange.head.uri.path()) {
            exchange.set_path(&normal)?;
        }
        exchange.add_forwarding_headers(&authority, downstream, settings);
        Ok(exchange)
    }

    pub fn facts(&self, is_tls: bool) -> RequestFacts<'_> {
        let Parts { method, headers, uri, .. } = &self.head;
        RequestFacts {
            is_tls,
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

    /// Keeps the query.
    pub fn set_path(&mut self, path: &str) -> Result<(), Reply> {
        let query = self.head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("/{}{query}", path.trim_start_matches('/'));
        self.head.uri =
            target.parse().map_err(|_| reply(StatusCode::BAD_REQUEST, "invalid path"))?;
        Ok(())
    }

    fn add_forwarding_headers(
        &mut self,
        authority: &Authority,
        downstream: &Downstream,
        settings: &IngressSettings,
    ) {
        let is_trusted =
            |address: IpAddr| settings.trusted_proxies.iter().any(|net| net.contains(&address));
        let (peer, headers) = (self.client, &mut self.head.headers);
        let mut chain = None;
        if is_trusted(peer) {
            // Only the entries that trusted proxies appended are true.
            for entry in tokens(headers, FORWARDED_FOR).rev() {
                let Some(address) =
                    entry.parse::<IpAddr>().ok().filter(|_| is_trusted(self.client))
                else {
                    break;
                };
                self.client = address.to_canonical();
                chain = Some(format!("{entry}, {}", chain.unwrap_or_else(|| peer.to_string())));
            }
            self.is_secure |= headers.get(FORWARDED_PROTO).is_some_and(|scheme| scheme == "https");
        } else {
            remove_where(headers, |name| {
                name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "x-real-ip")
            });
        }
        let default_port = HeaderValue::from_static(if self.is_secure { "443" } else { "80" });
        let port = authority.port_u16().map_or(default_port, HeaderValue::from);
        let scheme = HeaderValue::from_static(self.scheme());
        let headers = &mut self.head.headers;
        let (client, chain) = match chain {
            Some(chain) => (value(&self.client.to_string()), value(&chain)),
            None => (downstream.peer_header.clone(), downstream.peer_header.clone()),
        };
        let host = headers[HOST].clone();
        headers.insert(REAL_IP, client);
        headers.insert(FORWARDED_FOR, chain);
        headers.insert(FORWARDED_PROTO, scheme);
        headers.insert(FORWARDED_HOST, host);
        headers.insert(FORWARDED_PORT, port);
        headers.entry(REQUEST_ID).or_insert_with(|| {
            value(HEXLOWER.encode_mut_str(&rand::random::<[u8; 16]>(), &mut [0; 32]))
        });
    }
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

/// For text that has been parsed or generated, and so has no control characters.
pub(crate) fn value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""))
}

/// An item that is not text comes as an empty one, so that the others keep their places.
fn tokens(headers: &HeaderMap, name: HeaderName) -> impl DoubleEndedIterator<Item = &str> {
    let items = headers
        .get_all(name)
        .into_iter()
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    items.map(|item| str::from_utf8(item).unwrap_or("").trim())
}

/// Many servers read `_` in a name as `-`, so the name is tested that way.
pub(crate) fn remove_where(headers: &mut HeaderMap, test: impl Fn(&str) -> bool) {
    let matches = |name: &str| test(name) || name.contains('_') && test(&name.replace('_', "-"));
    let names: Vec<HeaderName> =
        headers.keys().filter(|name| matches(name.as_str())).cloned().collect();
    for name in names {
        headers.remove(name);
    }
}

/// RFC 9110, section 7.6.1.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let is_chunked = headers.contains_key(TRANSFER_ENCODING);
    let is_hop = |name: &&HeaderName| {
        let name = name.as_str();
        matches!(
            name,
            "connection"
                | "keep-alive"
                | "proxy-connection"
                | "te"
                | "transfer-encoding"
                | "upgrade"
        ) || is_chunked && name == CONTENT_LENGTH
    };
    let listed = tokens(headers, CONNECTION).filter_map(|name| name.parse().ok());
    let names: Vec<HeaderName> = headers.keys().filter(is_hop).cloned().chain(listed).collect();
    for name in names {
        headers.remove(name);
    }
}

/// HTTP/2 splits this header; HTTP/1.1 allows one (RFC 9113, section 8.2.3).
fn join_cookies(headers: &mut HeaderMap) {
    let parts: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if parts.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&parts.join(&b"; "[..]))
    {
        headers.insert(COOKIE, joined);
    }
}
