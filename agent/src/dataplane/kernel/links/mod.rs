//! Reads and changes bridges, tunnels, routes and forwarding entries through rtnetlink.

mod change;
mod mesh;
mod observe;
mod policy;

use std::net::IpAddr;

use agent_core::net::overlay::{Mac, Table, Underlay};
use futures_util::TryStreamExt;
use rtnetlink::Handle;
use rtnetlink::packet_route::address::AddressAttribute;
use rtnetlink::packet_route::route::RouteHeader;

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
/// States of a neighbour, as bits (`linux/neighbour.h`).
const NUD_NOARP: u16 = 0x40;
const NUD_PERMANENT: u16 = 0x80;
/// The kernel's error codes for "already exists" and "no such …".
const EXISTS: i32 = -17;
const GONE: [i32; 3] = [-2, -3, -19];

/// The links of this process's namespace.
#[derive(Clone, Debug)]
pub struct Links {
    handle: Handle,
}

impl Links {
    /// Uses this connection, which the caller keeps running.
    #[must_use]
    pub fn new(handle: Handle) -> Links {
        Links { handle }
    }

    /// The underlay: the link that has this address.
    ///
    /// # Errors
    /// When no link has it.
    pub async fn underlay(&self, local: IpAddr, port: u16) -> Result<Underlay, KernelError> {
        let addresses = self.handle.address().get().execute();
        let mut owner = None;
        for message in collect("reading addresses", addresses).await? {
            let has = message.attributes.iter().any(|attribute| {
                matches!(attribute, AddressAttribute::Local(a) | AddressAttribute::Address(a) if *a == local)
            });
            if has {
                owner = Some(message.header.index);
            }
        }
        let missing = || KernelError::Netlink {
            what: "looking for the underlay".into(),
            message: format!("no link of this host has the address {local}"),
        };
        let owner = owner.ok_or_else(missing)?;
        let links = self.handle.link().get().match_index(owner).execute();
        let messages = collect("reading links", links).await?;
        let (_, _, link) = read_link(messages.first().ok_or_else(missing)?);
        Ok(Underlay { local, mtu: link.mtu, port })
    }
}

fn table_number(table: Table) -> u32 {
    match table {
        Table::Main => u32::from(RouteHeader::RT_TABLE_MAIN),
        Table::Local => LOCAL_TABLE,
        Table::Overlay => OVERLAY_TABLE,
    }
}

async fn collect<T>(
    what: &str,
    stream: impl futures_util::Stream<Item = Result<T, rtnetlink::Error>>,
) -> Result<Vec<T>, KernelError> {
    stream
        .try_collect()
        .await
        .map_err(|e| KernelError::Netlink { what: what.to_owned(), message: e.to_string() })
}

fn done(
    what: impl Fn() -> String,
    outcome: Result<(), rtnetlink::Error>,
) -> Result<(), KernelError> {
    outcome.map_err(|e| KernelError::Netlink { what: what(), message: e.to_string() })
}

/// Like [`done`], but these refusals mean that nothing was left to do.
fn forgiving(
    what: impl Fn() -> String,
    outcome: Result<(), rtnetlink::Error>,
    allowed: &[i32],
) -> Result<(), KernelError> {
    match outcome {
        Err(rtnetlink::Error::NetlinkError(message))
            if message.code.is_some_and(|code| allowed.contains(&code.get())) =>
        {
            Ok(())
        }
        other => done(what, other),
    }
}
