//! The protocol between the agent and its data plane, over a Unix socket.
//!
//! An agent talks to a data plane of its own build only, so frames may change from version to
//! version. Only the handshake must stay stable, because versions meet during an upgrade: `Watch`
//! is answered with `Hello`, by which an agent recognises another build, and `HandOver` with the
//! sockets ([`super::handover`]).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use agent_core::net::LocalContainer;
use agent_core::net::routes::{PublishedPort, Transport};
use model::object::{ClosedPort, Revision};
use model::spec::Protocol;
use model::wire::access_log::{AccessLogQuery, NodeAccessLog};
use model::wire::frame::{Decoder, encode};
use model::wire::mesh::MeshReport;
use model::wire::orders::{Fence, MapDelta, NetworkOrder, Orders, OrdersDelta};
use model::wire::traffic::NodeTraffic;
use model::{NodeId, ServiceId, TaskId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

/// To a data plane.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToDataPlane {
    /// An agent's first frame: requests a hello, then a stream of status updates.
    Watch,
    /// A metrics client's first frame: requests the metrics once.
    Measure,
    /// A first frame: requests the counters of the HTTP ingress once.
    Traffic,
    /// A first frame: searches the access log once.
    AccessLog(Box<AccessLogQuery>),
    /// A first frame: the connection is closed when the ingress has none to this task.
    Drain(TaskId),
    /// First, from a successor: send every socket over this connection and take nothing new.
    HandOver,
    /// All orders, without configs, and with only the secrets of the HTTP ingress.
    Snapshot(Box<Orders>),
    /// The changes since the last orders sent.
    Delta(Box<OrdersDelta>),
    /// All containers of tasks that run on this host.
    Local(Arc<Vec<LocalContainer>>),
    /// Create a network's bridge and tunnel now.
    Ensure { number: u64, network: Box<NetworkOrder> },
    /// Remove everything from the kernel.
    Clear { number: u64 },
    /// Exit and leave the kernel state in place.
    Stop,
}

/// To an agent.
#[derive(Debug, Serialize, Deserialize)]
pub enum FromDataPlane {
    /// First: which program this is.
    Hello {
        build: String,
    },
    /// A page of metrics.
    Measured(String),
    Traffic(NodeTraffic),
    AccessLog(NodeAccessLog),
    Awaited(BTreeSet<ServiceId>),
    Applied(Revision),
    PortErrors(Vec<PortError>),
    Silent(BTreeSet<NodeId>),
    Mesh(Option<MeshReport>),
    /// A delta did not start where the orders are: a snapshot is needed.
    Gap,
    /// Returns the network's MTU.
    Ensured {
        number: u64,
        outcome: Result<u32, String>,
    },
    Cleared {
        number: u64,
        outcome: Result<(), String>,
    },
}

/// The frame that brings a data plane up to date, if any: a delta or the full orders.
#[must_use]
pub fn news(sent: Option<&Orders>, now: &Orders) -> Option<ToDataPlane> {
    // No manager has sent orders yet, so the data plane keeps its current ones.
    if now.fence == Fence::default() {
        return None;
    }
    let Some(sent) = sent else {
        let mut orders = now.clone();
        orders.secrets.retain(|_, secret| secret.ingress.is_some());
        orders.configs.clear();
        orders.tasks.values_mut().for_each(|task| task.registry_auth = None);
        return Some(ToDataPlane::Snapshot(Box::new(orders)));
    };
    let mut delta = sent.delta_to(now);
    let MapDelta { set, gone } = &mut delta.secrets;
    gone.extend(set.extract_if(.., |_, secret| secret.ingress.is_none()).map(|(id, _)| id));
    delta.configs = MapDelta::default();
    delta.tasks.set.values_mut().for_each(|task| task.registry_auth = None);
    let is_news = delta.from != delta.to || !delta.is_empty();
    is_news.then(|| ToDataPlane::Delta(Box::new(delta)))
}

/// A port that could not be opened on this node. All others serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortError {
    /// Absent: the relay for connections from other nodes.
    pub port: Option<PublishedPort>,
    pub service: String,
    pub message: String,
}

/// The report for managers: each published port once, whichever version of IP it is closed for.
#[must_use]
pub fn closed_ports(errors: &[PortError]) -> Vec<ClosedPort> {
    let mut closed = BTreeMap::new();
    for error in errors {
        let Some(port) = error.port else { continue };
        let protocol = match port.transport {
            Transport::Tcp => Protocol::Tcp,
            Transport::Udp => Protocol::Udp,
        };
        // Without the system's number, as `(os error 98)`.
        let why = error.message.split(" (os error").next().unwrap_or_default();
        closed.entry((port.port, protocol)).or_insert_with(|| why.to_owned());
    }
    let closed = closed.into_iter();
    closed.map(|((port, protocol), why)| ClosedPort { protocol, port, why }).collect()
}

