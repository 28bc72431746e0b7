//! Parses `/etc/hosts` and `/etc/resolv.conf` (hosts(5), resolv.conf(5)).

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::time::Duration;

use crate::dns;

/// The most servers that are queried, as in glibc.
const MAX_SERVERS: usize = 3;
/// How long one server may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Rounds through all servers.
const ATTEMPTS: u32 = 2;
/// glibc's upper limits of the options.
const MAX_NDOTS: usize = 15;
const MAX_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_ATTEMPTS: u32 = 5;

/// The resolver's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolverSettings {
    /// In query order.
    pub servers: Vec<SocketAddr>,
    /// The search domains for short names.
    pub(super) search: Vec<String>,
    /// A name with at least this many dots is tried as an absolute name first.
    pub(super) ndots: usize,
    pub(super) timeout: Duration,
    pub(super) attempts: u32,
    /// Always query over TCP.
    pub(super) tcp: bool,
}

impl ResolverSettings {
    /// Parses `resolv.conf`, ignoring unknown content.
    #[must_use]
    pub fn read(text: &str) -> ResolverSettings {
        let mut settings = ResolverSettings {
            servers: Vec::new(),
            search: Vec::new(),
            ndots: 1,
            timeout: TIMEOUT,
            attempts: ATTEMPTS,
            tcp: false,
        };
        for line in text.lines() {
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") if settings.servers.len() < MAX_SERVERS => {
                    settings.servers.extend(words.next().and_then(server));
                }
                // The last of these lines counts.
                Some("search") => settings.search = words.map(str::to_owned).collect(),
                Some("domain") => settings.search = words.take(1).map(str::to_owned).collect(),
                Some("options") => words.for_each(|option| settings.set(option)),
                _ => {}
            }
        }
        settings
    }

    fn set(&mut self, option: &str) {
        let (name, value) = option.split_once(':').unwrap_or((option, ""));
        let number = value.parse::<u32>().ok();
        match (name, number) {
            ("ndots", Some(number)) => {
                self.ndots = usize::try_from(number).map_or(MAX_NDOTS, |n| n.min(MAX_NDOTS));
            }
            ("timeout", Some(seconds)) => {
                self.timeout = Duration::from_secs(seconds.max(1).into()).min(MAX_TIMEOUT);
            }
            ("attempts", Some(number)) => self.attempts = number.clamp(1, MAX_ATTEMPTS),
            ("use-vc", None) => self.tcp = true,
            _ => {}
        }
    }

    /// Fills in the defaults: a server on this host, and the domain of its host name.
    pub(super) fn or_defaults(mut self, hostname: &str) -> ResolverSettings {
        if self.servers.is_empty() {
            self.servers.push((Ipv4Addr::LOCALHOST, dns::PORT).into());
        }
        if self.search.is_empty() {
            self.search.extend(hostname.split_once('.').map(|(_, domain)| domain.to_owned()));
        }
        self
    }

    /// The full names to look up for `host`, in this order.
    pub(super) fn candidates(&self, host: &str) -> Vec<String> {
        let bare = host.trim_end_matches('.');
        let absolute = format!("{bare}.");
        if host.ends_with('.') {
            return vec![absolute];
        }
        let domains = self.search.iter().map(|it| it.trim_matches('.')).filter(|it| !it.is_empty());
        let mut names = Vec::from_iter(domains.map(|domain| format!("{bare}.{domain}.")));
        let is_absolute_first = bare.matches('.').count() >= self.ndots;
        names.insert(if is_absolute_first { 0 } else { names.len() }, absolute);
        let mut seen = BTreeSet::new();
        names.retain(|name| seen.insert(name.clone()));
        names
    }
}

/// A server's address; a link-local one (`fe80::1%eth0`, what home routers announce) names its
/// interface.
fn server(text: &str) -> Option<SocketAddr> {
    let Some((ip, link)) = text.split_once('%') else {
        return text.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, dns::PORT));
    };
    let ip: Ipv6Addr = ip.parse().ok()?;
    let index = link.parse().ok().or_else(|| {
        let path = std::path::Path::new("/sys/class/net").join(link).join("ifindex");
        std::fs::read_to_string(path).ok()?.trim().parse().ok()
    })?;
    Some(SocketAddrV6::new(ip, dns::PORT, 0, index).into())
}

/// A name's addresses in the contents of `/etc/hosts`.
pub(super) fn in_hosts(text: &str, host: &str) -> Vec<IpAddr> {
    let host = host.trim_end_matches('.');
    let mut found = Vec::new();
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or("");
        let mut words = line.split_whitespace();
        if let Some(Ok(ip)) = words.next().map(str::parse)
            && words.any(|name| name.eq_ignore_ascii_case(host))
            && !found.contains(&ip)
        {
            found.push(ip);
        }
    }
    found.sort_by_key(IpAddr::is_ipv6);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_all_addresses_of_its_lines_in_hosts() {
        let text = "127.0.0.1 localhost\nfd00::2 m1\n10.0.0.2\tm1.lan M1 # first\nbad m1\n";
        let both: Vec<IpAddr> = ["10.0.0.2", "fd00::2"].map(|ip| ip.parse().expect("an ip")).into();
        assert_eq!(in_hosts(text, "m1"), both);
        assert_eq!(in_hosts(text, "m1.lan."), both[..1]);
        assert_eq!(in_hosts(text, "first"), Vec::<IpAddr>::new());
    }

    #[test]
    fn servers_are_the_first_three_that_can_be_read() {
        let text = "# nameserver 1.1.1.1\nnameserver 192.0.2.53\n nameserver\tfe80::1%lo\n\
                    nameserver nonsense\nnameservers 9.9.9.9\nnameserver 2001:db8::53 # third\n\
                    nameserver 192.0.2.54\n";
        let expected = ["192.0.2.53:53", "[fe80::1%1]:53", "[2001:db8::53]:53"];
        assert_eq!(
            ResolverSettings::read(text).servers,
            expected.map(|a| a.parse::<SocketAddr>().expect("one"))
        );
    }

    #[test]
    fn a_short_name_is_looked_for_in_the_domains_first() {
        for (text, host, expected) in [
            ("search lan home.", "m1", &["m1.lan.", "m1.home.", "m1."][..]),
            ("search lan home.", "a.b", &["a.b.", "a.b.lan.", "a.b.home."]),
            ("search lan", "m1.", &["m1."]),
            ("search lan\noptions ndots:2 edns0", "a.b", &["a.b.lan.", "a.b."]),
            ("search lan\ndomain home two", "m1", &["m1.home.", "m1."]),
            ("search .", "m1", &["m1."]),
            ("", "m1", &["m1.example.org.", "m1."]),
        ] {
            let settings = ResolverSettings::read(text).or_defaults("here.example.org");
            assert_eq!(settings.candidates(host), expected, "{text:?} {host}");
        }
    }

    #[test]
    fn options_are_kept_within_their_limits() {
        let settings =
            ResolverSettings::read("options timeout:0 attempts:99 ndots:x use-vc rotate");
        assert_eq!((settings.timeout, settings.attempts), (Duration::from_secs(1), 5));
        assert_eq!((settings.ndots, settings.tcp), (1, true));
    }
}
