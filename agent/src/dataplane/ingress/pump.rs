//! Copies bytes between two connections until both directions are closed.

use std::time::Duration;

use socket2::SockRef;
use tokio::io::copy_bidirectional_with_sizes;
use tokio::net::TcpStream;

/// Octets read at once, each way: enough for a page, small enough for many idle connections.
const BUFFER: usize = 16 * 1024;

/// Copies bytes both ways. A half-close is forwarded; an error on one connection resets the other.
pub async fn both_ways(mut one: TcpStream, mut other: TcpStream) {
    if copy_bidirectional_with_sizes(&mut one, &mut other, BUFFER, BUFFER).await.is_err() {
        // Reset, so that neither side mistakes partial data for a complete stream.
        for stream in [&one, &other] {
            let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
        }
    }
}
