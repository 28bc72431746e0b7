//! A client's connection whose HTTP version is known, as the HTTP library is to read it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use transport::Connection;

use crate::request_lines::RequestLines;

/// How a client begins HTTP/2 (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";
/// In bytes: enough for most request heads.
const FIRST_READ: usize = 1_024;

pub(crate) struct ClientStream {
    pub is_http2: bool,
    inner: Box<dyn Connection>,
    lines: RequestLines,
    unread: Bytes,
}

impl ClientStream {
    /// Waits for the client's first bytes. `None` if it leaves before.
    pub async fn accept(mut inner: Box<dyn Connection>) -> Option<ClientStream> {
        let mut first = Vec::with_capacity(FIRST_READ);
        while first.len() < PREFACE.len() && PREFACE.starts_with(&first) {
            inner.read_buf(&mut first).await.ok().filter(|count| *count > 0)?;
        }
        let is_http2 = first.starts_with(PREFACE);
        let mut lines = if is_http2 { RequestLines::none() } else { RequestLines::default() };
        let unread = lines.encode(&first).unwrap_or(first).into();
        Some(ClientStream { is_http2, inner, lines, unread })
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut self.inner).poll_read(context, buffer))?;
            let Some(encoded) = self.lines.encode(&buffer.filled()[before..]) else {
                return Poll::Ready(Ok(()));
            };
            buffer.set_filled(before);
            self.unread = encoded.into();
        }
        let count = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}
