//! The HTTP proxy's listener inside a container, for requests to other services.
//!
//! The listener identifies the caller, so a container reaches only the services on its networks. It
//! is not handed over: a successor opens its own, and the container's rules switch to that.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use agent_core::net::rules::DNS_ADDRESS;
use model::ServiceId;
use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::dataplane::ingress::{IngressShared, dial};

/// Of one container, so that it cannot use up those of the node.
const MAX_CONNECTIONS: u16 = 4_096;
/// How long a successor may take to load its rules.
const HANDOVER_PERIOD: Duration = Duration::from_secs(30);

type Services = BTreeMap<SocketAddrV4, ServiceId>;

/// Accepts connections until it is dropped. Open ones continue.
#[derive(Debug)]
pub struct ProxyListener {
    pub address: SocketAddrV4,
    services: watch::Sender<Services>,
    ingress: Arc<IngressShared>,
    _accepting: AbortOnDropHandle<()>,
}

/// Listens on a free port in the namespace of the calling thread.
pub fn open() -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddrV4::new(DNS_ADDRESS, 0).into())?;
    socket.listen(MAX_CONNECTIONS.into())?;
    Ok(socket)
}

impl ProxyListener {
    pub fn start(ingress: Arc<IngressShared>, socket: Socket) -> io::Result<ProxyListener> {
        let listener = TcpListener::from_std(socket.into())?;
        let address = SocketAddrV4::new(DNS_ADDRESS, listener.local_addr()?.port());
        let (services, callable) = watch::channel(Services::new());
        let _accepting =
            AbortOnDropHandle::new(tokio::spawn(accept(ingress.clone(), listener, callable)));
        Ok(ProxyListener { address, services, ingress, _accepting })
    }

    /// Sets the services that the container may call.
    pub fn set(&self, services: &Services) {
        self.services.send_replace(services.clone());
    }

    /// Goes on accepting for a while, and keeps the process alive like a connection.
    pub fn retire(self) {
        tokio::spawn(async move {
            let listener = self;
            let _place = listener.ingress.places.try_acquire();
            sleep(HANDOVER_PERIOD).await;
        });
    }
}

async fn accept(
    ingress: Arc<IngressShared>,
    listener: TcpListener,
    services: watch::Receiver<Services>,
) {
    let own_places = Arc::new(Semaphore::new(MAX_CONNECTIONS.into()));
    while let Ok(own_place) = own_places.clone().acquire_owned().await {
        let (stream, peer): (_, SocketAddr) =
            transport::accept("a container's proxy", || listener.accept()).await;
        let called =
            SockRef::from(&stream).original_dst_v4().ok().and_then(|it| it.as_socket_ipv4());
        let target = called.and_then(|it| Some((*services.borrow().get(&it)?, it.port())));
        let Some(target) = target.filter(|_| dial::prepare(&stream).is_ok()) else { continue };
        let Ok(place) = ingress.places.clone().acquire_owned().await else { return };
        let proxy = ingress.http.clone();
        tokio::spawn(async move {
            let _places = (own_place, place);
            Box::pin(proxy.serve_internal(Box::new(stream), peer.ip(), target)).await;
        });
    }
}
