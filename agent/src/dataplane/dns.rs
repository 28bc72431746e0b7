//! DNS for the containers: one UDP and one TCP socket inside each namespace, answers from a table.
//!
//! The receiving socket identifies the client, so nothing in the packet needs to be trusted. Other
//! names are forwarded from this host to the container's configured servers, or else to the host's.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_core::net::local::NetnsClient;
use agent_core::net::message::{self, MAX_TCP, Query, QueryError, ResponseCode};
use agent_core::net::names::{NameLookup, NameTable, VipSupport};
use agent_core::net::rules::{DNS_ADDRESS, DNS_PORT};
use arc_swap::ArcSwap;
use model::wire::orders::Orders;
use parking_lot::Mutex;
use rand::seq::SliceRandom as _;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;
use transport::dns::{self, query_tcp, query_udp, read_message, write_message};
use transport::resolve::ResolverSettings;
use transport::staggered::first_success;

use super::netns_dns::NetnsResolver;
use crate::metrics::QUESTIONS;

/// Concurrent forwarded queries of one container, so that it cannot crowd out the others. Further
/// ones fail, and clients retry.
const MAX_FORWARDS: usize = 512;
/// Those of all containers, so that they cannot exhaust the host's ports.
const MAX_HOST_FORWARDS: usize = 4_096;
/// TCP connections of one container.
const MAX_CONNECTIONS: usize = 32;
/// How long one server may take, as in Docker. Clients wait five seconds.
const SERVER_TIMEOUT: Duration = Duration::from_secs(4);
/// The engine tries up to three servers in turn.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(13);
/// The delay before the next server is queried in parallel: three fit into a client's timeout.
const HEAD_START: Duration = Duration::from_millis(1_500);
/// Servers tried for one question.
const MAX_SERVERS: usize = 3;
/// How long a TCP connection may be silent.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Waiting connections of the TCP socket.
const BACKLOG: i32 = 64;

/// State shared by all DNS servers of a host.
#[derive(Debug)]
pub struct DnsContext {
    names: ArcSwap<NameTable>,
    forwards: Semaphore,
    resolv_conf: PathBuf,
    /// When that file was changed, and its servers.
    host_servers: Mutex<(Option<SystemTime>, Vec<SocketAddr>)>,
}

/// The two sockets of one namespace, opened inside it.
#[derive(Debug)]
pub struct DnsSockets {
    pub udp: std::net::UdpSocket,
    pub tcp: std::net::TcpListener,
}

/// The server of one namespace. Dropping it closes the sockets.
#[derive(Debug)]
pub struct DnsServer {
    who: Arc<ArcSwap<DnsClient>>,
    udp: Arc<UdpSocket>,
    tcp: Arc<TcpListener>,
    _tasks: [AbortOnDropHandle<()>; 2],
}

/// The client behind a namespace's sockets.
#[derive(Debug)]
pub struct DnsClient {
    pub netns_client: NetnsClient,
    pub vips: VipSupport,
    pub resolver: NetnsResolver,
}

impl DnsContext {
    /// Knows no name yet.
    #[must_use]
    pub fn new(resolv_conf: PathBuf) -> DnsContext {
        DnsContext {
            names: ArcSwap::from_pointee(NameTable::default()),
            forwards: Semaphore::new(MAX_HOST_FORWARDS),
            resolv_conf,
            host_servers: Mutex::default(),
        }
    }

    /// From now on answers follow `names`.
    pub fn set(&self, names: NameTable) {
        self.names.store(Arc::new(names));
    }

    /// From now on answers follow `new` instead of `old`.
    pub fn follow(&self, old: &Orders, new: &Orders) {
        self.set(self.names.load().after(old, new));
    }

    /// `None`: the query has to be forwarded.
    fn answer(&self, query: &Query, who: &DnsClient, limit: usize) -> Option<Vec<u8>> {
        let name = query.internet_name()?;
        let (kind, answer) = match self.names.load().find(&who.netns_client, who.vips, name) {
            NameLookup::Addresses(mut addresses) => {
                addresses.shuffle(&mut rand::rng());
                ("cluster", query.answer_addresses(&addresses, limit))
            }
            NameLookup::Pointer(name) => ("cluster", query.answer_pointer(&name, limit)),
            NameLookup::Nobody => ("nobody", query.answer_code(ResponseCode::NXDomain)),
            NameLookup::Elsewhere => return None,
        };
        QUESTIONS.add(&[kind], 1);
        Some(answer)
    }

