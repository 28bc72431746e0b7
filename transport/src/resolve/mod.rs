//! Resolves names using `/etc/hosts` and the servers of `/etc/resolv.conf`, as glibc does.
//!
//! Avoids the C library, which crashes a static program when it loads NSS modules (multicast DNS,
//! systemd containers). Nothing is cached: every lookup rereads the files and queries the servers
//! in order, because cluster names change from one second to the next.
//!
//! [`settings`] reads the files, [`lookup`] queries the servers.

mod lookup;
mod settings;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::net::TcpStream;

pub use settings::ResolverSettings;

use crate::staggered::first_success;

/// Head start of one address before the next is tried beside it (RFC 8305, section 5).
const HEAD_START: Duration = Duration::from_millis(250);

/// Connects to `host:port`: to whichever address of the host accepts first.
///
/// # Errors
/// The last address's connection error, or the error of [`addresses`].
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    connect_any(addresses(address).await?).await
}

/// The addresses of `host:port`.
///
/// # Errors
/// When the string is not `host:port`, or [`look_up`] fails.
pub async fn addresses(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let invalid = |text: &str| io::Error::new(io::ErrorKind::InvalidInput, text.to_owned());
    let (host, port) = address.rsplit_once(':').ok_or_else(|| invalid("missing port"))?;
    let port: u16 = port.parse().map_err(|_| invalid("invalid port"))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Ok(look_up(host).await?.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

/// The addresses of a host, at least one, IPv4 first. An IP address resolves to itself.
///
/// # Errors
/// [`io::ErrorKind::NotFound`] when the name has none; otherwise the last server's error.
pub async fn look_up(host: &str) -> io::Result<Vec<IpAddr>> {
    if let Ok(ip) = host.parse() {
        return Ok(vec![ip]);
    }
    let read = |path| std::fs::read_to_string(path).unwrap_or_default();
    let known = settings::in_hosts(&read("/etc/hosts"), host);
    if !known.is_empty() {
        return Ok(known);
    }
    if is_localhost(host) {
        return Ok(vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
    }
    let hostname = read("/proc/sys/kernel/hostname");
    let settings = ResolverSettings::read(&read("/etc/resolv.conf")).or_defaults(hostname.trim());
    lookup::addresses(&settings, host).await
}

/// RFC 6761, section 6.3: never sent to a server.
fn is_localhost(host: &str) -> bool {
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    name == "localhost" || name.ends_with(".localhost")
}

async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let attempts = addresses.into_iter().map(TcpStream::connect).collect();
    first_success(attempts, HEAD_START).await.map_err(|mut errors: Vec<io::Error>| {
        let none = || io::Error::new(io::ErrorKind::NotFound, "no address to connect to");
        errors.pop().unwrap_or_else(none)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_needs_no_server() {
        let plain = addresses("[::1]:99").await.expect("an address");
        assert_eq!(plain, ["[::1]:99".parse().expect("an address")]);
        for name in ["localhost:1", "LocalHost.:1", "db.localhost:1"] {
            let found = addresses(name).await.expect("known");
            assert!(found.iter().all(|a| a.ip().is_loopback() && a.port() == 1), "{name}");
        }
        for invalid in ["m1", "m1:", "m1:http"] {
            let error = addresses(invalid).await.expect_err(invalid);
            assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{invalid}");
        }
    }

    #[tokio::test]
    async fn an_address_that_refuses_leads_to_the_next() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let open = listener.local_addr().expect("an address");
        // A bound socket reserves its port without listening.
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a port");
        let closed = socket.local_addr().expect("an address");
        let stream = connect_any(vec![closed, open]).await.expect("connected");
        assert_eq!(stream.peer_addr().expect("a peer"), open);
        let error = connect_any(vec![closed]).await.expect_err("nobody listens");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
