//! One DNS exchange with one name server, over UDP or TCP.
//!
//! Messages are opaque bytes here: the caller parses them and matches responses to queries.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// The port of name servers.
pub const PORT: u16 = 53;
/// The maximum message size in bytes.
pub const MAX_MESSAGE: usize = 65_535;

/// Queries over UDP from a fresh port, ignoring unrelated datagrams. Has no timeout.
///
/// # Errors
/// On socket errors: the port is closed, or there is no route.
pub async fn query_udp(
    server: SocketAddr,
    question: &[u8],
    is_response: impl Fn(&[u8]) -> bool,
) -> io::Result<Vec<u8>> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(question).await?;
    let mut buffer = vec![0; MAX_MESSAGE];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if is_response(&buffer[..length]) {
            buffer.truncate(length);
            return Ok(buffer);
        }
    }
}

/// Queries over TCP. Has no timeout.
///
/// # Errors
/// On connection errors; [`io::ErrorKind::InvalidData`] for a response to another query.
pub async fn query_tcp(
    server: SocketAddr,
    question: &[u8],
    is_response: impl Fn(&[u8]) -> bool,
) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    write_message(&mut stream, question).await?;
    let response = read_message(&mut stream).await?;
    if is_response(&response) {
        Ok(response)
    } else {
        Err(io::Error::new(io::ErrorKind::InvalidData, "answer to another question"))
    }
}

/// Reads one message of a TCP connection.
///
/// # Errors
/// On connection errors.
pub async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    let mut bytes = vec![0; usize::from(length)];
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Writes one message to a TCP connection.
///
/// # Errors
/// On connection errors, or when the message is longer than [`MAX_MESSAGE`].
pub async fn write_message(stream: &mut TcpStream, bytes: &[u8]) -> io::Result<()> {
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    let mut out = length.to_be_bytes().to_vec();
    out.extend_from_slice(bytes);
    stream.write_all(&out).await
}
