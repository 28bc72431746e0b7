//! Connects the HTTP proxy to tasks, the same way as published ports.

use std::io;
use std::sync::Weak;

use agent_core::net::relay::NO_CLIENT;
use agent_core::net::routes::IngressBackend;
use futures_util::future::BoxFuture;
use tokio_util::io::InspectReader;
use transport::Connection;

use super::{IngressShared, dial};

pub(super) struct TaskDialer(pub Weak<IngressShared>);

impl http_proxy::Dialer for TaskDialer {
    fn dial<'a>(
        &'a self,
        backend: &'a IngressBackend,
    ) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            let shared = self.0.upgrade().ok_or(io::ErrorKind::NotConnected)?;
            let guard = shared.connections.open(backend.task);
            let stream = dial::tcp(&shared, backend, NO_CLIENT).await?;
            // The stream owns the guard, so the connection counts for as long as it is open.
            let stream = InspectReader::new(stream, move |_| {
                let _owned = &guard;
            });
            Ok(Box::new(stream) as _)
        })
    }
}
