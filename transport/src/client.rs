//! An HTTP client over a [`Connection`]: one request over HTTP/1, or many over HTTP/2.
//!
//! Dropping a response, or its future, cancels the request. Timeouts and retries are left to the
//! callers.

use std::error::Error;
use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Body, Incoming};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::endpoint::{ConnectError, Connection, Endpoint};
use crate::http2::MAX_WINDOW;

pub type BoxError = Box<dyn Error + Send + Sync>;

/// A type-erased body.
pub type HttpBody = BoxBody<Bytes, BoxError>;

/// A body from bytes.
#[must_use]
pub fn full(bytes: impl Into<Bytes>) -> HttpBody {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed()
}

/// Sends one request over HTTP/1 and returns the response as soon as its head arrives, whatever its
/// status.
///
/// The connection is dedicated to the request: an upgrade can take it over, and it ends with the
/// response body.
///
/// # Errors
/// When the connection breaks; the request may have been carried out.
pub async fn send<S, B>(stream: S, request: Request<B>) -> Result<Response<Incoming>, hyper::Error>
where
    S: Connection + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    open_http1(stream).await?.send_request(request).await
}

/// Begins HTTP/1 on a connection. It ends when the sender is dropped and its last response has ended.
///
/// # Errors
/// When the connection breaks.
pub async fn open_http1<S, B>(stream: S) -> Result<http1::SendRequest<B>, hyper::Error>
where
    S: Connection + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    let (sender, connection) =
        http1::Builder::new().preserve_header_case(true).handshake(TokioIo::new(stream)).await?;
    tokio::spawn(async move {
        if let Err(error) = connection.with_upgrades().await {
            tracing::debug!(error = error_chain(&error), "a connection broke");
        }
    });
    Ok(sender)
}

/// Opens an HTTP/2 connection within `limit`; `configure` sets keep-alive and the streams' window.
///
/// # Errors
/// See [`ConnectError`].
pub async fn open_http2<B>(
    endpoint: &Endpoint,
    limit: Duration,
    configure: impl FnOnce(&mut http2::Builder<TokioExecutor>),
) -> Result<http2::SendRequest<B>, ConnectError>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<BoxError>,
{
    let stream = endpoint.connect(limit).await?;
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.timer(TokioTimer::new()).initial_connection_window_size(MAX_WINDOW);
    // Data that crosses a cancellation counts as an error, and the count never falls.
    builder.max_local_error_reset_streams(None);
    configure(&mut builder);
    // Writes the client preface without waiting for the server.
    let (sender, connection) = builder
        .handshake(TokioIo::new(stream))
        .await
        .map_err(|error| ConnectError::Unreachable(io::Error::other(error)))?;
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(error = error_chain(&error), "a connection broke");
        }
    });
    Ok(sender)
}

/// Reads a full body of at most `limit` bytes.
///
/// # Errors
/// When the body is truncated or too long.
pub async fn read<B>(body: B, limit: usize) -> Result<Bytes, BoxError>
where
    B: Body<Data = Bytes>,
    B::Error: Into<BoxError>,
{
    Ok(Limited::new(body, limit).collect().await?.to_bytes())
}

/// Leaves unreserved characters unencoded in a path segment or query value (RFC 3986, section 2.3).
const UNRESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Percent-encodes a path segment or a query value.
#[must_use]
pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, UNRESERVED).to_string()
}

/// The error and its causes, in one line.
#[must_use]
pub fn error_chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        // Writing to a string does not fail.
        let _ = write!(text, ": {cause}");
        source = cause.source();
    }
    text
}

/// A received body as an [`HttpBody`].
pub fn boxed(body: Incoming) -> HttpBody {
    body.map_err(BoxError::from).boxed()
}

/// A complete response.
pub fn response(
    status: StatusCode,
    media_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<HttpBody> {
    let mut response = Response::new(full(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn an_answer_that_is_dropped_ends_its_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let served = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let head = b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nbegun";
            stream.write_all(head).await.expect("a client that reads");
            let mut received = Vec::new();
            // Until the client has closed the connection.
            let _ = stream.read_to_end(&mut received).await;
            String::from_utf8(received).expect("a text")
        });
        let limit = Duration::from_secs(10);
        let stream = Endpoint::Tcp(address).connect(limit).await.expect("connected");
        let request = Request::get("/events").body(full("")).expect("a request");
        let response = send(stream, request).await.expect("an answer");
        assert_eq!(response.status(), http::StatusCode::OK);
        drop(response);
        assert!(served.await.expect("no panic").starts_with("GET /events HTTP/1.1\r\n"));
    }

    #[tokio::test]
    async fn a_body_above_its_limit_is_not_read() {
        assert_eq!(read(full("abc"), 3).await.expect("short enough"), "abc");
        assert!(read(full("abcd"), 3).await.is_err());
    }
}
