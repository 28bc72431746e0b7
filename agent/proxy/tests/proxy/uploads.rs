//! Uploads that a task or a route accepts late, or refuses early.

use std::io;
use std::net::SocketAddr;

use agent_core::net::routes::IngressBackend;
use futures_util::future::BoxFuture;
use http_proxy::Dialer;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use transport::Connection;

use crate::harness::Harness;

const EXPECT: &str =
    "PUT / HTTP/1.1\r\nHost: a.org\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n";
const REFUSAL: &[u8] = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n";
/// More than the buffers of the sockets hold.
const LARGE: usize = 20 << 20;

struct TcpDialer(SocketAddr);

impl Dialer for TcpDialer {
    fn dial<'a>(&'a self, _: &'a IngressBackend) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async { Ok(Box::new(TcpStream::connect(self.0).await?) as _) })
    }
}

/// The test plays the task.
pub async fn with_task() -> io::Result<(Harness, TcpListener)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    Ok((Harness::dialing(TcpDialer(listener.local_addr()?), &[]), listener))
}

pub async fn head(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut text = String::new();
    while !text.ends_with("\r\n\r\n") {
        text.push(stream.read_u8().await?.into());
    }
    Ok(text.to_lowercase())
}

/// Sends all before it reads, as most clients do.
async fn upload(harness: &Harness) -> io::Result<String> {
    let mut client = harness.connect(false);
    let request = format!("PUT / HTTP/1.1\r\nHost: a.org\r\nContent-Length: {LARGE}\r\n\r\n");
    client.write_all(request.as_bytes()).await?;
    client.write_all(&vec![0; LARGE]).await?;
    head(&mut client).await
}

#[tokio::test]
async fn client_that_expects_100_gets_the_refusal_of_the_task_instead() -> io::Result<()> {
    let (harness, listener) = with_task().await?;
    let mut client = harness.connect(false);
    client.write_all(EXPECT.as_bytes()).await?;
    let mut task = listener.accept().await?.0;
    assert!(head(&mut task).await?.contains("expect: 100-continue"));
    task.write_all(REFUSAL).await?;
    let response = head(&mut client).await?;
    assert!(
        response.starts_with("http/1.1 403") && response.contains("connection: close"),
        "{response}"
    );
    assert_eq!(task.read(&mut [0]).await?, 0, "the task would take the next request for the body");
    Ok(())
}

#[tokio::test]
async fn client_that_expects_100_gets_it_when_the_task_agrees_or_is_silent() -> io::Result<()> {
    for word in ["HTTP/1.1 100 Continue\r\n\r\n", ""] {
        let (harness, listener) = with_task().await?;
        let mut client = harness.connect(false);
        client.write_all(EXPECT.as_bytes()).await?;
        let mut task = listener.accept().await?.0;
        head(&mut task).await?;
        task.write_all(word.as_bytes()).await?;
        assert!(head(&mut client).await?.starts_with("http/1.1 100"));
        client.write_all(b"order").await?;
        task.read_exact(&mut [0; 5]).await?;
        task.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
        let response = head(&mut client).await?;
        assert!(response.starts_with("http/1.1 204") && !response.contains("close"), "{response}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn refusal_of_a_task_that_closes_at_once_reaches_the_client() -> io::Result<()> {
    let (harness, listener) = with_task().await?;
    for _ in 0..10 {
        let refuse = async {
            let mut task = listener.accept().await?.0;
            head(&mut task).await?;
            task.write_all(REFUSAL).await
        };
        let (response, ()) = tokio::try_join!(upload(&harness), refuse)?;
        assert!(response.starts_with("http/1.1 403"), "{response}");
    }
    Ok(())
}

#[tokio::test]
async fn refusal_of_a_route_reaches_a_client_that_is_still_sending() -> io::Result<()> {
    for (setting, status) in [("route.max_body=1m", 413), ("route.allow=10.0.0.1", 403)] {
        let response = upload(&Harness::new(&[setting], &[1])).await?;
        assert!(response.starts_with(&format!("http/1.1 {status}")), "{response}");
    }
    Ok(())
}

#[tokio::test]
async fn get_keeps_its_chunked_body_and_an_empty_put_gets_a_length() {
    let harness = Harness::new(&[], &[1]);
    harness.expect("GET /\nTransfer-Encoding: chunked\n\n5\norder\n0\n\n", 200, &["order"]).await;
    harness.expect("PUT /", 200, &[">content-length: 0"]).await;
    harness.expect("GET /", 200, &["!>content-length", "!>transfer-encoding"]).await;
}
