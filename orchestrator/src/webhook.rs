//! Sends a notification. Errors name at most the receiver's host: the rest of its URL is a secret, and
//! the body of a response may repeat it.

use std::time::Duration;

use data_encoding::BASE64;
use http::header::{AUTHORIZATION, RETRY_AFTER};
use http::{Method, Request, Uri};
use model::Millis;
use orchestrator_core::automation::notifier::{Delivery, DeliveryError, WebRequest};
use percent_encoding::percent_decode_str;
use transport::client::{BoxError, HttpBody, error_chain, full};

const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn deliver(delivery: &Delivery) -> Result<(), DeliveryError> {
    let sent = async {
        let request = request(delivery.request(crate::host::clock()))?;
        transport::web::call_out(request, None).await
    };
    let (message, seconds) = match tokio::time::timeout(TIMEOUT, sent).await {
        Ok(Ok(response)) if response.status().is_success() => return Ok(()),
        Ok(Ok(response)) => (
            format!("its receiver answered {}", response.status()),
            response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok()),
        ),
        Ok(Err(error)) => (error_chain(&*error), None),
        Err(_) => (format!("no response within {} s", TIMEOUT.as_secs()), None),
    };
    Err(DeliveryError { message, retry_after: Millis((seconds.unwrap_or(0.0_f64) * 1e3) as u64) })
}

/// A user and password in the URL become basic authentication, as in curl.
fn request(
    WebRequest { mut url, headers, body }: WebRequest,
) -> Result<Request<HttpBody>, BoxError> {
    let mut request =
        Request::builder().method(if body.is_some() { Method::POST } else { Method::GET });
    if let Some((user, _)) =
        url.parse::<Uri>()?.authority().and_then(|it| it.as_str().rsplit_once('@'))
    {
        let credentials = BASE64.encode(&Vec::from_iter(percent_decode_str(user)));
        request = request.header(AUTHORIZATION, format!("Basic {credentials}"));
        url = url.replacen(&format!("{user}@"), "", 1);
    }
    let request = headers
        .into_iter()
        .fold(request, |request, (name, value)| request.header(name, value.as_bytes()));
    Ok(request.uri(url).body(full(body.unwrap_or_default()))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_moves_from_the_url_to_a_header() {
        let url = "https://a:b%40@h.test/@c".to_owned();
        let made = request(WebRequest { url, headers: Vec::new(), body: None }).expect("valid");
        assert_eq!(made.uri(), "https://h.test/@c");
        assert_eq!(made.headers()[AUTHORIZATION], "Basic YTpiQA==");
    }
}
