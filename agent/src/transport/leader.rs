//! Connections to the manager with which the node has its session.

use std::sync::Arc;

use rustls::ClientConfig;

use super::{ConnectionError, ManagerConnection};

/// The leader's address, and this node's credentials.
type Route = (String, Arc<ClientConfig>);

/// Follows the session. The default one knows no leader.
#[derive(Clone)]
pub struct LeaderLink(Arc<dyn Fn() -> Option<Route> + Send + Sync>);

impl Default for LeaderLink {
    fn default() -> LeaderLink {
        LeaderLink::new(|| None)
    }
}

impl LeaderLink {
    pub(crate) fn new(route: impl Fn() -> Option<Route> + Send + Sync + 'static) -> LeaderLink {
        LeaderLink(Arc::new(route))
    }

    /// `None` while there is no session.
    pub(crate) async fn connect(&self) -> Option<Result<ManagerConnection, ConnectionError>> {
        let (address, tls) = (self.0)()?;
        Some(ManagerConnection::open(&address, tls).await)
    }
}
