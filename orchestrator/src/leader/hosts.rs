//! Probes the hosts of other managers whose agents have not connected.
//!
//! A running host's kernel responds to a connection attempt regardless of its processes. Only
//! managers are probed, because only their port is known not to be firewalled.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::join_all;
use model::NodeId;
use tokio::time::timeout;
use transport::resolve::connect;

/// How long a host may take. TCP sends a lost first packet again after one second.
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_200);

/// The interval between probes of the same hosts.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(300);

/// Whether each of these hosts answers after `delay`.
pub(super) async fn probe(managers: Vec<(NodeId, String)>, delay: Duration) -> Vec<(NodeId, bool)> {
    tokio::time::sleep(delay).await;
    let asked = managers.into_iter().map(|(node, address)| async move {
        let answers = match timeout(PROBE_TIMEOUT, connect(&address)).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
            Err(_) => false,
        };
        (node, answers)
    });
    join_all(asked).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Id;

    #[tokio::test]
    async fn a_host_answers_also_where_nobody_listens() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let node = NodeId(Id(1));
        assert_eq!(probe(vec![(node, address.clone())], Duration::ZERO).await, [(node, true)]);
        drop(listener);
        assert_eq!(probe(vec![(node, address)], Duration::ZERO).await, [(node, true)]);
    }
}
