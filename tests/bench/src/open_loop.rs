//! An HTTP client that opens connections at a fixed rate, however slow the responses are.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use futures_util::future::try_join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const REQUEST: &[u8] = b"GET /health HTTP/1.1\r\nHost: bench\r\nConnection: close\r\n\r\n";
const TIMEOUT: Duration = Duration::from_secs(6);

/// One request on a connection of its own.
pub struct Sample {
    /// When it was due, so that a stalled client hides no delay.
    pub due: Instant,
    /// `None` if it failed.
    pub latency: Option<Duration>,
}

/// Sends `rate` requests a second.
pub fn run(server: SocketAddr, rate: u32, duration: Duration) -> Result<Vec<Sample>> {
    send(&[server], rate, |at| at < duration)
}

/// The same to the servers in turn, for as long as `action` takes.
pub fn during(
    servers: &[SocketAddr],
    rate: u32,
    action: impl FnOnce() -> Result<()> + Send,
) -> Result<Vec<Sample>> {
    std::thread::scope(|scope| {
        let action = scope.spawn(action);
        let samples = send(servers, rate, |_| !action.is_finished());
        action.join().map_err(|_| anyhow!("the action panicked"))??;
        samples
    })
}

fn send(
    servers: &[SocketAddr],
    rate: u32,
    goes_on: impl Fn(Duration) -> bool,
) -> Result<Vec<Sample>> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let started = Instant::now();
    let offsets = (0..).map(|n| Duration::from_secs(n) / rate).take_while(|at| goes_on(*at));
    let requests = offsets.zip(servers.iter().cycle()).map(|(offset, &server)| {
        // Paces the load. Tokio's timers would add up to a millisecond to each latency.
        std::thread::sleep(offset.saturating_sub(started.elapsed()));
        let due = started + offset;
        runtime.spawn(async move {
            let is_ok = matches!(timeout(TIMEOUT, get(server)).await, Ok(Ok(true)));
            Sample { due, latency: is_ok.then(|| due.elapsed()) }
        })
    });
    Ok(runtime.block_on(try_join_all(requests.collect::<Vec<_>>()))?)
}

async fn get(server: SocketAddr) -> io::Result<bool> {
    let (mut stream, mut response) = (TcpStream::connect(server).await?, Vec::new());
    stream.write_all(REQUEST).await?;
    stream.read_to_end(&mut response).await?;
    Ok(response.starts_with(b"HTTP/1.1 200 "))
}
