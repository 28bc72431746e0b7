//! Reads and changes bridges, tunnels, routes and forwarding entries through rtnetlink.

mod change;
mod dump;
mod mesh;
mod observe;
mod policy;

use std::net::IpAddr;

use agent_core::net::overlay::{Mac, Table, Underlay};
use nix::net::if_::if_nametoindex;
use rtnetlink::Handle;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::route::{RouteHeader, RouteMessage};

use self::dump::collect;
pub use self::observe::read_link;
pub use self::policy::{TRANSPARENT_TABLE, is_own_rule};
use super::KernelError;

/// The number of [`Table::Local`] (`RT_TABLE_LOCAL`).
const LOCAL_TABLE: u32 = 255;
/// The number of [`Table::Overlay`].
pub const OVERLAY_TABLE: u32 = 4243;
/// The interface index of the loopback link.
const LOOPBACK: u32 = 1;
const NO_MAC: Mac = [0; 6];
/// The kernel's error codes for "already exists" and "no such …".
const EXISTS: i32 = -17;
const GONE: [i32; 3] = [-2, -3, -19];

/// The links of this process's namespace.
#[derive(Clone, Debug)]
pub struct Links {
    handle: Handle,
}

impl Links {
    /// Each task needs its own, because a netlink socket takes one dump at a time.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub fn open() -> std::io::Result<Links> {
        let (connection, handle, _) = rtnetlink::new_connection()?;
        tokio::spawn(connection);
        Ok(Links { handle })
    }

    /// The underlay: the link that has this address.
    ///
    /// # Errors
    /// When no link has it.
    pub async fn underlay(&self, local: IpAddr, port: u16) -> Result<Underlay, KernelError> {
        let addresses =
            collect("reading addresses", || self.handle.address().dump().execute()).await?;
        let forms = [AddressAttribute::Local(local), AddressAttribute::Address(local)];
        let owner = addresses.iter().rfind(|it| it.attributes.iter().any(|a| forms.contains(a)));
        let why = format!("no link of this host has the address {local}");
        let missing = || KernelError::refused("looking for the underlay", &why);
        let owner = owner.ok_or_else(missing)?.header.index;
        let links = || self.handle.link().dump().match_ifindex(owner).execute();
        let messages = collect("reading links", links).await?;
        let (_, link) = read_link(messages.first().ok_or_else(missing)?);
        Ok(Underlay { local, mtu: link.mtu, port })
    }

    /// The IPv4 routes of all tables.
    async fn routes(&self) -> Result<Vec<RouteMessage>, KernelError> {
        let dump = || self.handle.route().dump().match_family(AddressFamily::Inet).execute();
        collect("reading routes", dump).await
    }
}

fn link_index(name: &str) -> Result<u32, KernelError> {
    if_nametoindex(name).map_err(|error| KernelError::refused(format!("link {name}"), error.desc()))
}

fn table_number(table: Table) -> u32 {
    match table {
        Table::Main => u32::from(RouteHeader::RT_TABLE_MAIN),
        Table::Local => LOCAL_TABLE,
        Table::Overlay => OVERLAY_TABLE,
    }
}

/// The kernel's answer to a change.
type Ack = Result<(), rtnetlink::Error>;

fn done(what: impl Fn() -> String, outcome: Ack) -> Result<(), KernelError> {
    outcome.map_err(|error| KernelError::refused(what(), error))
}

/// Like [`done`], but these refusals mean that nothing was left to do.
fn forgiving(what: impl Fn() -> String, outcome: Ack, allowed: &[i32]) -> Result<(), KernelError> {
    match outcome {
        Err(rtnetlink::Error::NetlinkError(error)) if allowed.contains(&error.code) => Ok(()),
        other => done(what, other),
    }
}