    async fn forward(&self, query: &Query, bytes: &[u8], who: &DnsClient, over: Over) -> Vec<u8> {
        let answer = self.query_upstream(query, bytes, who, over).await;
        QUESTIONS.add(&[if answer.is_some() { "forwarded" } else { "failed" }], 1);
        answer.unwrap_or_else(|| query.answer_code(ResponseCode::ServFail))
    }

    /// `None` if no server could answer.
    async fn query_upstream(
        &self,
        query: &Query,
        bytes: &[u8],
        who: &DnsClient,
        over: Over,
    ) -> Option<Vec<u8>> {
        let _turn = self.forwards.try_acquire().ok()?;
        if who.netns_client.is_standalone {
            let engine = SocketAddr::from((DNS_ADDRESS, dns::PORT));
            let answer = match over {
                Over::Udp => timeout(ENGINE_TIMEOUT, who.resolver.query_udp(engine, bytes)).await,
                Over::Tcp => timeout(ENGINE_TIMEOUT, who.resolver.query_tcp(engine, bytes)).await,
            };
            return answer.ok()?.ok();
        }
        let servers = self.servers(&who.netns_client).into_iter().map(|(address, is_inside)| {
            Upstream { address, inside: is_inside.then_some(&who.resolver) }
        });
        let servers = Vec::from_iter(servers);
        let uses_hosts = who.netns_client.nameservers.is_empty() && !who.netns_client.is_isolated;
        if servers.is_empty() && uses_hosts {
            return Some(query.answer_code(ResponseCode::NXDomain));
        }
        query_in_turn(&servers, query, bytes, over).await
    }

    /// The servers of the host's own resolver, read again when the file changes.
    fn host_servers(&self) -> Vec<SocketAddr> {
        let changed = std::fs::metadata(&self.resolv_conf).and_then(|m| m.modified()).ok();
        let (known, servers) = &mut *self.host_servers.lock();
        if changed.is_none() || *known != changed {
            let text = std::fs::read_to_string(&self.resolv_conf).unwrap_or_default();
            *servers = ResolverSettings::read(&text).servers;
            *known = changed;
        }
        servers.clone()
    }

    /// The upstream servers of the client's container, each with whether it is on its networks.
    fn servers(&self, client: &NetnsClient) -> Vec<(SocketAddr, bool)> {
        let names = self.names.load();
        let servers = if client.nameservers.is_empty() {
            self.host_servers()
        } else {
            client.nameservers.iter().map(|ip| SocketAddr::new(*ip, dns::PORT)).collect()
        };
        let servers = servers.into_iter().map(|address| {
            // As in Docker, a loopback address that the container names is its own.
            let is_near = address.ip().is_loopback() && address.ip() != DNS_ADDRESS
                || matches!(address.ip(), IpAddr::V4(ip) if names.is_near(client, ip));
            // The host's own servers are not in the cluster, whatever their addresses.
            (address, is_near && !client.nameservers.is_empty())
        });
        // A name is data too: it may leave for a server on the container's own networks only.
        servers.filter(|(_, is_inside)| !client.is_isolated || *is_inside).collect()
    }
}

#[derive(Clone, Copy)]
struct Upstream<'a> {
    address: SocketAddr,
    /// Set for a server on the container's networks, to which the host has no route.
    inside: Option<&'a NetnsResolver>,
}

