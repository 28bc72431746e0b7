//! Reaches other nodes through the leader, which allows only what the operation needs.

use std::io;

use futures_util::TryStreamExt as _;
use http::StatusCode;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use model::wire::volumes::RELAY;
use tokio::io::{AsyncBufRead, AsyncRead};
use tokio_util::io::{ReaderStream, StreamReader};
use transport::client::{HttpBody, read};

use super::Context;
use super::error::{Result, transient};
use crate::transport::connection::{post, refusal};

const CHUNK: usize = 64 << 10;
const MAX_REFUSAL: usize = 4_096;

/// `None` if no node has what is asked for.
pub(super) async fn open(
    context: &Context,
    operation: u64,
    what: &str,
    body: HttpBody,
) -> Result<Option<Incoming>> {
    let mut leader =
        context.leader.connect().await.ok_or_else(|| transient("there is no leader"))??;
    let response = leader.send(post(&format!("{RELAY}/{operation}/{what}"), body)).await?;
    match response.status() {
        StatusCode::OK => Ok(Some(response.into_body())),
        StatusCode::NO_CONTENT => Ok(None),
        status => {
            Err(refusal(status, &read(response.into_body(), MAX_REFUSAL).await.unwrap_or_default())
                .into())
        }
    }
}

pub(super) fn body_of(reader: impl AsyncRead + Send + Sync + 'static) -> HttpBody {
    let frames = ReaderStream::with_capacity(reader, CHUNK).map_ok(Frame::data);
    BodyExt::boxed(StreamBody::new(frames.map_err(Into::into)))
}

pub(super) fn reader_of(body: Incoming) -> impl AsyncBufRead + Unpin {
    StreamReader::new(body.into_data_stream().map_err(io::Error::other))
}
