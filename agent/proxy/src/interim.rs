//! Passes interim responses, such as `103 Early Hints`, to a client that speaks HTTP/2.
//!
//! Many HTTP/1 clients take one for the final response (RFC 8297, section 3), so they get only the
//! `100 Continue` that they have asked for.

use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Response, StatusCode};
use tokio::sync::mpsc;

use crate::headers::remove_hop_by_hop;

/// For one request. They are not under flow control, so a slow client's would pile up.
pub(crate) const MAX_INTERIM: usize = 16;

/// An extension of the request.
#[derive(Clone)]
pub(crate) struct InterimSender(mpsc::Sender<Response<()>>);

impl InterimSender {
    pub fn channel() -> (InterimSender, mpsc::Receiver<Response<()>>) {
        let (sender, receiver) = mpsc::channel(MAX_INTERIM);
        (InterimSender(sender), receiver)
    }

    pub fn send(&self, status: StatusCode, mut headers: HeaderMap) {
        remove_hop_by_hop(&mut headers);
        headers.remove(CONTENT_LENGTH);
        let mut response = Response::new(());
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        // The final response does not depend on it.
        let _ = self.0.try_send(response);
    }
}
