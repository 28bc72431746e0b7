//! The connections between a takeover and its helpers.
//!
//! A helper listens nowhere. It gets a ticket as a Swarm secret, and connects over TLS. It trusts only
//! the certificate in the ticket, whose key is in the memory of one run. The ticket's token is valid
//! once, and for one node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use data_encoding::BASE64;
use futures_util::StreamExt as _;
use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::pki_types::PrivateKeyDer;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;
use transport::{Connection, Endpoint, tls};

use super::host::{LocalHost, Request, Socket, any};

const SERVER_NAME: &str = "takeover.swarmctl.invalid";
const VERSION: &str = env!("CARGO_PKG_VERSION");
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);
/// Above that of a call to the engine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(150);
/// A helper whose manager has lost power gets no end of the connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
const MAX_HANDSHAKES: usize = 64;
const MAX_TOKEN: u32 = 256;
const MAX_MESSAGE: u32 = 64 << 20;

type Stream = Box<dyn Connection>;
type Answer = Result<Value, String>;
/// By the hash of the token, so that a lookup's time tells nothing.
type Expected = Arc<Mutex<BTreeMap<Vec<u8>, oneshot::Sender<Stream>>>>;

#[derive(Serialize, Deserialize)]
struct Ticket {
    version: String,
    address: SocketAddr,
    certificate: String,
    token: String,
}

pub fn random() -> anyhow::Result<String> {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).map_err(|_| transport::sealed::NoRandom)?;
    Ok(data_encoding::HEXLOWER.encode(&bytes))
}

async fn send(stream: &mut Stream, message: Vec<u8>) -> anyhow::Result<()> {
    let length = u32::try_from(message.len())?.to_be_bytes();
    stream.write_all(&[&length[..], &message].concat()).await?;
    Ok(stream.flush().await?)
}

async fn receive(stream: &mut Stream, limit: u32) -> anyhow::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    anyhow::ensure!(length <= limit, "a message is too long");
    let mut message = vec![0; length as usize];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// The helper's side: answers until the takeover ends.
pub async fn serve(ticket: &str, mut host: LocalHost) -> anyhow::Result<()> {
    let ticket = BASE64.decode(ticket.trim().as_bytes()).ok();
    let Ticket { version, address, certificate, token } = ticket
        .and_then(|it| serde_json::from_slice(&it).ok())
        .context("that is not a ticket of `swarmctl takeover`")?;
    if version != VERSION {
        anyhow::bail!("this host has swarmctl {VERSION}, and the manager {version}");
    }
    let roots = tls::roots(&[BASE64.decode(certificate.as_bytes())?.into()])?;
    let (name, config) = (SERVER_NAME.to_owned(), Arc::new(tls::client(roots, None)?));
    let endpoint = Endpoint::Tls { address: address.to_string(), name, config };
    let mut stream = endpoint.connect(HANDSHAKE_TIMEOUT).await.with_context(|| {
        format!("cannot reach {address}; open that port, or choose another with --helper-port")
    })?;
    send(&mut stream, token.into_bytes()).await?;
    receive(&mut stream, 0).await.context("the ticket is used up")?;
    while let Ok(request) = timeout(IDLE_TIMEOUT, receive(&mut stream, MAX_MESSAGE)).await? {
        let answer = host.answer(serde_json::from_slice(&request)?).await;
        send(&mut stream, serde_json::to_vec(&answer)?).await?;
    }
    Ok(())
}

/// Accepts helpers until it is dropped.
pub struct Listener {
    address: SocketAddr,
    certificate: String,
    expected: Expected,
    _task: AbortOnDropHandle<()>,
}

impl Listener {
    pub async fn open(mut address: SocketAddr) -> anyhow::Result<Listener> {
        let own = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()])?;
        let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
        let config = rustls::ServerConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_single_cert(vec![own.cert.der().clone()], key)?;
        let listener = match TcpListener::bind(address).await {
            // Behind NAT, the advertised address is not the host's own.
            Err(error) if error.kind() == std::io::ErrorKind::AddrNotAvailable => {
                TcpListener::bind((any(address.is_ipv6()), address.port())).await
            }
            bound => bound,
        };
        let listener =
            listener.with_context(|| format!("cannot listen on {address} (--helper-port)"))?;
        address.set_port(listener.local_addr()?.port());
        let (acceptor, expected) = (TlsAcceptor::from(Arc::new(config)), Expected::default());
        let tokens = expected.clone();
        let connections = futures_util::stream::poll_fn(move |context| {
            listener.poll_accept(context).map(Result::ok)
        });
        let task =
            tokio::spawn(connections.for_each_concurrent(MAX_HANDSHAKES, move |(stream, _)| {
                let admitted =
                    timeout(HANDSHAKE_TIMEOUT, admit(acceptor.clone(), stream, tokens.clone()));
                async { drop(admitted.await) }
            }));
        let certificate = BASE64.encode(own.cert.der());
        Ok(Listener { address, certificate, expected, _task: AbortOnDropHandle::new(task) })
    }

    /// A ticket, and the connection of whoever shows it.
    pub fn invite(&self) -> anyhow::Result<(String, oneshot::Receiver<Stream>)> {
        let (token, (sender, receiver)) = (random()?, oneshot::channel());
        let hash = Sha256::digest(&token).to_vec();
        self.expected.lock().unwrap_or_else(PoisonError::into_inner).insert(hash, sender);
        let (address, certificate) = (self.address, self.certificate.clone());
        let ticket = Ticket { version: VERSION.to_owned(), address, certificate, token };
        Ok((BASE64.encode(&serde_json::to_vec(&ticket)?), receiver))
    }
}

