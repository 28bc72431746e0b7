//! Events that wake the data plane: new namespaces, and external changes to its links.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_core::net::overlay::{BRIDGE_PREFIX, VXLAN_PREFIX};
use futures_util::StreamExt;
use netlink_packet_core::NetlinkPayload;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use rtnetlink::MulticastGroup;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressScope};
use rtnetlink::packet_route::link::LinkAttribute;
use tokio::sync::mpsc;
use tracing::{debug, warn};

/// How long the watching thread may take to notice that its receiver is gone, in milliseconds.
const POLL_TIMEOUT_MS: u16 = 1_000;

/// Watches directories in which namespaces appear and disappear.
#[derive(Debug)]
pub struct Directories {
    inotify: Arc<Inotify>,
    /// Directory to its inode and watch; an engine that starts may have recreated it.
    watched: BTreeMap<PathBuf, Option<(u64, WatchDescriptor)>>,
    changes: mpsc::Receiver<()>,
}

impl Directories {
    /// Watches these directories and creates missing ones, as the engine would.
    ///
    /// # Errors
    /// The watch cannot be created.
    pub fn new(directories: &[PathBuf]) -> io::Result<Directories> {
        let inotify = Arc::new(Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?);
        let (changed, changes) = mpsc::channel(1);
        let there = inotify.clone();
        std::thread::Builder::new()
            .name("netns-watch".into())
            .spawn(move || wait_for_events(&there, &changed))?;
        let mut watch = Directories {
            inotify,
            watched: directories.iter().map(|path| (path.clone(), None)).collect(),
            changes,
        };
        watch.refresh();
        Ok(watch)
    }

    /// Watches the current directories. Returns true if they have changed.
    pub fn refresh(&mut self) -> bool {
        let mut changed = false;
        let flags =
            AddWatchFlags::IN_CREATE | AddWatchFlags::IN_DELETE | AddWatchFlags::IN_MOVED_TO;
        for (path, watched) in &mut self.watched {
            let inode = inode(path);
            if inode.is_some() && inode == watched.map(|(inode, _)| inode) {
                continue;
            }
            if inode.is_none()
                && let Err(error) = std::fs::create_dir_all(path)
            {
                debug!(path = %path.display(), %error, "no directory for namespaces");
                continue;
            }
            changed = true;
            *watched = match self.inotify.add_watch(path, flags) {
                Ok(descriptor) => self::inode(path).map(|inode| (inode, descriptor)),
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
        self.changes.recv().await
    }
}

fn wait_for_events(inotify: &Inotify, changed: &mpsc::Sender<()>) {
    while !changed.is_closed() {
        let mut ready = [PollFd::new(inotify.as_fd(), PollFlags::POLLIN)];
        match poll(&mut ready, PollTimeout::from(POLL_TIMEOUT_MS)) {
            Ok(0) | Err(Errno::EINTR) => continue,
            Ok(_) => {}
            Err(error) => {
                warn!(%error, "namespaces are no longer watched");
                return;
            }
        }
        // The next scan finds out what changed.
        while inotify.read_events().is_ok_and(|events| !events.is_empty()) {}
        // Full: a wake-up is waiting already.
        let _ = changed.try_send(());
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
