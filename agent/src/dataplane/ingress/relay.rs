//! Accepts connections that other agents relay to tasks on this node.

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use agent_core::net::relay::{HEADER, RelayHeader, RelayStatus};
use agent_core::net::routes::{BackendLocation, IngressBackend, Transport};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tracing::debug;

use super::{IngressShared, dial, drain, pump, udp};

/// The timeout for receiving the relay header.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Takes connections until it is stopped.
pub async fn serve(shared: Arc<IngressShared>, listener: TcpListener) {
    while let Ok(place) = shared.places.clone().acquire_owned().await {
        let (stream, _) = transport::accept("relay", || listener.accept()).await;
        let shared = shared.clone();
        tokio::spawn(async move {
            let _place = place;
            if let Err(error) = relay(&shared, stream).await {
                debug!(%error, "a relayed connection ended early");
            }
        });
    }
}

/// The request in a header and its task, if it is authentic and allowed.
///
/// # Errors
/// The status to respond with.
pub fn authorize(
    shared: &IngressShared,
    bytes: &[u8; HEADER],
    from: IpAddr,
) -> Result<(RelayHeader, IngressBackend), RelayStatus> {
    let identity = shared.identity.load();
    let header = bytes
        .split_first_chunk()
        .filter(|(signed, code)| dial::is_signed(&identity.relay_key, signed, code))
        .and_then(|(signed, _)| RelayHeader::read(signed))
        .ok_or(RelayStatus::Denied)?;
    let routes = shared.routes.load();
    let way = routes.relay_to(header.task, (header.mode.transport(), header.port));
    let way = way.filter(|_| routes.admits(header.task, from));
    let way = way.filter(|_| header.node == identity.node).ok_or(RelayStatus::NoTask)?;
    let place = BackendLocation::Here(way);
    Ok((header, IngressBackend { task: header.task, place, port: header.port }))
}

async fn relay(shared: &IngressShared, mut stream: TcpStream) -> io::Result<()> {
    dial::prepare(&stream)?;
    let mut bytes = [0; HEADER];
    timeout(HEADER_TIMEOUT, stream.read_exact(&mut bytes)).await??;
    let (header, target) = match authorize(shared, &bytes, stream.peer_addr()?.ip()) {
        Ok(authorized) => authorized,
        Err(status) => return stream.write_u8(status as u8).await,
    };
    if header.mode.transport() == Transport::Udp {
        stream.write_u8(RelayStatus::Connected as u8).await?;
        return udp::serve_relayed(shared, &header, stream).await;
    }
    let mut guard = shared.connections.open(header.task);
    match dial::tcp(shared, &target, header.client).await {
        Ok(task) => {
            stream.write_u8(RelayStatus::Connected as u8).await?;
            let socket = SockRef::from(&stream).try_clone()?;
            let mut pump = pin!(pump::both_ways(stream, task));
            tokio::select! {
                () = &mut pump => return Ok(()),
                () = drain::abandoned(&mut guard, &socket) => drop(guard),
            }
            pump.await;
            Ok(())
        }
        Err(error) => {
            debug!(task = %header.task, %error, "cannot reach a task");
            stream.write_u8(RelayStatus::Refused as u8).await
        }
    }
}
