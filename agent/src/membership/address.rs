//! Chooses the address to advertise to other hosts, and parses addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use agent_core::address::{AdvertisedAddress, HostAddresses};
use agent_core::net::overlay::BRIDGE_PREFIX;
use model::object::NodeDescription;
use model::spec::Role;
use transport::resolve;

use crate::config::MANAGER_PORT;
use crate::local_store::Member;

/// Bounded because every manager stores them for every host.
const MAX_REPORTED: usize = 256;
/// An unassigned address (RFC 5737), used to find the default route.
const ROUTE_PROBE: &str = "192.0.2.1:9";

/// The host's name.
pub(super) fn hostname() -> String {
    nix::unistd::gethostname()
        .map_or_else(|_| String::from("unknown"), |name| name.to_string_lossy().into_owned())
}

/// `host:port`, with the port that managers listen on by default.
pub(super) fn with_default_port(text: &str) -> String {
    with_port(text, MANAGER_PORT)
}

/// Appends `port` unless the string already has one.
pub(super) fn with_port(text: &str, port: u16) -> String {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return SocketAddr::new(ip, port).to_string();
    }
    match text.rsplit_once(':') {
        Some((_, number)) if number.parse::<u16>().is_ok() => text.to_owned(),
        _ => format!("{text}:{port}"),
    }
}

