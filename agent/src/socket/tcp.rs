//! The socket's API over TCP, for remote clients. TLS and authentication are mandatory.
//!
//! A client presents a certificate issued by `--api-tls-client-ca`, or a token of the cluster or of
//! the `--api-tokens` file. `access` decides what it may do.
//!
//! The files are reloaded when they change, so that certificates are renewed and tokens revoked
//! without a restart. If a reload fails, the previous contents stay in use.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::server::WebPkiClientVerifier;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::io::InspectReader;
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use transport::tls;

use super::access::Principal;
use super::authentication::{Peer, TokenCheck};
use super::tokens::Tokens;
use super::{GRACE, Socket};
use crate::config::TcpApi;

/// How long a client may take for its handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why the API cannot be served over TCP.
#[derive(Debug, thiserror::Error)]
pub enum TcpError {
    #[error("cannot listen on {address}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("{path}: {why}")]
    File { path: String, why: String },
}

/// The bound listener and its loaded files.
pub struct TcpServer {
    listener: TcpListener,
    files: TcpApi,
    loaded: Mutex<(Vec<Option<FileStamp>>, Arc<Loaded>)>,
}

/// The parsed contents of the files.
struct Loaded {
    tls: Arc<ServerConfig>,
    tokens: Tokens,
}

impl TcpServer {
    /// Binds the address and reads the files.
    ///
    /// # Errors
    /// See [`TcpError`].
    pub async fn bind(api: TcpApi) -> Result<TcpServer, TcpError> {
        let loaded = load(&api)?;
        let stamps = stamps(&api);
        let listener = TcpListener::bind(api.address)
            .await
            .map_err(|source| TcpError::Listen { address: api.address, source })?;
        Ok(TcpServer { listener, files: api, loaded: Mutex::new((stamps, Arc::new(loaded))) })
    }

    /// The bound address.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// The current contents of the files.
    fn loaded(&self) -> Arc<Loaded> {
        let mut known = self.loaded.lock();
        let now = stamps(&self.files);
        if known.0 != now {
            known.0 = now;
            match load(&self.files) {
                Ok(loaded) => known.1 = Arc::new(loaded),
                Err(error) => {
                    tracing::error!(%error, "cannot read the API's certificates or tokens again; the last certificates stay in use");
                    // A removed token must be revoked even if another file is invalid.
                    let tokens = read_tokens(&self.files).unwrap_or_default();
                    known.1 = Arc::new(Loaded { tls: known.1.tls.clone(), tokens });
                }
            }
        }
        known.1.clone()
    }

    /// Validates the files without listening.
    ///
    /// # Errors
    /// See [`TcpError`].
    pub fn check(api: &TcpApi) -> Result<(), TcpError> {
        load(api).map(|_| ())
    }

    /// Serves requests until `stop`.
    pub async fn serve(self, socket: Arc<Socket>, stop: CancellationToken) {
        let server = Arc::new(self);
        let connections = TaskTracker::new();
        let next = || transport::accept("API", || server.listener.accept());
        while let Some((stream, _)) = stop.run_until_cancelled(next()).await {
            let (server, socket, stop) = (server.clone(), socket.clone(), stop.clone());
            connections.spawn(async move {
                if let Err(error) = server.connection(stream, socket, stop).await {
                    tracing::debug!(%error, "a client's handshake failed");
                }
            });
        }
        connections.close();
        // Streams (logs, exec) would run forever.
        let _ = tokio::time::timeout(GRACE, connections.wait()).await;
    }

    async fn connection(
        self: Arc<Self>,
        stream: TcpStream,
        socket: Arc<Socket>,
        stop: CancellationToken,
    ) -> io::Result<()> {
        // Interactive execs are sensitive to latency.
        stream.set_nodelay(true)?;
        let (address, acceptor) =
            (stream.peer_addr()?.ip(), TlsAcceptor::from(self.loaded().tls.clone()));
        let stream = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
        let (tcp, tls) = stream.get_ref();
        let (peer, watcher) = match tls.peer_certificates().and_then(<[_]>::first) {
            Some(certificate) => {
                let holder =
                    Principal::of_certificate(certificate).ok_or(io::ErrorKind::InvalidData)?;
                (Peer::Certificate(address, holder), None)
            }
            None => {
                let check = Arc::new(TokenCheck::new(Box::new(move |token| {
                    self.loaded().tokens.holder(token)
                })));
                let (tcp, watched, socket) =
                    (socket2::SockRef::from(tcp).try_clone()?, check.clone(), socket.clone());
                let watcher = tokio::spawn(async move {
                    watched.ended(&socket).await;
                    tcp.shutdown(Shutdown::Both)
                });
                (Peer::Token(address, check), Some(AbortOnDropHandle::new(watcher)))
            }
        };
        // The stream owns the watcher, because an exec takes the stream over from the HTTP server.
        let stream = InspectReader::new(stream, move |_| {
            let _owned = &watcher;
        });
        socket.connection(stream, peer, stop).await;
        Ok(())
    }
}

/// Inode, mode and status change time. The modification time misses `chmod` and `cp -p`.
type FileStamp = (u64, u32, i64, i64);

fn stamps(api: &TcpApi) -> Vec<Option<FileStamp>> {
    let files = [Some(&api.cert), Some(&api.key), api.client_ca.as_ref(), api.tokens.as_ref()];
    let stamp =
        |file: std::fs::Metadata| (file.ino(), file.mode(), file.ctime(), file.ctime_nsec());
    files.into_iter().flatten().map(|path| std::fs::metadata(path).ok().map(stamp)).collect()
}

fn load(api: &TcpApi) -> Result<Loaded, TcpError> {
    let wrong = |path: &Path, why: String| TcpError::File { path: path.display().to_string(), why };
    let read = |path: &Path| std::fs::read(path).map_err(|e| wrong(path, e.to_string()));
    let certificates = |path: &Path| tls::certificates(&read(path)?).map_err(|e| wrong(path, e));
    let chain = certificates(&api.cert)?;
    let key = PrivateKeyDer::from_pem_slice(&read(&api.key)?)
        .map_err(|e| wrong(&api.key, format!("no private key (PEM): {e}")))?;
    let tokens = read_tokens(api)?;
    let provider = tls::provider();
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(|e| wrong(&api.cert, e.to_string()))?;
    let builder = match &api.client_ca {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let roots = tls::roots(&certificates(path)?).map_err(|e| wrong(path, e.to_string()))?;
            let mut verifier =
                WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            if api.tokens.is_some() || api.client_optional {
                verifier = verifier.allow_unauthenticated();
            }
            let verifier = verifier.build().map_err(|e| wrong(path, e.to_string()))?;
            builder.with_client_cert_verifier(verifier)
        }
    };
    let mut tls = builder
        .with_single_cert(chain, key)
        .map_err(|e| wrong(&api.cert, format!("{e} (the key is {})", api.key.display())))?;
    tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Loaded { tls: Arc::new(tls), tokens })
}

fn read_tokens(api: &TcpApi) -> Result<Tokens, TcpError> {
    let Some(path) = &api.tokens else { return Ok(Tokens::default()) };
    let wrong = |why: String| TcpError::File { path: path.display().to_string(), why };
    let mode = std::fs::metadata(path).map_err(|e| wrong(e.to_string()))?.permissions().mode();
    if mode & 0o077 != 0 {
        return Err(wrong("others may read or write it; chmod 600".to_owned()));
    }
    let text = std::fs::read(path).map_err(|e| wrong(e.to_string()))?;
    Tokens::parse(&String::from_utf8_lossy(&text)).map_err(wrong)
}
