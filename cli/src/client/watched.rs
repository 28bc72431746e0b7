//! Ends a connection whose host has died or frozen without closing it.
//!
//! A slow answer and a quiet stream look the same as a power cut, so a silent connection's host is
//! pinged: a frozen agent's kernel still accepts connections, and its `sshd` answers keepalives.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Fuse};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use transport::Connection;
use transport::client::full;

use super::CallError;
use super::link::{CONNECT_TIMEOUT, Link, request};

const INTERVAL: Duration = Duration::from_secs(2);
/// In a tunnel a ping waits behind uploads. `ssh` itself notices a dead host sooner.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(15);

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
    if !may_give_up {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !has_traffic.swap(false, Relaxed) && !answers(&link).await && !has_traffic.load(Relaxed)
        {
            return;
        }
    }
}

/// Agents answer this by themselves, and do not audit it without a token. A refusal is an answer.
async fn answers(link: &Link) -> bool {
    let Ok(stream) = link.connect().await else { return false };
    let ping = request(http::Method::GET, "/_ping", None).body(full("")).expect("a valid request");
    let limit = if link.url.starts_with("ssh://") { TUNNEL_TIMEOUT } else { CONNECT_TIMEOUT };
    let answer = link.exchange(stream, ping, limit).await;
    matches!(answer, Ok(_) | Err(CallError::Refused { .. }))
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
    async fn silent_connection_ends_when_its_host_is_frozen() {
        let frozen = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("tcp://{}", frozen.local_addr().expect("an address"));
        let link =
            Address::parse(&url, None).expect("valid").open(false, true).await.expect("a link");
        let lost = lost(link, true, Arc::default());
        tokio::time::timeout(Duration::from_secs(60), lost).await.expect("noticed");
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn silent_connection_ends_when_the_agent_behind_its_tunnel_is_frozen() {
        let folder = tempfile::tempdir().expect("a folder");
        let socket = folder.path().join("api");
        let _frozen = std::os::unix::net::UnixListener::bind(&socket).expect("a socket");
        let local_end = Address::parse(&format!("unix://{}", socket.display()), None);
        let mut link = local_end.expect("valid").open(false, true).await.expect("a link");
        link.url = String::from("ssh://m1");
        let lost = lost(link, true, Arc::default());
        tokio::time::timeout(Duration::from_secs(60), lost).await.expect("noticed");
    }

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
