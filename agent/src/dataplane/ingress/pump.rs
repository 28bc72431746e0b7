//! Copies bytes between two connections until both directions are closed.

use std::io;
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{SpliceFFlags, splice};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::Semaphore;

/// Bytes read at once, each way: enough for a page, small enough for many idle connections.
const BUFFER: usize = 16 * 1024;
/// More than a pipe holds.
const MAX_SPLICE: usize = 1 << 20;
/// Bounds the descriptors and the kernel memory that slow receivers hold.
static PIPES: Semaphore = Semaphore::const_new(128);

/// Copies bytes both ways. A half-close is forwarded; an error on one connection resets the other.
pub async fn both_ways(mut one: TcpStream, mut other: TcpStream) {
    let ((from_one, to_one), (from_other, to_other)) = (one.split(), other.split());
    if tokio::try_join!(copy(from_one, to_other), copy(from_other, to_one)).is_err() {
        // Reset, so that neither side mistakes partial data for a complete stream.
        for stream in [&one, &other] {
            let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
        }
    }
}

/// Small messages are cheaper to copy, large ones to splice.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER);
    while from.read_buf(&mut buffer).await? > 0 {
        to.write_all(&buffer).await?;
        if buffer.len() >= BUFFER {
            splice_pending(from.as_ref(), to.as_ref()).await?;
        }
        buffer.clear();
    }
    to.shutdown().await
}

/// Moves what has arrived on `from` within the kernel, if a pipe is available.
async fn splice_pending(from: &TcpStream, to: &TcpStream) -> io::Result<()> {
    let Ok(_permit) = PIPES.try_acquire() else { return Ok(()) };
    let Ok((reader, writer)) = io::pipe() else { return Ok(()) };
    let flags = SpliceFFlags::SPLICE_F_NONBLOCK;
    loop {
        let mut pending = match splice(from, None, &writer, None, MAX_SPLICE, flags) {
            // Splicing also stops at urgent data, so only a read can tell that nothing is left.
            Ok(0) | Err(Errno::EAGAIN) => return Ok(()),
            moved => moved?,
        };
        while pending > 0 {
            let send = || Ok(splice(&reader, None, to, None, pending, flags)?);
            pending -= to.async_io(Interest::WRITABLE, send).await?;
        }
        tokio::task::consume_budget().await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// A client and a server with the pump between them.
    async fn proxied() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let pair = async || {
            let near = TcpStream::connect(listener.local_addr().expect("bound")).await;
            (near.expect("connects"), listener.accept().await.expect("accepts").0)
        };
        let ((client, front), (back, server)) = (pair().await, pair().await);
        tokio::spawn(both_ways(front, back));
        (client, server)
    }

    #[tokio::test]
    async fn streams_of_any_size_arrive_intact_also_after_a_half_close() {
        for size in [0, 1, BUFFER, BUFFER + 1, 8 << 20] {
            let sent: Vec<u8> = (0..251).cycle().take(size).collect();
            let transfer = async |from: &mut TcpStream, to: &mut TcpStream| {
                let mut received = Vec::new();
                let send = async { from.write_all(&sent).await.and(from.shutdown().await) };
                tokio::try_join!(send, to.read_to_end(&mut received)).expect("transfers");
                assert!(received == sent, "{} of {size} bytes", received.len());
            };
            let (mut client, mut server) = proxied().await;
            transfer(&mut client, &mut server).await;
            transfer(&mut server, &mut client).await;
        }
    }

    #[tokio::test]
    async fn a_reset_during_a_large_transfer_is_not_taken_for_its_end() {
        let (mut client, mut server) = proxied().await;
        tokio::spawn(async move {
            server.write_all(&vec![7; 4 << 20]).await.expect("writes");
            SockRef::from(&server).set_linger(Some(Duration::ZERO)).expect("sets");
        });
        let error = client.read_to_end(&mut Vec::new()).await.expect_err("a reset");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
}
