//! Checks the host's name servers, which resolve all non-cluster names for services.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use transport::dns;
use transport::resolve::ResolverSettings;

use super::{Check, Topic};

const TOPIC: Topic = Topic("name servers");
/// The timeout for one server.
const TIMEOUT: Duration = Duration::from_secs(2);
/// An NS query for the root zone (RFC 1035), which reveals nothing about this host's lookups.
const QUERY: [u8; 17] = [0x5a, 0x17, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1];

/// A server and its response code, or the error.
pub(super) type ServerResponse = (SocketAddr, Result<u8, String>);

pub(super) async fn gather() -> Vec<ServerResponse> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let queries = ResolverSettings::read(&text).servers.into_iter().map(|server| async move {
        let is_response =
            |bytes: &[u8]| bytes.len() >= 12 && bytes[..2] == QUERY[..2] && bytes[2] & 0x80 != 0;
        let response =
            tokio::time::timeout(TIMEOUT, dns::query_udp(server, &QUERY, is_response)).await;
        let code = match response {
            Ok(Ok(bytes)) => Ok(bytes[3] & 0x0f),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no answer in {} s", TIMEOUT.as_secs())),
        };
        (server, code)
    });
    join_all(queries).await
}

pub(super) fn judge(responses: &[ServerResponse]) -> Vec<Check> {
    let cure = "set working name servers in /etc/resolv.conf, or with resolvectl or netplan";
    if responses.is_empty() {
        let text = "/etc/resolv.conf has no name server, so services cannot resolve names outside the cluster";
        return vec![TOPIC.warning(text, cure)];
    }
    let ill = responses.iter().filter_map(|(server, response)| match response {
        // Internal servers may resolve only their own names.
        Ok(0 | 3 | 5) => None,
        Ok(code) => Some(format!("{}: fails (response code {code})", server.ip())),
        Err(why) => Some(format!("{}: {why}", server.ip())),
    });
    let ill: Vec<String> = ill.collect();
    match ill.len() {
        0 => vec![TOPIC.ok(format!("all {} answer", responses.len()))],
        some if some < responses.len() => {
            vec![TOPIC.warning(format!("{}; the others answer", ill.join(", ")), cure)]
        }
        _ => vec![TOPIC.problem(ill.join(", "), cure)],
    }
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    #[test]
    fn one_server_that_answers_is_enough_but_the_silent_one_is_named() {
        let server = |n: u8| SocketAddr::from(([192, 0, 2, n], 53));
        let silent = || Err("no answer in 2 s".to_owned());
        assert_eq!(judge(&[(server(1), Ok(0)), (server(2), Ok(5))])[0].state, CheckState::Ok);
        let half = &judge(&[(server(1), silent()), (server(2), Ok(0))])[0];
        assert_eq!(half.state, CheckState::Warning);
        assert!(half.text.starts_with("192.0.2.1: no answer"), "{}", half.text);
        assert_eq!(
            judge(&[(server(1), silent()), (server(2), Ok(2))])[0].state,
            CheckState::Problem
        );
        assert_eq!(judge(&[])[0].state, CheckState::Warning);
    }
}
