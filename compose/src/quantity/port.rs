//! Published ports in their short form: `[address:][published:]target[/protocol]`, with ranges.

use std::net::IpAddr;

/// One port of a short form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShortPort {
    /// Empty: every address.
    pub host_ip: String,
    /// None: one is chosen.
    pub published: Option<u16>,
    pub target: u16,
    pub protocol: &'static str,
}

/// Ports that a short form expands to: one, or one for each of a range.
///
/// # Errors
/// Describes why the value is invalid.
pub fn parse(text: &str) -> Result<Vec<ShortPort>, PortError> {
    let (rest, target) = text.rsplit_once(':').unwrap_or(("", text));
    let (address, published) = rest.rsplit_once(':').unwrap_or(("", rest));
    let (target, protocol) = target.split_once('/').unwrap_or((target, "tcp"));
    if target.is_empty() {
        return Err(PortError::NoTarget);
    }
    let protocol = match protocol.to_ascii_lowercase().as_str() {
        "tcp" | "" => "tcp",
        "udp" => "udp",
        "sctp" => "sctp",
        other => return Err(PortError::Protocol(other.to_owned())),
    };
    let address = address.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(address);
    if !address.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err(PortError::Address(address.to_owned()));
    }
    let (first, last) = range(target)?;
    let made = |(target, published): (u16, u16)| {
        let published = (published != 0).then_some(published);
        ShortPort { host_ip: address.to_owned(), published, target, protocol }
    };
    if published.is_empty() {
        return Ok((first..=last).map(|target| made((target, 0))).collect());
    }
    let (from, to) = range(published)?;
    if last - first == to - from || first == last {
        return Ok((first..=last).cycle().zip(from..=to).map(made).collect());
    }
    Err(PortError::Ranges { target: target.to_owned(), published: published.to_owned() })
}

/// Why a string is not a port.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    #[error("the container's port is missing")]
    NoTarget,
    #[error("`{0}` is not a port")]
    Number(String),
    #[error("the range `{0}` runs backwards")]
    Backwards(String),
    #[error("the ranges {published} and {target} have different lengths")]
    Ranges { target: String, published: String },
    #[error("unknown protocol `{0}`")]
    Protocol(String),
    #[error("`{0}` is not an IP address")]
    Address(String),
}

/// Describes a valid port in error messages.
pub const ALLOWED: &str = "[address:][published:]target[/tcp|udp|sctp], ports from 1 to 65535 or ranges such as 8000-8010";

fn range(text: &str) -> Result<(u16, u16), PortError> {
    let number = |text: &str| {
        text.parse::<u16>()
            .ok()
            .filter(|_| text.bytes().all(|b| b.is_ascii_digit()))
            .ok_or_else(|| PortError::Number(text.to_owned()))
    };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (first, last) = (number(first)?, number(last)?);
    if last < first { Err(PortError::Backwards(text.to_owned())) } else { Ok((first, last)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Vec<String> {
        parse(text)
            .expect(text)
            .iter()
            .map(|p| {
                let published = p.published.map_or("-".to_owned(), |p| p.to_string());
                format!("{}|{published}|{}|{}", p.host_ip, p.target, p.protocol)
            })
            .collect()
    }

    #[test]
    fn short_ports_name_every_port_they_mean() {
        assert_eq!(read("80"), ["|-|80|tcp"]);
        assert_eq!(read("8080:80/UDP"), ["|8080|80|udp"]);
        assert_eq!(read("127.0.0.1:8080:80"), ["127.0.0.1|8080|80|tcp"]);
        assert_eq!(read("[::1]:1:2"), ["::1|1|2|tcp"]);
        assert_eq!(read("127.0.0.1::80"), ["127.0.0.1|-|80|tcp"]);
        assert_eq!(read("1-2:3-4"), ["|1|3|tcp", "|2|4|tcp"]);
        assert_eq!(read("1-2:3"), ["|1|3|tcp", "|2|3|tcp"]);
        for bad in ["", ":80:", "x", "1:2:3:4", "80/icmp", "2-1", "1-3:1-2", "70000", "-1", " 80"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