/// The host part of `host:port` or of a bare address.
pub(crate) fn host_of(text: &str) -> &str {
    if text.parse::<IpAddr>().is_ok() {
        return text;
    }
    let host = text.rsplit_once(':').map_or(text, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Replaces the host in `host:port` or in a bare address.
fn with_host(text: &str, host: IpAddr) -> String {
    let port = text.rsplit_once(':').filter(|_| text.parse::<IpAddr>().is_err());
    match port.and_then(|(_, port)| port.parse().ok()) {
        Some(port) => SocketAddr::new(host, port).to_string(),
        None => host.to_string(),
    }
}

/// The addresses of a prospective node, from the requested address or interface, if any. The
/// cluster is not set yet.
pub(super) async fn member(
    advertise: &str,
    data_path: &str,
    listen: SocketAddr,
    towards: Option<&str>,
) -> Result<Member, String> {
    let (advertise, requested) = (advertised(advertise, towards, listen).await?, advertise);
    let host = discover(towards).await;
    let data_path = match data_path {
        "" => None,
        requested => Some(AdvertisedAddress::new(data_path_address(requested)?, requested, &host)),
    };
    let ip: IpAddr = host_of(&advertise)
        .parse()
        .map_err(|_| format!("{advertise} is neither an IP address nor an interface with one"))?;
    let member = Member {
        node: model::NodeId::default(),
        cluster: model::ClusterId::default(),
        managers: Vec::new(),
        advertise,
        listen: listen.to_string(),
        asked: host_of(requested).to_owned(),
        on: AdvertisedAddress::new(ip, "", &host).on,
        data_path,
        tunnel: None,
    };
    Ok(now(&member, &host))
}

/// Docker's rules for `--data-path-addr`.
fn data_path_address(requested: &str) -> Result<IpAddr, String> {
    let ip = requested.parse::<IpAddr>().or_else(|_| interface(requested));
    ip.ok().filter(|ip| !ip.is_unspecified()).ok_or_else(|| {
        format!(
            "data path address must be a non-zero IP address or network interface (without a port number), not {requested}"
        )
    })
}

/// Updates the member for the host's current addresses.
pub(super) fn now(member: &Member, host: &HostAddresses) -> Member {
    let Some(old) = advertise_place(member) else { return member.clone() };
    let (address, place) = (old.address, old.now(host));
    let mut new = member.clone();
    new.data_path = member.data_path.as_ref().map(|path| path.now(host));
    new.tunnel = Some(new.data_path.as_ref().unwrap_or(&place).own(host));
    new.on = place.on;
    if place.address != address {
        let port = listen_port(member);
        let (old, to) =
            (with_port(&member.advertise, port), with_host(&member.advertise, place.address));
        for manager in new.managers.iter_mut().filter(|manager| **manager == old) {
            *manager = with_port(&to, port);
        }
        new.advertise = to;
        if host_of(&member.listen).parse() == Ok(address) {
            new.listen = with_host(&member.listen, place.address);
        }
    }
    new
}

fn listen_port(member: &Member) -> u16 {
    member.listen.parse().map_or(MANAGER_PORT, |listen: SocketAddr| listen.port())
}

/// Where this host's manager is reached, `host:port`.
pub(super) fn of_manager(member: &Member) -> String {
    with_port(&member.advertise, listen_port(member))
}

/// The manager addresses known from joining, including this host's own if it is a manager. Behind
/// NAT a host often cannot reach itself at its advertised address, and orders may still contain its
/// previous address.
pub(super) fn managers(member: &Member, role: Role) -> Vec<String> {
    let mut all = member.managers.clone();
    let listen = member.listen.parse::<SocketAddr>().ok();
    let own = listen.and_then(|listen| match listen.ip() {
        any if any.is_unspecified() => Some(SocketAddr::new(member.tunnel?, listen.port())),
        _ => Some(listen),
    });
    let own = own.map(|own| own.to_string()).into_iter().chain([of_manager(member)]);
    for own in own.filter(|_| role == Role::Manager) {
        if !all.contains(&own) {
            all.push(own);
        }
    }
    all
}

/// Adds the host's addresses to a description.
pub(super) fn describe(description: &mut NodeDescription, member: &Member) {
    host_of(&member.advertise).clone_into(&mut description.address);
    let path = member.data_path.as_ref().map(|path| path.address.to_string());
    description.data_path = path.unwrap_or_default();
    description.manager_address = Some(of_manager(member));
    let places = advertise_place(member).into_iter().chain(member.data_path.clone());
    description.warnings = places.filter_map(|place| place.warning()).collect();
}

/// Whether the configured address differs from the one in use.
pub(super) fn is_stray(member: &Member) -> bool {
    advertise_place(member).is_some_and(|place| place.warning().is_some())
}

fn advertise_place(member: &Member) -> Option<AdvertisedAddress> {
    let address = host_of(&member.advertise).parse().ok()?;
    Some(AdvertisedAddress { address, asked: member.asked.clone(), on: member.on.clone() })
}

/// This host's addresses, without a route lookup.
pub(super) fn discover_local() -> HostAddresses {
    HostAddresses { addresses: addresses(), route: None }
}

/// This host's addresses. `towards` is a manager, used for the route lookup.
pub(super) async fn discover(towards: Option<&str>) -> HostAddresses {
    HostAddresses { addresses: addresses(), route: route(towards).await }
}

/// The source address of the route to `towards`.
async fn route(towards: Option<&str>) -> Option<IpAddr> {
    // No packet is sent: connecting a UDP socket only consults the routing table.
    let towards = resolve::addresses(towards.unwrap_or(ROUTE_PROBE)).await.ok()?;
    for towards in towards {
        let any: IpAddr = match towards {
            SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        if let Ok(socket) = tokio::net::UdpSocket::bind((any, 0)).await
            && socket.connect(towards).await.is_ok()
            && let Ok(local) = socket.local_addr()
            && !local.ip().is_unspecified()
        {
            return Some(local.ip());
        }
    }
    None
}

/// The IP address (and optional port) to advertise: the requested address or interface, else the
/// source address of the route to `towards`, else the host's only address.
async fn advertised(
    wanted: &str,
    towards: Option<&str>,
    listen: SocketAddr,
) -> Result<String, String> {
    if !wanted.is_empty() {
        let host = host_of(wanted);
        return match host.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => Err(format!(
                "the advertised address must be one that other hosts can reach, not {ip}"
            )),
            Ok(_) => Ok(wanted.to_owned()),
            Err(_) => interface(host).map(|ip| wanted.replacen(host, &ip.to_string(), 1)),
        };
    }
    if !listen.ip().is_unspecified() {
        return Ok(listen.ip().to_string());
    }
    if let Some(ip) = route(towards).await {
        return Ok(ip.to_string());
    }
    let all: Vec<_> = addresses().into_iter().filter(|(_, ip)| ip.is_ipv4()).collect();
    match &all[..] {
        [(_, only)] => Ok(only.to_string()),
        [] => Err(String::from(
            "this host has no address that others could reach; give one with --advertise-addr",
        )),
        several => {
            let list: Vec<String> =
                several.iter().map(|(name, ip)| format!("{ip} on {name}")).collect();
            Err(format!(
                "could not choose an IP address to advertise since this system has multiple addresses ({}); specify one with --advertise-addr",
                list.join(", ")
            ))
        }
    }
}

/// The addresses that a published port can be bound to. None, which means unknown, if there are too
/// many.
pub(super) fn reported() -> Vec<IpAddr> {
    let own = addresses().into_iter().filter(|(name, _)| !name.starts_with(BRIDGE_PREFIX));
    let mut own: Vec<IpAddr> = own.map(|(_, ip)| ip).collect();
    own.sort_unstable();
    if own.len() > MAX_REPORTED { Vec::new() } else { own }
}

/// This host's addresses and their interfaces, excluding loopback, link-local and WireGuard's.
fn addresses() -> Vec<(String, IpAddr)> {
    let Ok(all) = nix::ifaddrs::getifaddrs() else { return Vec::new() };
    all.filter_map(|interface| {
        let address = interface.address?;
        let ip = match (address.as_sockaddr_in(), address.as_sockaddr_in6()) {
            (Some(v4), _) => IpAddr::V4(v4.ip()),
            (None, Some(v6)) if !v6.ip().is_unicast_link_local() => IpAddr::V6(v6.ip()),
            (None, _) => return None,
        };
        (!ip.is_loopback() && !model::wire::mesh::is_inside(ip))
            .then_some((interface.interface_name, ip))
    })
    .collect()
}

fn interface(name: &str) -> Result<IpAddr, String> {
    let mut found = addresses();
    found.retain(|(interface, ip)| interface == name && ip.is_ipv4());
    match &found[..] {
        [(_, only)] => Ok(*only),
        [] => Err(format!("{name} is neither an IP address nor an interface with one")),
        _ => Err(format!("interface {name} has more than one address; give the address itself")),
    }
}

#[cfg(test)]
mod tests {
    use agent_core::address::AddressOrigin;

    use super::*;

    #[test]
    fn a_missing_port_is_filled_in() {
        for (text, full, host) in [
            ("10.0.0.1", "10.0.0.1:2377", "10.0.0.1"),
            ("10.0.0.1:99", "10.0.0.1:99", "10.0.0.1"),
            ("m1", "m1:2377", "m1"),
            ("m1:99", "m1:99", "m1"),
            ("fd00::1", "[fd00::1]:2377", "fd00::1"),
            ("[fd00::1]:99", "[fd00::1]:99", "fd00::1"),
        ] {
            assert_eq!(with_default_port(text), full);
            assert_eq!(host_of(text), host);
        }
    }

    #[tokio::test]
    async fn the_advertised_address_is_the_wanted_one_or_that_towards_the_manager() {
        let any: SocketAddr = "0.0.0.0:2377".parse().expect("an address");
        assert_eq!(advertised("10.1.2.3", None, any).await, Ok("10.1.2.3".into()));
        assert!(advertised("lo", None, any).await.is_err(), "loopback reaches nobody");
        assert_eq!(advertised("", Some("127.0.0.1:2377"), any).await, Ok("127.0.0.1".into()));
        let one: SocketAddr = "127.0.0.5:2377".parse().expect("an address");
        assert_eq!(advertised("", None, one).await, Ok("127.0.0.5".into()));
        assert!(advertised("0.0.0.0", None, any).await.is_err());
        assert!(advertised("nosuch0", None, any).await.is_err());
    }

    #[test]
    fn membership_follows_changed_host_address() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let old = Member {
            node: model::NodeId::default(),
            cluster: model::ClusterId::default(),
            managers: vec!["10.0.0.5:2400".into(), "10.0.0.7:2377".into()],
            advertise: "10.0.0.5".into(),
            listen: "10.0.0.5:2400".into(),
            asked: "10.0.0.5".into(),
            on: AddressOrigin::Interface("eth0".into()),
            data_path: None,
            tunnel: Some(ip("10.0.0.5")),
        };
        let host =
            |address| HostAddresses { addresses: vec![("eth0".into(), ip(address))], route: None };
        assert_eq!(now(&old, &host("10.0.0.5")), old);
        let new = now(&old, &host("10.0.0.9"));
        assert_eq!(new.managers, ["10.0.0.9:2400", "10.0.0.7:2377"]);
        assert_eq!((&*new.advertise, &*new.listen), ("10.0.0.9", "10.0.0.9:2400"));
        assert_eq!(new.tunnel, Some(ip("10.0.0.9")));
        let mut description = NodeDescription::default();
        describe(&mut description, &new);
        assert_eq!(description.manager_address.as_deref(), Some("10.0.0.9:2400"));
        assert_eq!((description.address.as_str(), description.warnings.len()), ("10.0.0.9", 1));
        let any = Member { listen: "0.0.0.0:2400".into(), advertise: "203.0.113.9".into(), ..new };
        assert_eq!(managers(&any, Role::Worker), any.managers);
        let own = ["10.0.0.9:2400", "10.0.0.7:2377", "203.0.113.9:2400"];
        assert_eq!(managers(&any, Role::Manager), own);
        let port = Member { advertise: "10.0.0.5:99".into(), ..old };
        assert_eq!(now(&port, &host("10.0.0.9")).advertise, "10.0.0.9:99");
    }

    #[tokio::test]
    async fn a_data_path_address_is_an_address_or_an_interface_without_a_port() {
        let any: SocketAddr = "0.0.0.0:2377".parse().expect("an address");
        let manager = Some("127.0.0.1:2377");
        let of = async |data_path| member("203.0.113.9", data_path, any, manager).await;
        let member = of("10.1.2.3").await.expect("a translated address");
        assert_eq!(member.data_path.map(|path| path.address.to_string()), Some("10.1.2.3".into()));
        for wrong in ["10.1.2.3:4789", "0.0.0.0", "nosuch0"] {
            let why = of(wrong).await.expect_err(wrong);
            assert!(why.starts_with("data path address must be") && why.ends_with(wrong), "{why}");
        }
    }
}
