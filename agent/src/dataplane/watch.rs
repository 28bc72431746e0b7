//! Events that wake the data plane: new namespaces, and external changes to its links.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_core::net::overlay::{BRIDGE_PREFIX, VXLAN_PREFIX};
use futures_util::{FutureExt, StreamExt};
use inotify::{EventStream, Inotify, WatchMask};
use netlink_packet_core::NetlinkPayload;
use rtnetlink::MulticastGroup;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressScope};
use rtnetlink::packet_route::link::LinkAttribute;
use tokio::sync::mpsc;
use tracing::{debug, warn};

/// Watches directories in which namespaces appear and disappear.
#[derive(Debug)]
pub struct Directories {
    events: EventStream<Vec<u8>>,
    /// Directory to the inode that is watched; an engine that starts may have recreated it.
    watched: BTreeMap<PathBuf, Option<u64>>,
}

impl Directories {
    /// Watches these directories and creates missing ones, as the engine would.
    ///
    /// # Errors
    /// The watch cannot be created.
    pub fn new(directories: &[PathBuf]) -> io::Result<Directories> {
        let mut watch = Directories {
            events: Inotify::init()?.into_event_stream(vec![0; 4096])?,
            watched: directories.iter().map(|path| (path.clone(), None)).collect(),
        };
        watch.refresh();
        Ok(watch)
    }

    /// Watches the current directories. Returns true if they have changed.
    pub fn refresh(&mut self) -> bool {
        let mut changed = false;
        let flags = WatchMask::CREATE | WatchMask::DELETE | WatchMask::MOVED_TO;
        for (path, watched) in &mut self.watched {
            let inode = inode(path);
            if inode.is_some() && inode == *watched {
                continue;
            }
            if inode.is_none()
                && let Err(error) = std::fs::create_dir_all(path)
            {
                debug!(path = %path.display(), %error, "no directory for namespaces");
                continue;
            }
            changed = true;
            *watched = match self.events.watches().add(path, flags) {
                Ok(_) => self::inode(path),
                Err(error) => {
                    warn!(path = %path.display(), %error, "namespaces are not watched");
                    None
                }
            };
        }
        changed
    }

    /// Waits until something has changed. `None`: the watch is broken.
    pub async fn changed(&mut self) -> Option<()> {
        let event = self.events.next().await?;
        event.inspect_err(|error| warn!(%error, "namespaces are not watched")).ok()?;
        // The next scan finds out what changed.
        while let Some(Some(Ok(_))) = self.events.next().now_or_never() {}
        Some(())
    }
}

fn inode(path: &Path) -> Option<u64> {
    std::fs::metadata(path).ok().map(|metadata| metadata.ino())
}

/// Sends whenever addresses of the host have changed, by whomever.
///
/// # Errors
/// The socket cannot be opened.
pub fn addresses() -> io::Result<mpsc::Receiver<()>> {
    let groups = [MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv6Ifaddr];
    let (connection, _, mut messages) = rtnetlink::new_multicast_connection(&groups)?;
    let (changed, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let running = tokio::spawn(connection);
        while let Some((message, _)) = messages.next().await {
            if changed.is_closed() {
                break;
            }
            let NetlinkPayload::InnerMessage(
                RouteNetlinkMessage::NewAddress(address) | RouteNetlinkMessage::DelAddress(address),
            ) = message.payload
            else {
                continue;
            };
            // Every container's link gets one of its own.
            if address.header.scope != AddressScope::Link {
                // Full: a wake-up is waiting already.
                let _ = changed.try_send(());
            }
        }
        running.abort();
    });
    Ok(receiver)
}

/// Notifies whenever one of our links or its address changes.
///
/// # Errors
/// The socket cannot be opened.
pub fn links() -> io::Result<mpsc::Receiver<()>> {
    let (connection, _, mut messages) =
        rtnetlink::new_multicast_connection(&[MulticastGroup::Link, MulticastGroup::Ipv4Ifaddr])?;
    let (changed, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let running = tokio::spawn(connection);
        while let Some((message, _)) = messages.next().await {
            if changed.is_closed() {
                break;
            }
            let NetlinkPayload::InnerMessage(inner) = message.payload else { continue };
            let name = match &inner {
                RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link) => {
                    link.attributes.iter().find_map(|attribute| match attribute {
                        LinkAttribute::IfName(name) => Some(name),
                        _ => None,
                    })
                }
                RouteNetlinkMessage::NewAddress(address)
                | RouteNetlinkMessage::DelAddress(address) => {
                    address.attributes.iter().find_map(|attribute| match attribute {
                        AddressAttribute::Label(name) => Some(name),
                        _ => None,
                    })
                }
                _ => None,
            };
            let ours = name.is_some_and(|name| {
                name.starts_with(BRIDGE_PREFIX) || name.starts_with(VXLAN_PREFIX)
            });
            if ours {
                // Full: a wake-up is waiting already.
                let _ = changed.try_send(());
            }
        }
        running.abort();
    });
    Ok(receiver)
}
