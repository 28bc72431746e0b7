//! Events that wake the data plane: new namespaces, and external changes to its links.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::net::overlay::{BRIDGE_PREFIX, ObservedLink, VXLAN_PREFIX};
use futures_util::{FutureExt, StreamExt};
use inotify::{EventMask, EventStream, Inotify, WatchMask};
use rtnetlink::MulticastGroup;
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressScope};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, warn};

use super::kernel::links::read_link;

/// Recreating a removed directory at once would make an `rm -r` of its parent fail.
const RECREATE_DELAY: Duration = Duration::from_secs(1);

/// Signals `POLLPRI` after each mount and unmount (proc_pid_mounts(5)).
const MOUNT_TABLE: &str = "/proc/self/mounts";

/// Watches directories in which namespaces appear and disappear.
#[derive(Debug)]
pub struct Directories {
    events: EventStream<Vec<u8>>,
    /// The mount table, because inotify does not report that a namespace is mounted on a file.
    mounts: AsyncFd<File>,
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
            mounts: watch_priority(File::open(MOUNT_TABLE)?)?,
            watched: directories.iter().map(|path| (path.clone(), None)).collect(),
            recreate_at: None,
        };
        watch.refresh();
        Ok(watch)
    }

    /// Watches the current directories, and returns whether one was not watched. Call it before each
    /// scan: the kernel does not report that a directory's parent is renamed.
    pub fn refresh(&mut self) -> bool {
        if self.recreate_at.is_some() {
            return true;
        }
        let mut was_unwatched = false;
        let flags = WatchMask::CREATE | WatchMask::DELETE | WatchMask::MOVED_TO;
        for (path, watched) in &mut self.watched {
            let inode = inode(path);
            if inode.is_some() && inode == *watched {
                continue;
            }
            was_unwatched = true;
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
        was_unwatched
    }

    /// Waits until something has changed. `None`: the watch is broken. Cancel safe.
    pub async fn changed(&mut self) -> Option<()> {
        let recreate = sleep_until(self.recreate_at.unwrap_or_else(Instant::now));
        let first = tokio::select! {
            event = self.events.next() => event?,
            Ok(mut mounted) = self.mounts.ready(Interest::PRIORITY) => {
                mounted.clear_ready();
                return Some(());
            }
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

#[allow(unsafe_code)] // tokio has no safe way to wait for `POLLPRI`
fn watch_priority(file: File) -> io::Result<AsyncFd<File>> {
    // SAFETY: a `File` owns its descriptor, and this module never replaces the one in the result.
    Ok(unsafe { AsyncFd::register_with_interest(file, Interest::PRIORITY) }?)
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
        while let Some(Ok((message, _))) = messages.next().await {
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

/// What has happened to our links.
pub struct LinkEvents {
    /// A link or its address is not as it was.
    pub changed: mpsc::Receiver<()>,
    /// The kernel has announced a link that is as it was, as it does when a bridge gains or loses a port.
    pub announced: mpsc::Receiver<()>,
}

/// Watches our links and their addresses.
///
/// # Errors
/// The socket cannot be opened.
pub fn links() -> io::Result<LinkEvents> {
    let (connection, _, mut messages) =
        rtnetlink::new_multicast_connection(&[MulticastGroup::Link, MulticastGroup::Ipv4Ifaddr])?;
    let ((on_change, changed), (on_announcement, announced)) = (mpsc::channel(1), mpsc::channel(1));
    tokio::spawn(async move {
        let running = tokio::spawn(connection);
        let mut known = KnownLinks::default();
        while let Some(Ok((message, _))) = messages.next().await {
            if on_change.is_closed() {
                break;
            }
            let wake = match known.follow(&message.payload) {
                Some(LinkEvent::Changed) => &on_change,
                Some(LinkEvent::Announced) => &on_announcement,
                None => continue,
            };
            // Full: a wake-up is waiting already.
            let _ = wake.try_send(());
        }
        running.abort();
    });
    Ok(LinkEvents { changed, announced })
}

#[derive(Debug, PartialEq, Eq)]
enum LinkEvent {
    Changed,
    Announced,
}

/// Our links by name, as the kernel last announced them.
#[derive(Default)]
struct KnownLinks(BTreeMap<String, ObservedLink>);

impl KnownLinks {
    /// `None` for a message about other links.
    fn follow(&mut self, payload: &NetlinkPayload<RouteNetlinkMessage>) -> Option<LinkEvent> {
        let is_ours =
            |name: &str| name.starts_with(BRIDGE_PREFIX) || name.starts_with(VXLAN_PREFIX);
        let message = match payload {
            NetlinkPayload::InnerMessage(message) => message,
            NetlinkPayload::Overrun(_) => {
                self.0.clear();
                return Some(LinkEvent::Changed);
            }
            _ => return None,
        };
        match message {
            RouteNetlinkMessage::NewLink(link) => {
                let (name, link) = read_link(link);
                let before = is_ours(&name).then(|| self.0.insert(name, link.clone()))?;
                Some(if before == Some(link) { LinkEvent::Announced } else { LinkEvent::Changed })
            }
            RouteNetlinkMessage::DelLink(link) => {
                let (name, _) = read_link(link);
                self.0.remove(&name);
                is_ours(&name).then_some(LinkEvent::Changed)
            }
            RouteNetlinkMessage::NewAddress(address) | RouteNetlinkMessage::DelAddress(address) => {
                address.attributes.iter().find_map(|attribute| match attribute {
                    AddressAttribute::Label(name) if is_ours(name) => Some(LinkEvent::Changed),
                    _ => None,
                })
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use rtnetlink::LinkBridge;

    use super::*;

    #[test]
    fn a_link_counts_as_changed_only_if_it_differs_from_its_last_announcement() {
        use LinkEvent::{Announced, Changed};
        use RouteNetlinkMessage::{DelLink, NewLink};
        let bridge = |name: &str, mtu| LinkBridge::new(name).mtu(mtu).build();
        let mut known = KnownLinks::default();
        for (message, expected) in [
            (NewLink(bridge("ob12345678", 1450)), Some(Changed)),
            (NewLink(bridge("ob12345678", 1450)), Some(Announced)),
            (NewLink(bridge("ob12345678", 1400)), Some(Changed)),
            (DelLink(bridge("ob12345678", 1400)), Some(Changed)),
            (NewLink(bridge("ob12345678", 1400)), Some(Changed)),
            (NewLink(bridge("docker0", 1500)), None),
            (DelLink(bridge("docker0", 1500)), None),
        ] {
            assert_eq!(known.follow(&NetlinkPayload::InnerMessage(message)), expected);
        }
        assert_eq!(known.follow(&NetlinkPayload::Overrun(Vec::new())), Some(Changed));
    }

    #[tokio::test]
    async fn a_recreated_directory_is_watched_again() {
        let parent = tempfile::tempdir().expect("a directory");
        let path = parent.path().join("netns");
        let mut directories = Directories::new(std::slice::from_ref(&path)).expect("watched");
        // Other tests mount and unmount meanwhile.
        let (quiet, _writer) = io::pipe().expect("a pipe");
        let quiet = File::from(std::os::fd::OwnedFd::from(quiet));
        directories.mounts = watch_priority(quiet).expect("watched");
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