/// The first usable response of any server.
async fn query_in_turn(
    servers: &[Upstream<'_>],
    query: &Query,
    bytes: &[u8],
    over: Over,
) -> Option<Vec<u8>> {
    let servers = servers.iter().take(MAX_SERVERS);
    let attempts = servers.map(|server| query_one(*server, bytes, over)).collect();
    let answer = first_success(attempts, HEAD_START).await.ok()?;
    let fits = over == Over::Tcp || answer.len() <= query.udp_limit();
    Some(if fits { answer } else { message::truncate(&answer) })
}

/// A server's response, unless it reports a failure.
async fn query_one(upstream: Upstream<'_>, bytes: &[u8], over: Over) -> Result<Vec<u8>, NoAnswer> {
    let is_answer = |answer: &[u8]| message::answers(answer, bytes);
    let server = upstream.address;
    let asked = async {
        match (upstream.inside, over) {
            (None, Over::Udp) => query_udp(server, bytes, is_answer).await,
            (None, Over::Tcp) => query_tcp(server, bytes, is_answer).await,
            (Some(inside), Over::Udp) => inside.query_udp(server, bytes).await,
            (Some(inside), Over::Tcp) => inside.query_tcp(server, bytes).await,
        }
    };
    match timeout(SERVER_TIMEOUT, asked).await {
        Ok(Ok(answer)) if is_answer(&answer) && !message::is_failure(&answer) => return Ok(answer),
        Ok(Ok(_)) => debug!(%server, "a DNS server failed or refused"),
        Ok(Err(error)) => debug!(%server, %error, "a DNS server did not answer"),
        Err(_) => debug!(%server, "a DNS server timed out"),
    }
    Err(NoAnswer)
}

/// A server failed; this has been logged.
struct NoAnswer;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Over {
    Udp,
    Tcp,
}

/// Opens the sockets in the namespace of the calling thread.
///
/// # Errors
/// When the loopback link is not up yet or the port is in use.
pub fn open() -> io::Result<DnsSockets> {
    let address: SocketAddr = (DNS_ADDRESS, DNS_PORT).into();
    let udp = std::net::UdpSocket::bind(address)?;
    udp.set_nonblocking(true)?;
    let tcp = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), Some(Protocol::TCP))?;
    tcp.set_reuse_address(true)?;
    tcp.bind(&address.into())?;
    tcp.listen(BACKLOG)?;
    Ok(DnsSockets { udp, tcp: tcp.into() })
}

impl DnsServer {
    /// Serves a namespace.
    ///
    /// # Errors
    /// When the runtime cannot take the sockets.
    pub fn start(
        directory: Arc<DnsContext>,
        sockets: DnsSockets,
        who: DnsClient,
    ) -> io::Result<DnsServer> {
        let who = Arc::new(ArcSwap::from_pointee(who));
        let udp = Arc::new(UdpSocket::from_std(sockets.udp)?);
        let tcp = Arc::new(TcpListener::from_std(sockets.tcp)?);
        let tasks = [
            tokio::spawn(serve_udp(directory.clone(), udp.clone(), who.clone())),
            tokio::spawn(serve_tcp(directory, tcp.clone(), who.clone())),
        ];
        Ok(DnsServer { who, udp, tcp, _tasks: tasks.map(AbortOnDropHandle::new) })
    }

    /// The container's networks or servers changed.
    pub fn set(&self, who: DnsClient) {
        self.who.store(Arc::new(who));
    }

    /// Duplicates of the two sockets, for handover to another process.
    ///
    /// # Errors
    /// When this process has too many files open.
    pub fn sockets(&self) -> io::Result<[OwnedFd; 2]> {
        use std::os::fd::AsFd;
        Ok([self.udp.as_fd().try_clone_to_owned()?, self.tcp.as_fd().try_clone_to_owned()?])
    }
}

async fn serve_udp(
    directory: Arc<DnsContext>,
    socket: Arc<UdpSocket>,
    who: Arc<ArcSwap<DnsClient>>,
) {
    let mut buffer = vec![0; MAX_TCP];
    let forwards = Arc::new(Semaphore::new(MAX_FORWARDS));
    loop {
        let (length, client) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            // An earlier answer could not be delivered: nothing of this socket is broken.
            Err(error) => {
                debug!(%error, "cannot receive a DNS query");
                tokio::task::yield_now().await;
                continue;
            }
        };
        let bytes = &buffer[..length];
        let query = match Query::read(bytes) {
            Ok(query) => query,
            Err(QueryError::Silent) => continue,
            Err(QueryError::Code { id, code }) => {
                // Another opcode: each container's gate sends one to check that DNS is ready.
                if code != ResponseCode::NotImp {
                    QUESTIONS.add(&["refused"], 1);
                } else if !who.load().netns_client.may_start() {
                    continue;
                }
                let _ = socket.send_to(&message::refuse(id, code), client).await;
                continue;
            }
        };
        let netns_client = who.load_full();
        if let Some(answer) = directory.answer(&query, &netns_client, query.udp_limit()) {
            let _ = socket.send_to(&answer, client).await;
            continue;
        }
        let Ok(permit) = forwards.clone().try_acquire_owned() else {
            QUESTIONS.add(&["failed"], 1);
            let _ = socket.send_to(&query.answer_code(ResponseCode::ServFail), client).await;
            continue;
        };
        let (directory, socket, bytes) = (directory.clone(), socket.clone(), bytes.to_vec());
        tokio::spawn(async move {
            let _permit = permit;
            let answer = directory.forward(&query, &bytes, &netns_client, Over::Udp).await;
            let _ = socket.send_to(&answer, client).await;
        });
    }
}