/// One end of the connection; `T` is the incoming frame type.
#[derive(Debug)]
pub struct FramedSocket<T> {
    stream: UnixStream,
    decoder: Decoder<T>,
    buffer: Vec<u8>,
}

impl<T: DeserializeOwned> FramedSocket<T> {
    #[must_use]
    pub fn new(stream: UnixStream) -> FramedSocket<T> {
        FramedSocket { stream, decoder: Decoder::default(), buffer: Vec::with_capacity(64 << 10) }
    }

    /// The next frame; `None` when the other side has closed. Cancel safe.
    ///
    /// # Errors
    /// When the other side is lost or sends something else.
    pub async fn receive(&mut self) -> io::Result<Option<T>> {
        loop {
            if let Some(frame) = self.decoder.next_frame().map_err(io::Error::other)? {
                return Ok(Some(frame));
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Ok(None);
            }
            self.decoder.push(&self.buffer);
            self.buffer.clear();
        }
    }

    /// # Errors
    /// When the other side is lost.
    pub async fn send<F: Serialize>(&mut self, frame: &F) -> io::Result<()> {
        self.stream.write_all(&encode(frame).map_err(io::Error::other)?).await
    }

    /// The stream, for sockets to be passed over it.
    ///
    /// # Errors
    /// The socket cannot be detached from the runtime.
    pub fn into_blocking(self) -> io::Result<std::os::unix::net::UnixStream> {
        let stream = self.stream.into_std()?;
        stream.set_nonblocking(false)?;
        Ok(stream)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::dataplane::Desired;
    use crate::orders::tests::history;

    #[tokio::test]
    async fn a_conversation_begins_as_it_does_in_every_version() {
        let (one, mut other) = UnixStream::pair().expect("a pair");
        let mut connection = FramedSocket::<FromDataPlane>::new(one);
        for (frame, expected) in [
            (ToDataPlane::Watch, &b"\0\0\0\x07\"Watch\""[..]),
            (ToDataPlane::HandOver, b"\0\0\0\x0a\"HandOver\""),
        ] {
            connection.send(&frame).await.expect("sent");
            let mut bytes = vec![0; expected.len()];
            other.read_exact(&mut bytes).await.expect("received");
            assert_eq!(bytes, expected);
        }
        other.write_all(b"\0\0\0\x17{\"Hello\":{\"build\":\"7\"}}").await.expect("sent");
        let hello = connection.receive().await.expect("a frame");
        assert!(matches!(hello, Some(FromDataPlane::Hello { build }) if build == "7"));
        drop(other);
        assert!(connection.receive().await.expect("closed").is_none());
    }

    proptest! {
        #[test]
        fn a_data_plane_that_is_sent_changes_has_all_orders(
            history in history(),
            lost in any::<u16>(),
        ) {
            let mut there = Desired::default();
            let mut sent: Option<&Orders> = None;
            for (step, now) in history.iter().enumerate() {
                if lost >> (step % 16) & 1 == 1 {
                    // Another agent has spoken meanwhile.
                    there = Desired::default();
                }
                match news(sent, now) {
                    Some(ToDataPlane::Delta(delta)) if !there.follow((*delta).clone()) => {
                        let Some(ToDataPlane::Snapshot(whole)) = news(None, now) else {
                            return Err(TestCaseError::fail("no snapshot after a gap"));
                        };
                        there.orders = Arc::new(*whole);
                    }
                    Some(ToDataPlane::Snapshot(whole)) => there.orders = Arc::new(*whole),
                    Some(_) => {}
                    None => continue,
                }
                sent = Some(now);
                let public = Orders { secrets: BTreeMap::new(), ..Orders::clone(now) };
                prop_assert_eq!(&*there.orders, &public);
            }
        }
    }

    #[test]
    fn a_port_that_is_closed_for_both_versions_of_ip_is_reported_once() {
        let error = |port, message: &str| PortError {
            port,
            service: "web".to_owned(),
            message: message.to_owned(),
        };
        let port = PublishedPort { transport: Transport::Tcp, port: 80 };
        let errors = [
            error(Some(port), "Address in use (os error 98)"),
            error(Some(port), "Address in use (os error 98)"),
            error(None, "no relay"),
        ];
        let closed = ClosedPort { protocol: Protocol::Tcp, port: 80, why: "Address in use".into() };
        assert_eq!(closed_ports(&errors), [closed]);
    }
}
