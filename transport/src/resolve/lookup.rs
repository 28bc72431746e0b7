//! Queries name servers for a host's addresses.
//!
//! Tries each candidate name in turn, and for each the servers in turn. NXDOMAIN is accepted; a
//! timeout, failure or refusal moves on to the next server.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use tokio::time::timeout;

use super::ResolverSettings;
use crate::dns;
use crate::staggered::first_success;

/// The delay before the next server is queried in parallel.
const HEAD_START: Duration = Duration::from_secs(1);
/// How long to wait for the second address family. Some routers respond for only one.
const LINGER: Duration = Duration::from_millis(300);

/// Why there is no usable response.
enum Failure {
    /// The servers responded with errors.
    Responded(io::Error),
    /// No server responded.
    Silent(io::Error),
}

/// The addresses of `host`, at least one, IPv4 first.
pub(super) async fn addresses(settings: &ResolverSettings, host: &str) -> io::Result<Vec<IpAddr>> {
    let mut failed = None;
    for name in settings.candidates(host) {
        // A search domain may make the name too long; the others are still tried. Parsing is
        // relaxed because service names such as `shop_db` are common.
        let Ok(name) = Name::from_str_relaxed(&name) else { continue };
        match both(settings, &name).await {
            Ok(found) if !found.is_empty() => return Ok(found),
            Ok(_) => {}
            Err(Failure::Responded(error)) => failed = Some(error),
            // The servers would not respond for another name either.
            Err(Failure::Silent(error)) => return Err(error),
        }
    }
    Err(failed.unwrap_or_else(|| {
        io::Error::new(io::ErrorKind::NotFound, format!("no address is known for {host}"))
    }))
}

/// Queries IPv4 and IPv6 addresses concurrently.
async fn both(settings: &ResolverSettings, name: &Name) -> Result<Vec<IpAddr>, Failure> {
    let (four, six) = (
        pin!(query_servers(settings, name, RecordType::A)),
        pin!(query_servers(settings, name, RecordType::AAAA)),
    );
    let (first, other) = select(four, six).await.factor_first();
    let mut found = match first {
        Ok(found) if !found.is_empty() => {
            let more = timeout(LINGER, other).await;
            found.into_iter().chain(more.ok().and_then(Result::ok).unwrap_or_default()).collect()
        }
        Ok(_) => other.await?,
        Err(failure) => match other.await {
            Ok(found) if !found.is_empty() => found,
            _ => return Err(failure),
        },
    };
    found.sort_by_key(IpAddr::is_ipv6);
    Ok(found)
}

/// Queries the addresses of one family; empty if the name has none.
async fn query_servers(
    settings: &ResolverSettings,
    name: &Name,
    kind: RecordType,
) -> Result<Vec<IpAddr>, Failure> {
    let rounds = (0..settings.attempts).flat_map(|_| settings.servers.iter().copied());
    let attempts = rounds.map(|server| query_server(settings, server, name, kind)).collect();
    first_success(attempts, HEAD_START).await.map_err(|failures| {
        // An error response is more informative than a timeout.
        let responded = failures.iter().position(|f| matches!(f, Failure::Responded(_)));
        let failure = failures.into_iter().nth(responded.unwrap_or(0));
        failure.unwrap_or_else(|| Failure::Silent(io::Error::other("no name server")))
    })
}

async fn query_server(
    settings: &ResolverSettings,
    server: SocketAddr,
    name: &Name,
    kind: RecordType,
) -> Result<Vec<IpAddr>, Failure> {
    let wrong = |why: String| io::Error::other(format!("name server {server}: {why}"));
    match timeout(settings.timeout, exchange(server, name, kind, settings.tcp)).await {
        Ok(Ok(response)) => match response.metadata.response_code {
            ResponseCode::NoError | ResponseCode::NXDomain => Ok(within(&response)),
            code => Err(Failure::Responded(wrong(code.to_string()))),
        },
        Ok(Err(error)) => Err(Failure::Silent(wrong(error.to_string()))),
        Err(_) => Err(Failure::Silent(wrong("no answer".to_owned()))),
    }
}

/// Falls back to TCP if the response does not fit in a datagram.
async fn exchange(
    server: SocketAddr,
    name: &Name,
    kind: RecordType,
    tcp: bool,
) -> io::Result<Message> {
    let mut question = Message::query();
    question.metadata.recursion_desired = true;
    question.add_query(Query::query(name.clone(), kind));
    let bytes = question.to_vec().map_err(io::Error::other)?;
    let read = |bytes: &[u8]| {
        Message::from_vec(bytes).ok().filter(|response| {
            response.metadata.id == question.metadata.id && response.queries == question.queries
        })
    };
    let is_response = |bytes: &[u8]| read(bytes).is_some();
    if !tcp {
        let response = read(&dns::query_udp(server, &bytes, is_response).await?);
        if let Some(response) = response.filter(|response| !response.metadata.truncation) {
            return Ok(response);
        }
    }
    let response = dns::query_tcp(server, &bytes, is_response).await?;
    read(&response).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn within(response: &Message) -> Vec<IpAddr> {
    response.answers.iter().filter_map(|record| record.data.ip_addr()).collect()
}

#[cfg(test)]
mod tests;
