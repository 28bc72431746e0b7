//! Ends a connection whose host has died without closing it.
//!
//! A slow answer and a quiet stream look the same as a power cut, so a silent connection's host is
//! asked for another connection. A tunnel needs none of this: `ssh` has keepalives.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Fuse};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use transport::{Connection, Endpoint};

use super::link::{CONNECT_TIMEOUT, Link};

const INTERVAL: Duration = Duration::from_secs(2);

/// A connection that keeps its link open.
pub(super) struct Watched {
    stream: Box<dyn Connection>,
    has_traffic: Arc<AtomicBool>,
    lost: Fuse<BoxFuture<'static, ()>>,
}

impl Watched {
    /// Without another manager to turn to, it is better to wait for this one.
    pub fn new(stream: Box<dyn Connection>, link: Link, may_give_up: bool) -> Watched {
        let has_traffic = Arc::new(AtomicBool::new(false));
        let lost = lost(link, may_give_up, has_traffic.clone()).boxed().fuse();
        Watched { stream, has_traffic, lost }
    }
}

async fn lost(link: Link, may_give_up: bool, has_traffic: Arc<AtomicBool>) {
    let port = match &link.endpoint {
        Endpoint::Tcp(address) | Endpoint::Tls { address, .. } if may_give_up => {
            Endpoint::Tcp(address.clone())
        }
        _ => return std::future::pending().await,
    };
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !has_traffic.swap(false, Relaxed)
            && port.connect(CONNECT_TIMEOUT).await.is_err()
            && !has_traffic.load(Relaxed)
        {
            return;
        }
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if read.is_ready() {
            self.has_traffic.store(true, Relaxed);
            return read;
        }
        ready!(self.lost.poll_unpin(context));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the host no longer answers")))
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.has_traffic.store(true, Relaxed);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::super::link::Address;
    use super::*;

    #[tokio::test]
    async fn silent_connection_ends_when_its_host_accepts_no_other() {
        let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
        closed.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let url = format!("tcp://{}", closed.local_addr().expect("an address"));
        let link =
            Address::parse(&url, None).expect("valid").open(false, true).await.expect("a link");
        let (stream, _silent) = tokio::io::duplex(1);
        let read = Watched::new(Box::new(stream), link, true).read_u8().await;
        assert_eq!(read.expect_err("lost").kind(), io::ErrorKind::TimedOut);
    }
}
