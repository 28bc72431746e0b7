//! The proxy through which a host reaches the web: `HTTPS_PROXY` and `NO_PROXY`, as curl reads them.

use std::time::Duration;

use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{Request, Uri};
use hyper::upgrade::Upgraded;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;

use crate::client::{BoxError, full};
use crate::endpoint::Endpoint;

/// Which URLs go through which proxy.
pub struct ForwardProxy(Matcher);

impl ForwardProxy {
    #[must_use]
    pub fn from_environment() -> ForwardProxy {
        ForwardProxy(Matcher::from_env())
    }

    pub(crate) fn is_for(&self, url: &Uri) -> bool {
        self.0.intercept(url).is_some()
    }

    /// A connection to `target`, which is the `host:port` of `url`. Errors leave out the proxy's password.
    pub(crate) async fn tunnel(
        &self,
        url: &Uri,
        target: &str,
        limit: Duration,
    ) -> Result<TokioIo<Upgraded>, BoxError> {
        let proxy = self.0.intercept(url).ok_or("no proxy is set")?;
        if proxy.uri().scheme_str() != Some("http") {
            return Err("HTTPS_PROXY must be an http:// URL".into());
        }
        let host = proxy.uri().host().unwrap_or("");
        let address = format!("{host}:{}", proxy.uri().port_u16().unwrap_or(80));
        let stream = Endpoint::Tcp(address.clone()).connect(limit).await;
        let stream =
            stream.map_err(|error| format!("cannot reach the proxy {address}: {error}"))?;
        let mut request = Request::connect(target).header(HOST, target).body(full(""))?;
        request
            .headers_mut()
            .extend(proxy.basic_auth().map(|it| (PROXY_AUTHORIZATION, it.clone())));
        let response = crate::client::send(stream, request).await?;
        if !response.status().is_success() {
            return Err(format!("the proxy {address} answered {}", response.status()).into());
        }
        Ok(TokioIo::new(hyper::upgrade::on(response).await?))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn tunnel_is_opened_with_credentials_unless_the_host_is_exempt() -> Result<(), BoxError> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = format!("http://ann:pw@{}", listener.local_addr()?);
        let proxy = ForwardProxy(Matcher::builder().https(address).no(".lan.test").build_lossy());
        assert!(!proxy.is_for(&"https://ca.lan.test/".parse()?));
        let server = tokio::spawn(async move {
            let (mut stream, mut head) = (listener.accept().await?.0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await?);
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n!").await?;
            Ok::<_, BoxError>(String::from_utf8(head)?)
        });
        let url = "https://ca.test/dir".parse()?;
        let mut tunnel = proxy.tunnel(&url, "ca.test:443", Duration::from_secs(60)).await?;
        assert_eq!(tunnel.read_u8().await?, b'!');
        let head = server.await??;
        assert!(head.starts_with("CONNECT ca.test:443 ") && head.contains("YW5uOnB3"), "{head}");
        Ok(())
    }
}
