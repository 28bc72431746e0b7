//! `/events` on a manager: the engine's events and the cluster's in one stream.
//!
//! The stream ends when either source does. Clients such as Traefik then connect again and read
//! the current state; with half a stream they would miss changes without knowing.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use transport::backoff::Backoff;
use transport::client::{BoxError, HttpBody, boxed, full};

use super::reply::{Handled, Reply};
use super::route;
use super::{Call, Socket, proxy};
use crate::dataplane::network_ids::NetworkIds;
use crate::engine::http::UnixEndpoint;

/// Lines queued for a slow client.
const QUEUE: usize = 64;
/// Between attempts to reach a manager that is starting or locked.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

type Lines = mpsc::Sender<Result<Frame<Bytes>, BoxError>>;

impl Socket {
    /// Gives the events of networks the cluster's ids.
    pub(super) fn with_cluster_actors(&self, mut response: Reply) -> Reply {
        if !response.status().is_success() {
            return response;
        }
        response.headers_mut().remove(http::header::CONTENT_LENGTH);
        let ids = self.network_ids.clone();
        response
            .map(|body| streamed(|lines| async move { copy_lines(body, &lines, Some(&ids)).await }))
    }

    pub(super) async fn events(&self, call: Call) -> Handled {
        let Ok(manager) = self.manager() else { return self.to_engine(call).await };
        let path = self.path_for_engine(&call.target).await;
        let (parts, _) = call.request.into_parts();
        let engine = EventSource { endpoint: self.engine.clone(), path, parts: parts.clone() };
        merged(engine, EventSource { endpoint: manager, path: call.target.path.clone(), parts })
            .await
    }
}

struct EventSource {
    endpoint: UnixEndpoint,
    path: String,
    parts: Parts,
}

impl EventSource {
    async fn open(&self) -> Result<Response<Incoming>, Reply> {
        proxy::send(&self.endpoint, &self.path, self.parts.clone(), full(Bytes::new())).await
    }

    /// `None` if another attempt may succeed.
    async fn try_open(&self) -> Option<Response<Incoming>> {
        self.open().await.ok().filter(|response| !response.status().is_server_error())
    }
}

async fn merged(engine: EventSource, cluster: EventSource) -> Handled {
    let (local, mut opened) = tokio::join!(engine.open(), cluster.try_open());
    let local = local?;
    let has_end = route::query(&cluster.path, "until").is_some_and(|until| !until.is_empty());
    // A filter that only the engine knows matches no event of the cluster.
    let is_local_only = opened.as_ref().map_or(has_end, |it| !it.status().is_success());
    if !local.status().is_success() || is_local_only {
        return Ok(local.map(boxed));
    }
    let body = streamed(move |lines| async move {
        let of_engine = copy_lines(boxed(local.into_body()), &lines, None);
        let of_cluster = async {
            let mut backoff = BACKOFF;
            loop {
                if let Some(response) = opened.take().filter(|it| it.status().is_success()) {
                    return copy_lines(boxed(response.into_body()), &lines, None).await;
                }
                backoff.pause().await;
                opened = cluster.try_open().await;
            }
        };
        if has_end {
            return tokio::try_join!(of_engine, of_cluster).map(drop);
        }
        tokio::select! {
            ended = of_engine => ended,
            ended = of_cluster => ended,
        }
    });
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Ok(response)
}

/// A body with the lines that `copy` sends, and its error. Dropping the body ends `copy`.
fn streamed<F>(copy: impl FnOnce(Lines) -> F) -> HttpBody
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let (lines, queue) = mpsc::channel(QUEUE);
    let copied = copy(lines.clone());
    tokio::spawn(async move {
        tokio::select! {
            () = lines.closed() => {}
            // The client may have disconnected.
            ended = copied => if let Err(error) = ended { drop(lines.send(Err(error)).await) },
        }
    });
    BodyExt::boxed(StreamBody::new(ReceiverStream::new(queue)))
}

/// Sends only complete lines, so that objects from two streams do not interleave.
async fn copy_lines(
    mut body: HttpBody,
    lines: &Lines,
    ids: Option<&NetworkIds>,
) -> Result<(), BoxError> {
    let mut rest = BytesMut::new();
    while let Some(frame) = body.frame().await {
        rest.extend_from_slice(&frame?.into_data().unwrap_or_default());
        if let Some(end) = rest.iter().rposition(|byte| *byte == b'\n') {
            let mut complete = rest.split_to(end + 1).freeze();
            if let Some(ids) = ids {
                complete = ids.translate(complete).await;
            }
            lines.send(Ok(Frame::data(complete))).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{UnixListener, UnixStream};

    use super::*;

    const END: &[u8] = b"0\r\n\r\n";

    /// Accepts a request at the socket and begins its response.
    fn serve(socket: PathBuf) -> impl Future<Output = UnixStream> {
        let listener = UnixListener::bind(socket).expect("a socket");
        async move {
            let (mut stream, _) = listener.accept().await.expect("a client");
            assert_ne!(stream.read(&mut [0; 1024]).await.expect("a request"), 0);
            let head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
            stream.write_all(head).await.expect("written");
            stream
        }
    }

    async fn subscribe(home: &Path, path: &str) -> HttpBody {
        let source = |name| EventSource {
            endpoint: UnixEndpoint::new(home.join(name)),
            path: path.to_owned(),
            parts: http::Request::new(()).into_parts().0,
        };
        merged(source("engine"), source("manager")).await.expect("a response").into_body()
    }

    /// The client's end, and those of engine and manager.
    async fn connected(path: &str) -> (HttpBody, [UnixStream; 2]) {
        let home = tempfile::tempdir().expect("a directory");
        let [engine, manager] = ["engine", "manager"].map(|name| serve(home.path().join(name)));
        let (body, engine, manager) = tokio::join!(subscribe(home.path(), path), engine, manager);
        (body, [engine, manager])
    }

    async fn passes_an_event(source: &mut UnixStream, body: &mut HttpBody) {
        source.write_all(b"1\r\n{\r\n2\r\n}\n\r\n").await.expect("written");
        let frame = body.frame().await.expect("an event").expect("no error");
        assert_eq!(frame.into_data().expect("data"), "{}\n");
    }

    #[tokio::test]
    async fn the_stream_breaks_when_either_source_does() {
        for lost in 0..2 {
            let (mut body, mut sources) = connected("/events").await;
            for source in &mut sources {
                passes_an_event(source, &mut body).await;
            }
            sources[lost].shutdown().await.expect("closed");
            assert!(body.frame().await.is_some_and(|frame| frame.is_err()));
        }
    }

    #[tokio::test]
    async fn with_until_both_sources_are_read_to_their_end() {
        let (mut body, [mut engine, mut manager]) = connected("/events?until=5").await;
        engine.write_all(END).await.expect("written");
        assert_eq!(engine.read(&mut [0]).await.expect("the end has been read"), 0);
        passes_an_event(&mut manager, &mut body).await;
        manager.write_all(END).await.expect("written");
        assert!(body.frame().await.is_none());
    }

    #[tokio::test]
    async fn a_manager_that_starts_later_joins_the_stream() {
        let home = tempfile::tempdir().expect("a directory");
        let engine = serve(home.path().join("engine"));
        let (mut body, mut engine) = tokio::join!(subscribe(home.path(), "/events"), engine);
        passes_an_event(&mut engine, &mut body).await;
        passes_an_event(&mut serve(home.path().join("manager")).await, &mut body).await;
    }
}
