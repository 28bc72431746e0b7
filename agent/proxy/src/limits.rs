//! The limits and tolerances of the HTTP library. Each is set here, and stated in `docs/reference/limits.md`.

use hyper::client::conn::{http1, http2};
use hyper::server::conn::http1 as server;
use hyper_util::rt::TokioExecutor;
use transport::http2::MAX_WINDOW;

/// The size of a request's head, in bytes.
const MAX_REQUEST_HEAD: u32 = 64 << 10;
/// The size of a response's head, in bytes. Over HTTP/1 it is also the most that is read at once.
const MAX_RESPONSE_HEAD: u32 = 400 << 10;
/// Lines of an HTTP/1 head. Responses with many cookies exceed the library's 100.
const MAX_HEADERS: usize = 500;
/// How much of an upload over HTTP/2 is buffered for a slow task.
const UPLOAD_WINDOW: u32 = 512 << 10;
/// Large enough that a stream's window full of 16-byte gRPC messages does not close the connection;
/// see [`transport::http2`].
const CONNECTION_WINDOW: u32 = 16 << 20;
/// How much of a response is buffered for a slow client.
const RESPONSE_WINDOW: u32 = 128 << 10;
/// Requests at once on a client's HTTP/2 connection.
const MAX_CLIENT_STREAMS: u32 = 200;
/// Invalid requests after which a client's HTTP/2 connection is closed.
const MAX_CLIENT_ERRORS: usize = 1_024;
/// How much of a response waits for a client's HTTP/2 connection: one read from an HTTP/1 task.
const SEND_BUFFER: usize = MAX_RESPONSE_HEAD as usize;

/// Strict: what proxy and task might read differently is refused. `server` times connections out.
pub(crate) fn for_http1_clients() -> server::Builder {
    let mut builder = server::Builder::new();
    builder
        .max_buf_size(MAX_REQUEST_HEAD as usize)
        .max_headers(MAX_HEADERS)
        .header_read_timeout(None)
        // A client that closes its side has left, as for nginx.
        .half_close(false)
        .preserve_header_case(true)
        .title_case_headers(true);
    builder
}

pub(crate) fn for_http2_clients() -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .max_header_list_size(MAX_REQUEST_HEAD)
        .max_concurrent_streams(MAX_CLIENT_STREAMS)
        // The deadlines of all its calls may pass before the proxy has read any of them.
        .max_pending_accept_reset_streams(MAX_CLIENT_STREAMS as usize)
        .max_local_error_reset_streams(Some(MAX_CLIENT_ERRORS))
        .max_send_buffer_size(SEND_BUFFER)
        .initial_window_size(UPLOAD_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW);
    builder
}

/// Tolerant: RFC 9112, sections 5.1 and 5.2, has a proxy repair these two faults of a response.
pub(crate) fn for_http1_tasks() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .max_buf_size(MAX_RESPONSE_HEAD as usize)
        .max_headers(MAX_HEADERS)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        // The keys of S3's metadata are header names, and clients keep their case.
        .preserve_header_case(true)
        .title_case_headers(true);
    builder
}

pub(crate) fn for_http2_tasks() -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .max_header_list_size(MAX_RESPONSE_HEAD)
        .initial_stream_window_size(RESPONSE_WINDOW)
        .initial_connection_window_size(MAX_WINDOW)
        // Data that crosses a cancellation counts as an error, and the count never falls.
        .max_local_error_reset_streams(None);
    builder
}
