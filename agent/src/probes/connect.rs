//! Connects to a task from inside its own network namespace.
//!
//! No packet leaves the namespace, so a probe reaches nothing else, and depends neither on the data
//! plane nor on the host's firewall.

use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::path::Path;

use agent_core::net::LocalContainer;
use agent_core::probes::ProbeOutcome;
use tokio::net::{TcpSocket, TcpStream};

use crate::dataplane::kernel::netns::{Netns, Threads};

/// A container to probe.
pub(super) struct Target {
    pub container: LocalContainer,
    /// Its addresses on the cluster's networks.
    pub addresses: Vec<Ipv4Addr>,
    pub threads: Threads,
}

/// A socket for each address of a task, loopback first: some programs listen on only one of them.
pub(super) struct Sockets(Vec<(Ipv4Addr, TcpSocket)>);

impl Target {
    pub(super) async fn sockets(&self) -> io::Result<Sockets> {
        let own = self.addresses.iter().copied().chain(self.container.engine_address);
        let addresses: Vec<Ipv4Addr> = [Ipv4Addr::LOCALHOST].into_iter().chain(own).collect();
        self.sockets_for(addresses).await
    }

    pub(super) async fn sockets_for(&self, addresses: Vec<Ipv4Addr>) -> io::Result<Sockets> {
        let open = move || {
            let sockets = addresses.into_iter().map(|address| Ok((address, TcpSocket::new_v4()?)));
            sockets.collect::<io::Result<_>>().map(Sockets)
        };
        self.inside(open).await
    }

    /// Does `work` in the container's network namespace.
    pub(super) async fn inside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        match &self.container.netns {
            _ if self.container.host_network => work(),
            // Opened each time: a namespace that is held open outlives its container.
            Some(path) => self.threads.inside(&Netns::open(Path::new(path))?, work).await,
            None => Err(io::Error::other("it has none of its own")),
        }
    }
}

impl Sockets {
    /// Connects to the first address that does not refuse.
    pub(super) async fn connect(self, port: u16) -> Result<TcpStream, ProbeOutcome> {
        for (address, socket) in self.0 {
            let fault = |error| ProbeOutcome::Fault(format!("cannot use {address}: {error}"));
            // Fails for an address that the task has lost, which would be routed elsewhere.
            socket.bind((address, 0).into()).map_err(fault)?;
            if socket.local_addr().map_err(fault)?.port() == port {
                // The port was free, and the socket would connect to itself.
                continue;
            }
            match socket.connect((address, port).into()).await {
                Ok(stream) => return Ok(stream),
                Err(error) => match error.kind() {
                    ErrorKind::ConnectionRefused => {}
                    kind @ (ErrorKind::ConnectionReset | ErrorKind::TimedOut) => {
                        return Err(ProbeOutcome::Failed(kind.to_string()));
                    }
                    _ => return Err(fault(error)),
                },
            }
        }
        Err(ProbeOutcome::Failed(String::from("connection refused")))
    }
}