async fn admit(acceptor: TlsAcceptor, stream: TcpStream, expected: Expected) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let mut stream: Stream = Box::new(acceptor.accept(stream).await?);
    let hash = Sha256::digest(receive(&mut stream, MAX_TOKEN).await?).to_vec();
    let waiting = expected.lock().unwrap_or_else(PoisonError::into_inner).remove(&hash);
    if let Some(waiting) = waiting {
        send(&mut stream, Vec::new()).await?;
        let _ = waiting.send(stream);
    }
    Ok(())
}

/// Carries out requests on one host, one after the other.
pub struct Link {
    pub name: String,
    requests: mpsc::Sender<(Request, oneshot::Sender<Answer>)>,
}

impl Link {
    pub fn local(name: &str, mut host: LocalHost) -> Link {
        let (requests, mut queue) = mpsc::channel(1);
        let link = Link { name: name.to_owned(), requests };
        tokio::spawn(async move {
            while let Some((request, reply)) = queue.recv().await {
                let _ = reply.send(host.answer(request).await);
            }
        });
        link
    }

    pub fn remote(name: &str, mut stream: Stream) -> Link {
        let (requests, mut queue) = mpsc::channel(1);
        let link = Link { name: name.to_owned(), requests };
        tokio::spawn(async move {
            while let Some((request, reply)) = queue.recv().await {
                send(&mut stream, serde_json::to_vec(&request)?).await?;
                let answer = timeout(ANSWER_TIMEOUT, receive(&mut stream, MAX_MESSAGE)).await??;
                let _ = reply.send(serde_json::from_slice(&answer)?);
            }
            anyhow::Ok(())
        });
        link
    }

    pub fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }

    pub async fn ask<T: DeserializeOwned>(&self, request: Request) -> anyhow::Result<T> {
        let (reply, answer) = oneshot::channel();
        let _ = self.requests.send((request, reply)).await;
        let answer =
            answer.await.unwrap_or_else(|_| Err("its helper no longer answers".to_owned()));
        Ok(serde_json::from_value(answer.map_err(|why| anyhow::anyhow!("{}: {why}", self.name))?)?)
    }

    pub async fn get(&self, socket: Socket, path: &str) -> anyhow::Result<Value> {
        self.ask(Request::Get(socket, path.to_owned())).await
    }

    /// Null if there is none.
    pub async fn container(&self, id: &str) -> anyhow::Result<Value> {
        self.get(Socket::Engine, &format!("/containers/{id}/json")).await
    }

    pub async fn move_data(&self, from: &str, to: &str, inode: u64) -> anyhow::Result<()> {
        self.ask(Request::MoveData { from: from.to_owned(), to: to.to_owned(), inode }).await
    }

    pub async fn post(&self, socket: Socket, path: &str, body: Value) -> anyhow::Result<()> {
        self.ask::<Value>(Request::Post(socket, path.to_owned(), body)).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ticket_works_once_and_only_with_its_run() -> anyhow::Result<()> {
        let open = || Listener::open(SocketAddr::from(([127, 0, 0, 1], 0)));
        let (listener, mut other) = (open().await?, open().await?);
        let (ticket, arrival) = listener.invite()?;
        let (served, asked) = tokio::join!(serve(&ticket, LocalHost::new()?), async {
            Link::remote("w1", arrival.await?).ask::<bool>(Request::AreFree(Vec::new())).await
        });
        assert!(served.is_ok() && asked?);
        let again = serve(&ticket, LocalHost::new()?).await.expect_err("refused");
        assert!(again.to_string().contains("used up"), "{again}");
        other.address = listener.address;
        let foreign = serve(&other.invite()?.0, LocalHost::new()?).await.expect_err("refused");
        assert!(format!("{foreign:#}").contains("certificate"), "{foreign:#}");
        Ok(())
    }
}
