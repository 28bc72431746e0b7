//! Events that wake the data plane: new namespaces, and external changes to its links.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::net::overlay::{BRIDGE_PREFIX, VXLAN_PREFIX};
use futures_util::{FutureExt, StreamExt};
use inotify::{EventMask, EventStream, Inotify, WatchMask};
use netlink_packet_core::NetlinkPayload;
use rtnetlink::MulticastGroup;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressScope};
use rtnetlink::packet_route::link::LinkAttribute;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};

/// Recreating a removed directory at once would make an `rm -r` of its parent fail.
const RECREATE_DELAY: Duration = Duration::from_secs(1);

/// Watches directories in which namespaces appear and disappear.
#[derive(Debug)]
pub struct Directories {
    events: EventStream<Vec<u8>>,
    /// Directory to the inode that is watched; an engine that starts may have recreated it.
    watched: BTreeMap<PathBuf, Option<u64>>,
    /// Set after a directory was removed.
    recreate_at: Option<Instant>,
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
            recreate_at: None,
        };
        watch.refresh();
        Ok(watch)
    }

    /// Watches the current directories. Call it before each scan: the kernel does not report that a
    /// directory is hidden by a mount, or that its parent is renamed.
    pub fn refresh(&mut self) {
        if self.recreate_at.is_some() {
            return;
        }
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
            *watched = match self.events.watches().add(path, flags) {
                Ok(_) => self::inode(path),
                Err(error) => {
                    warn!(path = %path.display(), %error, "namespaces are not watched");
                    None
                }
            };
        }
    }

    /// Waits until something has changed. `None`: the watch is broken. Cancel safe.
    pub async fn changed(&mut self) -> Option<()> {
        let recreate = sleep_until(self.recreate_at.unwrap_or_else(Instant::now));
        let first = tokio::select! {
            event = self.events.next() => event?,
            () = recreate, if self.recreate_at.is_some() => {
                self.recreate_at = None;
                // A new directory may have the inode number of the old one.
                self.watched.values_mut().for_each(|inode| *inode = None);
                return Some(());
            }
        };
        let mut mask =
            first.inspect_err(|error| warn!(%error, "namespaces are not watched")).ok()?.mask;
        // The next scan finds out what changed.
        while let Some(Some(Ok(event))) = self.events.next().now_or_never() {
            mask |= event.mask;
        }
        if mask.intersects(EventMask::IGNORED | EventMask::Q_OVERFLOW) {
            self.recreate_at = Some(Instant::now() + RECREATE_DELAY);
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_recreated_directory_is_watched_again() {
        let parent = tempfile::tempdir().expect("a directory");
        let path = parent.path().join("netns");
        let mut directories = Directories::new(std::slice::from_ref(&path)).expect("watched");
        let mut pass = async || {
            let changed = tokio::time::timeout(Duration::from_secs(20), directories.changed());
            changed.await.expect("in time").expect("a change");
            directories.refresh();
        };
        std::fs::remove_dir(&path).expect("removed");
        pass().await;
        std::fs::create_dir(&path).expect("the watch has left it to its owner");
        pass().await;
        std::fs::write(path.join("container"), "").expect("written");
        pass().await;
    }
}
