//! Reads the API's streams: lines of JSON, pages, and Docker's frames of standard output and error.

use bytes::{Buf as _, Bytes, BytesMut};
use http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde::de::DeserializeOwned;

use crate::backoff::BACKOFF;
use crate::client::{CallError, Client};

/// A response with one JSON value per line.
pub struct JsonLines {
    body: Incoming,
    buffer: BytesMut,
}

impl JsonLines {
    pub async fn open(client: &Client, path: &str) -> Result<JsonLines, CallError> {
        let response = client.open(Method::GET, path).await?;
        Ok(JsonLines { body: response.into_body(), buffer: BytesMut::new() })
    }

    /// The next value; `None` at the end. Cancelling it loses nothing.
    pub async fn next<T: DeserializeOwned>(&mut self) -> anyhow::Result<Option<T>> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                return Ok(Some(serde_json::from_slice(&self.buffer.split_to(end + 1))?));
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            self.buffer.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
    }
}

/// A page of a log. One that is followed outlasts an outage, however long.
pub(crate) async fn page<T: DeserializeOwned>(
    client: &Client,
    path: &str,
    follows: bool,
) -> Result<T, CallError> {
    let mut backoff = BACKOFF;
    loop {
        match client.get(path).await {
            Err(error) if follows && error.is_transient() => {
                eprintln!("warning: {error}; retrying")
            }
            page => return page,
        }
        backoff.pause().await;
    }
}

/// Docker's frame: a stream's number, three zeros, a length, the bytes.
pub(crate) fn next_frame(buffer: &mut BytesMut) -> Option<(u8, Bytes)> {
    let head = buffer.get(..8)?;
    let stream = head[0];
    let length = usize::try_from(u32::from_be_bytes([head[4], head[5], head[6], head[7]])).ok()?;
    if buffer.len() < 8 + length {
        return None;
    }
    buffer.advance(8);
    Some((stream, buffer.split_to(length).freeze()))
}
