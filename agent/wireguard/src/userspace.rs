//! Runs a gotatun device on a thread of its own, where no other work delays its packets.

use std::fs::File;
use std::io;
use std::thread::JoinHandle;

use gotatun::device::Peer;
use ipnetwork::IpNetwork;
use socket2::Socket;
use tokio::sync::{mpsc, oneshot};
use tracing::subscriber::{NoSubscriber, with_default};

use crate::tun::{self, Tun};
use crate::udp::{self, Udp};
use crate::{Endpoints, PeerChange, Settings};

type Running = gotatun::device::Device<(Udp, Tun, Tun)>;

pub(crate) struct Device {
    requests: mpsc::Sender<Request>,
    thread: JoinHandle<()>,
}

enum Request {
    Change(PeerChange, oneshot::Sender<()>),
    Endpoints(oneshot::Sender<Endpoints>),
}

impl Device {
    pub(crate) fn open(settings: Settings) -> io::Result<Device> {
        let (socket, file) = (udp::bind(settings.port)?, tun::open(&settings.name)?);
        let (requests, receiver) = mpsc::channel(1);
        let thread = std::thread::Builder::new().name(settings.name.clone()).spawn(move || {
            // The library logs an error for each packet to a peer without an endpoint.
            let outcome = with_default(NoSubscriber::new(), || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                runtime.block_on(run(&settings, socket, file, receiver))
            });
            if let Err(error) = outcome {
                tracing::warn!(%error, device = settings.name, "WireGuard has stopped");
            }
        })?;
        Ok(Device { requests, thread })
    }

    pub(crate) async fn change(&self, change: PeerChange) -> io::Result<()> {
        self.request(|done| Request::Change(change, done)).await
    }

    pub(crate) async fn endpoints(&self) -> io::Result<Endpoints> {
        self.request(Request::Endpoints).await
    }

    pub(crate) async fn close(self) {
        drop(self.requests);
        // A thread that has panicked has closed its files too.
        let _ = tokio::task::spawn_blocking(|| self.thread.join()).await;
    }

    async fn request<T>(&self, make: impl FnOnce(oneshot::Sender<T>) -> Request) -> io::Result<T> {
        let (done, response) = oneshot::channel();
        // If the send fails, waiting for the response fails too.
        let _ = self.requests.send(make(done)).await;
        response.await.map_err(|_| io::Error::other("the device has stopped"))
    }
}

async fn run(
    settings: &Settings,
    socket: Socket,
    file: File,
    mut requests: mpsc::Receiver<Request>,
) -> io::Result<()> {
    let builder =
        gotatun::device::build().with_udp(Udp::new(socket)?).with_ip(Tun::new(file, settings.mtu)?);
    let mut device = builder.build().await.map_err(io::Error::other)?;
    // This starts it. The builder would only start a device that has peers.
    device.set_private_key(settings.key.secret.clone()).await.map_err(io::Error::other)?;
    loop {
        let request = tokio::select! {
            request = requests.recv() => request,
            () = device.wait() => return Err(io::Error::other("its link or its socket has failed")),
        };
        match request {
            Some(Request::Change(change, done)) => {
                apply(&mut device, change).await.map_err(io::Error::other)?;
                let _ = done.send(());
            }
            Some(Request::Endpoints(done)) => {
                let peers = device.peers().await.into_iter().map(|it| {
                    (it.peer.public_key.to_bytes(), (it.peer.endpoint, it.stats.tx_bytes as u64))
                });
                let _ = done.send(peers.collect());
            }
            None => {
                device.stop().await;
                return Ok(());
            }
        }
    }
}

async fn apply(device: &mut Running, change: PeerChange) -> Result<bool, gotatun::device::Error> {
    match change {
        PeerChange::Remove(key) => device.remove_peer(&key.into()).await,
        PeerChange::Set { key, allowed, endpoint } => {
            let allowed = allowed
                .into_iter()
                .flat_map(|(address, prefix)| IpNetwork::new(address.into(), prefix));
            // Does nothing if the peer exists.
            device.add_peer(Peer::new(key.into())).await?;
            device
                .modify_peer(&key.into(), |peer| {
                    peer.clear_allowed_ips();
                    peer.add_allowed_ips(allowed);
                    if endpoint.is_some() {
                        peer.set_endpoint(endpoint);
                    }
                })
                .await
        }
    }
}
