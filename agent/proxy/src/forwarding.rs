//! Finds a request's client behind trusted proxies, and tells tasks about it in headers.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::AtomicU64;

use data_encoding::HEXLOWER;
use http::header::HOST;
use http::{HeaderMap, HeaderName, HeaderValue};
use model::routing::{IngressSettings, Route};
use tokio::sync::oneshot;

use crate::headers::{is_forwarding_header, remove_named, remove_where, tokens, value};

pub(crate) const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
pub(crate) const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// The number of headers above.
const ADDED_HEADERS: usize = 6;
/// In place of an address; RFC 7239 has the word.
const UNKNOWN: &str = "unknown";

/// A client's connection. Every request in progress on it holds a reference.
pub(crate) struct Downstream {
    /// `None` if a load balancer has named nobody in the PROXY protocol.
    pub peer: Option<IpAddr>,
    /// `peer`, formatted once for all requests.
    peer_header: HeaderValue,
    pub is_tls: bool,
    /// The host that it named in the TLS handshake has no certificate of its own.
    pub has_unknown_sni: bool,
    /// Set if a container has connected to a service's name. All its requests take this route.
    pub internal: Option<Box<Route>>,
    pub requests: AtomicU64,
    _alive: oneshot::Sender<()>,
}

impl Downstream {
    /// A plain connection from outside, and the signal that nothing uses it any more.
    pub fn new(peer: Option<IpAddr>) -> (Downstream, oneshot::Receiver<()>) {
        let (_alive, ended) = oneshot::channel();
        let downstream = Downstream {
            peer,
            peer_header: value(&name_of(peer)),
            is_tls: false,
            has_unknown_sni: false,
            internal: None,
            requests: AtomicU64::new(0),
            _alive,
        };
        (downstream, ended)
    }
}

/// Who sent a request, and how.
pub(crate) struct Origin {
    /// `None` if a trusted proxy has named no valid address. It then gets no proxy's rights.
    pub client: Option<IpAddr>,
    /// The client uses TLS, to this node or to a trusted proxy before it.
    pub is_secure: bool,
}

/// Replaces the forwarding headers by ones that can be believed. `port` is that of `Host`.
pub(crate) fn identify(
    headers: &mut HeaderMap,
    port: Option<u16>,
    downstream: &Downstream,
    settings: &IngressSettings,
) -> Origin {
    let is_trusted = |address: Option<IpAddr>| {
        address.is_some_and(|it| settings.trusted_proxies.iter().any(|net| net.contains(&it)))
    };
    let mut origin = Origin { client: downstream.peer, is_secure: downstream.is_tls };
    if downstream.internal.is_some() {
        // The caller could also send its headers straight to a task.
        return origin;
    }
    let mut chain = Vec::new();
    if is_trusted(downstream.peer) {
        // Only the entries that trusted proxies appended are true.
        for entry in tokens(headers, FORWARDED_FOR).rev() {
            if is_trusted(origin.client) {
                origin.client = address(entry);
                chain.push(name_of(origin.client));
            }
        }
        origin.is_secure |= tokens(headers, FORWARDED_PROTO).next_back() == Some("https");
        // A proxy that does not know these spellings has passed on its client's.
        remove_named(headers, |name| {
            name.contains('_') && is_forwarding_header(&name.replace('_', "-"))
        });
    } else {
        remove_where(headers, is_forwarding_header);
    }
    // Fails only for a map that is far beyond the limit of a head.
    let _ = headers.try_reserve(ADDED_HEADERS);
    let peer = &downstream.peer_header;
    let (client, chain) = if chain.is_empty() {
        (peer.clone(), peer.clone())
    } else {
        chain.reverse();
        (value(&chain[0]), value(&format!("{}, {}", chain.join(", "), name_of(downstream.peer))))
    };
    let (scheme, usual_port) = if origin.is_secure { ("https", "443") } else { ("http", "80") };
    let host = headers[HOST].clone();
    headers.insert(REAL_IP, client);
    headers.insert(FORWARDED_FOR, chain);
    headers.insert(FORWARDED_PROTO, HeaderValue::from_static(scheme));
    headers.entry(FORWARDED_HOST).or_insert(host);
    headers
        .entry(FORWARDED_PORT)
        .or_insert_with(|| port.map_or(HeaderValue::from_static(usual_port), HeaderValue::from));
    headers.entry(REQUEST_ID).or_insert_with(|| {
        value(HEXLOWER.encode_mut_str(&rand::random::<[u8; 16]>(), &mut [0; 32]))
    });
    origin
}

pub(crate) fn name_of(client: Option<IpAddr>) -> String {
    client.map_or_else(|| UNKNOWN.to_owned(), |address| address.to_string())
}

/// Some load balancers add the client's port.
fn address(entry: &str) -> Option<IpAddr> {
    let bare = entry.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(entry);
    let address = bare.parse().or_else(|_| entry.parse().map(|it: SocketAddr| it.ip()));
    address.ok().map(|it: IpAddr| it.to_canonical())
}
