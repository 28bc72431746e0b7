//! Reports when the engine assigns an address in a container's namespace.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use nix::libc;
use nix::libc::NETLINK_ROUTE;
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, SocketAddr, TokioSocket};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;
use transport::backoff::Backoff;

use crate::dataplane::kernel::netns::{Netns, Threads};

/// Pauses between reports grow, so that a container that keeps changing its addresses costs little.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_secs(1));

#[derive(Debug)]
pub struct AddressEvents {
    changed: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

impl AddressEvents {
    /// Notifies `wake` after every change from now on.
    pub async fn subscribe(
        threads: &Threads,
        netns: &Netns,
        wake: Arc<Notify>,
    ) -> io::Result<AddressEvents> {
        let runtime = Handle::current();
        let socket = threads.inside(netns, move || open(&runtime)).await?;
        let changed = Arc::new(AtomicBool::new(false));
        let flag = changed.clone();
        let task = tokio::spawn(async move {
            let mut backoff = BACKOFF;
            loop {
                // The content does not matter, nor does an overflow: the next scan reads everything.
                let _ = socket.recv_from_full().await;
                while let Some(Ok(_)) = socket.recv_from_full().now_or_never() {}
                flag.store(true, Ordering::Release);
                wake.notify_one();
                backoff.pause().await;
            }
        });
        Ok(AddressEvents { changed, _task: AbortOnDropHandle::new(task) })
    }

    /// Whether an address has changed since the last call.
    pub fn take(&self) -> bool {
        self.changed.swap(false, Ordering::AcqRel)
    }
}

fn open(runtime: &Handle) -> io::Result<TokioSocket> {
    let _entered = runtime.enter();
    let socket = TokioSocket::new(NETLINK_ROUTE)?;
    socket.socket_ref().bind(&SocketAddr::new(0, libc::RTMGRP_IPV4_IFADDR.unsigned_abs()))?;
    Ok(socket)
}
