//! What a client sees over HTTP/2: interim responses, cancellations, broken and empty bodies.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use h2::client::ResponseFuture;
use h2::{Reason, SendStream};
use http::Request;
use http::request::Builder;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use transport::client::BoxError;

use crate::harness::Harness;
use crate::uploads::{head, with_task};

/// How long a test watches for what must not happen.
const MOMENT: Duration = Duration::from_millis(100);
const URL: &str = "http://a.org/";

/// Only a `PUT` has a body.
async fn send(
    harness: &Harness,
    request: Builder,
) -> Result<(ResponseFuture, SendStream<Bytes>), BoxError> {
    let (mut sender, connection) = h2::client::handshake(harness.connect(false)).await?;
    tokio::spawn(connection);
    let request = request.body(())?;
    let is_complete = request.method() != "PUT";
    Ok(sender.send_request(request, is_complete)?)
}

#[tokio::test]
async fn early_hints_and_continue_arrive_before_the_response() -> Result<(), BoxError> {
    let (harness, listener) = with_task().await?;
    let request = Request::put(URL).header("expect", "100-continue").header("content-length", 2);
    let (mut response, mut body) = send(&harness, request).await?;
    let mut task = listener.accept().await?.0;
    head(&mut task).await?;
    task.write_all(b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\nKeep-Alive: 1\r\n\r\n").await?;
    task.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await?;
    let mut seen = Vec::new();
    for _ in 0..2 {
        let interim = poll_fn(|it| response.poll_informational(it)).await.ok_or("none")??;
        seen.push(format!("{} {:?}", interim.status().as_u16(), interim.headers()));
    }
    seen.sort();
    assert_eq!(seen, ["100 {}", r#"103 {"link": "</a>"}"#]);
    body.send_data("ok".into(), true)?;
    task.read_exact(&mut [0; 2]).await?;
    task.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
    assert_eq!(response.await?.status(), 204);
    Ok(())
}

#[tokio::test]
async fn reset_of_the_client_ends_the_request_to_the_task() -> Result<(), BoxError> {
    for has_begun in [false, true] {
        let (harness, listener) = with_task().await?;
        let (response, mut stream) = send(&harness, Request::get(URL)).await?;
        let mut task = listener.accept().await?.0;
        head(&mut task).await?;
        if has_begun {
            task.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n").await?;
            response.await?;
        }
        stream.send_reset(Reason::CANCEL);
        assert_eq!(task.read(&mut [0]).await?, 0);
    }
    Ok(())
}

#[tokio::test]
async fn truncated_response_resets_the_stream() -> Result<(), BoxError> {
    let (harness, listener) = with_task().await?;
    let (response, _stream) = send(&harness, Request::get(URL)).await?;
    let mut task = listener.accept().await?.0;
    head(&mut task).await?;
    task.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").await?;
    let mut body = response.await?.into_body();
    drop(task);
    let error = body.data().await.ok_or("a clean end")?.expect_err("truncated");
    assert_eq!(error.reason(), Some(Reason::INTERNAL_ERROR));
    Ok(())
}

#[tokio::test]
async fn refusal_of_a_head_request_has_no_body() -> Result<(), BoxError> {
    let harness = Harness::new(&["route.allow=10.0.0.1"], &[1]);
    let response = send(&harness, Request::head(URL)).await?.0.await?;
    assert_eq!(response.status(), 403);
    assert!(response.headers().contains_key("date") && response.body().is_end_stream());
    Ok(())
}

#[tokio::test]
async fn refusal_of_an_unasked_upload_is_not_followed_by_a_reset() -> Result<(), BoxError> {
    let harness = Harness::new(&["route.max_body=1"], &[1]);
    let request = Request::put(URL).header("expect", "100-continue").header("content-length", 2);
    let (response, mut body) = send(&harness, request).await?;
    assert_eq!(response.await?.status(), 413);
    assert!(timeout(MOMENT, poll_fn(|it| body.poll_reset(it))).await.is_err());
    Ok(())
}

#[tokio::test]
async fn early_success_ends_after_the_upload() -> Result<(), BoxError> {
    let harness = Harness::new(&[], &[1]);
    let request = Request::put("http://a.org/.well-known/swarmctl/health");
    let (response, mut upload) = send(&harness, request.header("content-length", 2)).await?;
    let mut body = response.await?.into_body();
    assert!(timeout(MOMENT, body.data()).await.is_err());
    upload.send_data("ok".into(), true)?;
    body.data().await.ok_or("no body")??;
    Ok(())
}
