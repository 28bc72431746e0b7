//! Where a server listens, and connecting to it: a unix socket, TCP, or TLS over TCP.

use std::io;
#[cfg(unix)]
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::resolve;

/// Where a server listens.
#[derive(Clone, Debug)]
pub enum Endpoint {
    #[cfg(unix)]
    Unix(PathBuf),
    /// `host:port`.
    Tcp(String),
    Tls {
        /// `host:port`.
        address: String,
        /// The name that the server's certificate must match: a DNS name or an IP address.
        name: String,
        config: Arc<ClientConfig>,
    },
}

/// A connection of any kind.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Connection for S {}

/// Why there is no connection. Nothing was sent.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error(transparent)]
    Unreachable(io::Error),
    #[error("no connection within {0:?}")]
    Timeout(Duration),
    /// The server responded, but the TLS handshake failed.
    #[error(transparent)]
    Tls(io::Error),
}

impl Endpoint {
    /// Connects within `limit`, the TLS handshake included.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn connect(&self, limit: Duration) -> Result<Box<dyn Connection>, ConnectError> {
        let connected = timeout(limit, async {
            Ok::<Box<dyn Connection>, ConnectError>(match self {
                #[cfg(unix)]
                Endpoint::Unix(path) => {
                    let stream = tokio::net::UnixStream::connect(path).await;
                    Box::new(stream.map_err(ConnectError::Unreachable)?)
                }
                Endpoint::Tcp(address) => Box::new(tcp(address).await?),
                Endpoint::Tls { address, name, config } => {
                    let stream = tcp(address).await?;
                    let name = ServerName::try_from(name.clone())
                        .map_err(|error| ConnectError::Tls(io::Error::other(error)))?;
                    let handshake = TlsConnector::from(config.clone()).connect(name, stream);
                    Box::new(handshake.await.map_err(ConnectError::Tls)?)
                }
            })
        });
        connected.await.unwrap_or(Err(ConnectError::Timeout(limit)))
    }
}

async fn tcp(address: &str) -> Result<TcpStream, ConnectError> {
    let stream = resolve::connect(address).await.map_err(ConnectError::Unreachable)?;
    // Frames are written in one piece, so buffering would only delay them.
    stream.set_nodelay(true).map_err(ConnectError::Unreachable)?;
    Ok(stream)
}

impl ConnectError {
    /// The TLS error; `None` when the connection failed for another reason.
    #[must_use]
    pub fn tls(&self) -> Option<&rustls::Error> {
        match self {
            ConnectError::Tls(error) => error.get_ref()?.downcast_ref(),
            ConnectError::Unreachable(_) | ConnectError::Timeout(_) => None,
        }
    }

    /// Whether the server's certificate is expired or not yet valid by this host's clock, if that
    /// is the cause.
    #[must_use]
    pub fn invalid_time(&self) -> Option<&'static str> {
        match self.tls()? {
            rustls::Error::InvalidCertificate(
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. },
            ) => Some("not valid yet"),
            rustls::Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            ) => Some("expired"),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::tls;

    #[tokio::test]
    async fn the_limit_holds_for_the_handshake_too() {
        let silent = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = silent.local_addr().expect("its address").to_string();
        let config = tls::client(rustls::RootCertStore::empty(), None).expect("settings");
        let limit = Duration::from_millis(50);
        let endpoint =
            Endpoint::Tls { address, name: "swarm-manager".to_owned(), config: Arc::new(config) };
        let error = endpoint.connect(limit).await.err().expect("nobody shakes hands");
        assert!(matches!(error, ConnectError::Timeout(l) if l == limit), "{error}");
    }
}