async fn serve_tcp(
    directory: Arc<DnsContext>,
    listener: Arc<TcpListener>,
    who: Arc<ArcSwap<DnsClient>>,
) {
    let places = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(place) = places.clone().acquire_owned().await {
        let (stream, _) = transport::accept("DNS", || listener.accept()).await;
        let (directory, who) = (directory.clone(), who.clone());
        tokio::spawn(async move {
            let _place = place;
            // Ends on disconnect or idle timeout; neither is worth logging.
            let _ = serve_connection(&directory, stream, &who).await;
        });
    }
}

async fn serve_connection(
    directory: &DnsContext,
    mut stream: TcpStream,
    who: &ArcSwap<DnsClient>,
) -> io::Result<()> {
    loop {
        let bytes = timeout(IDLE_TIMEOUT, read_message(&mut stream)).await??;
        let answer = match Query::read(&bytes) {
            Err(QueryError::Silent) => return Ok(()),
            Err(QueryError::Code { id, code }) => message::refuse(id, code),
            Ok(query) => {
                let netns_client = who.load_full();
                match directory.answer(&query, &netns_client, MAX_TCP) {
                    Some(answer) => answer,
                    None => directory.forward(&query, &bytes, &netns_client, Over::Tcp).await,
                }
            }
        };
        timeout(IDLE_TIMEOUT, write_message(&mut stream, &answer)).await??;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use model::NetworkId;
    use tokio::task::JoinHandle;

    use super::*;

    /// A question for `example.org`'s addresses.
    const QUESTION: &[u8] =
        b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x07example\x03org\x00\x00\x01\x00\x01";

    /// A server that echoes every query as a response with this code; `None`: it never responds.
    async fn server(code: Option<u8>) -> (SocketAddr, JoinHandle<()>) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
        let address = socket.local_addr().expect("an address");
        let task = tokio::spawn(async move {
            let mut buffer = [0; 512];
            loop {
                let (length, client) = socket.recv_from(&mut buffer).await.expect("a question");
                let Some(code) = code else { continue };
                buffer[2] |= 0x80;
                buffer[3] = code;
                socket.send_to(&buffer[..length], client).await.expect("sent");
            }
        });
        (address, task)
    }

    #[tokio::test]
    async fn a_server_that_fails_refuses_or_is_silent_leads_to_the_next() {
        let query = Query::read(QUESTION).expect("a question");
        for (codes, expected) in [
            (&[Some(5), Some(2), Some(0)][..], Some(0)),
            (&[None, Some(0)], Some(0)),
            (&[Some(3), Some(0)], Some(3)),
            (&[Some(2)], None),
        ] {
            let mut servers = Vec::new();
            let mut tasks = Vec::new();
            for code in codes {
                let (address, task) = server(*code).await;
                servers.push(Upstream { address, inside: None });
                tasks.push(task);
            }
            let answer = query_in_turn(&servers, &query, QUESTION, Over::Udp).await;
            assert_eq!(answer.map(|answer| answer[3]), expected, "{codes:?}");
            tasks.iter().for_each(JoinHandle::abort);
        }
    }

    #[test]
    fn an_isolated_container_asks_only_servers_on_its_networks() {
        let network = NetworkId::default();
        let mut orders = Orders::default();
        let order: model::wire::orders::NetworkOrder = serde_json::from_value(serde_json::json!({
            "id": network, "name": "back", "vni": 1, "subnet": {"address": "10.1.0.0", "prefix": 24},
            "gateway": "10.1.0.1", "internal": true, "attachable": false, "encrypted": false,
            "options": {}, "labels": {}, "members": {"tasks": {}, "gateways": {}},
        }))
        .expect("a network");
        orders.networks = BTreeMap::from([(network, order)]);
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "nameserver 192.0.2.53\n").expect("written");
        let directory = DnsContext::new(file.path().to_owned());
        directory.set(NameTable::new(&orders));
        let mut netns_client = NetnsClient { networks: vec![network], ..NetnsClient::default() };
        let asked = |netns_client: &NetnsClient| {
            directory.servers(netns_client).iter().map(|s| s.0.ip().to_string()).collect::<Vec<_>>()
        };
        assert_eq!(asked(&netns_client), ["192.0.2.53"]);
        netns_client.is_isolated = true;
        assert!(asked(&netns_client).is_empty());
        netns_client.nameservers =
            ["10.1.0.9", "9.9.9.9"].map(|ip| ip.parse().expect("an ip")).into();
        assert_eq!(asked(&netns_client), ["10.1.0.9"]);
    }
}
