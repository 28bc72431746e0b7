//! Compares this host's clock with the managers', because certificate validity depends on it.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use model::wire::start::{CA_CERT, MANAGER_NAME};
use rustls::ClientConfig;
use transport::client::{error_chain, full, open_http2};
use transport::{Endpoint, tls};

use super::host::HostFacts;
use super::{Check, Topic, found_or};

const TOPIC: Topic = Topic("clock");
/// The timeout for a manager's response.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The skew in seconds at which logs and events of two hosts become confusing.
const WARNING_SKEW: u64 = 5;
/// The skew at which new certificates may appear not yet valid.
const PROBLEM_SKEW: u64 = 60;

/// One manager's clock reading.
#[derive(Debug)]
pub(super) struct ManagerClock {
    pub manager: String,
    /// The manager's and this host's Unix time in seconds, or the error.
    pub times: Result<(u64, u64), ClockError>,
}

/// Why a manager's time is not known.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ClockError {
    /// By this host's clock its certificate is not valid.
    NotValid,
    Other(String),
}

pub(super) async fn gather(host: &HostFacts) -> Vec<ManagerClock> {
    let trust = trust(&host.data_dir.join(CA_CERT));
    let requests = host.managers.iter().map(async |manager| {
        let read = async { read_clock(manager, trust.clone().map_err(ClockError::Other)?).await };
        let silent = Err(ClockError::Other("it does not answer".to_owned()));
        let times = tokio::time::timeout(TIMEOUT, read).await.unwrap_or(silent);
        ManagerClock { manager: manager.clone(), times }
    });
    join_all(requests).await
}

/// TLS settings that trust only the cluster's CA.
fn trust(ca: &Path) -> Result<Arc<ClientConfig>, String> {
    let wrong = |error: &dyn std::fmt::Display| format!("{}: {error}", ca.display());
    if !ca.exists() {
        return Err("only a node can check it; `join` compares the clocks".to_owned());
    }
    let pem = std::fs::read(ca).map_err(|e| wrong(&e))?;
    let roots = tls::certificates(&pem).map_err(|e| wrong(&e))?;
    let roots = tls::roots(&roots).map_err(|e| wrong(&e))?;
    let mut config = tls::client(roots, None).map_err(|e| wrong(&e))?;
    config.alpn_protocols = vec![tls::ALPN_H2.to_vec()];
    Ok(Arc::new(config))
}

/// Reads the time from a response's `Date` header.
async fn read_clock(manager: &str, trust: Arc<ClientConfig>) -> Result<(u64, u64), ClockError> {
    let other = |error: &(dyn Error + 'static)| ClockError::Other(error_chain(error));
    let endpoint =
        Endpoint::Tls { address: manager.to_owned(), name: MANAGER_NAME.to_owned(), config: trust };
    let opened = open_http2(&endpoint, TIMEOUT, |_| {}).await;
    let mut sender = opened.map_err(|error| match error.invalid_time() {
        Some(_) => ClockError::NotValid,
        None => other(&error),
    })?;
    let request = http::Request::get(format!("https://{MANAGER_NAME}/"));
    let request = request.body(full("")).map_err(|e| other(&e))?;
    let response = sender.send_request(request).await.map_err(|e| other(&e))?;
    let date = response.headers().get(http::header::DATE).and_then(|date| date.to_str().ok());
    let date = date.and_then(|date| jiff::fmt::rfc2822::parse(date).ok());
    let there = date.and_then(|date| u64::try_from(date.timestamp().as_second()).ok());
    let here = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    Ok((there.ok_or_else(|| ClockError::Other("it does not say its time".to_owned()))?, here))
}

pub(super) fn judge(clocks: &[ManagerClock]) -> Vec<Check> {
    let cure =
        "let a time service set the clocks of all hosts: apt install chrony, then chronyc makestep";
    if clocks.is_empty() {
        return vec![TOPIC.unknown("there is no other manager to compare it with")];
    }
    let found = clocks.iter().filter_map(|ManagerClock { manager, times }| match times {
        Err(ClockError::NotValid) => Some(TOPIC.problem(
            format!(
                "by this host's clock the certificate of the manager at {manager} is not valid"
            ),
            cure,
        )),
        Err(ClockError::Other(why)) => {
            Some(TOPIC.unknown(format!("of the manager at {manager}: {why}")))
        }
        Ok((there, here)) => {
            let apart = there.abs_diff(*here);
            let direction = if here > there { "ahead of" } else { "behind" };
            let text = format!("{apart} s {direction} that of the manager at {manager}");
            match apart {
                PROBLEM_SKEW.. => Some(TOPIC.problem(text, cure)),
                WARNING_SKEW.. => Some(TOPIC.warning(text, cure)),
                _ => None,
            }
        }
    });
    found_or(found, TOPIC.ok("agrees with the managers'"))
}

#[cfg(test)]
mod tests {
    use super::super::CheckState;
    use super::*;

    #[test]
    fn clocks_may_be_seconds_apart_not_minutes() {
        let with = |times| judge(&[ManagerClock { manager: "m1:2377".into(), times }]).remove(0);
        assert_eq!(with(Ok((1_000, 1_001))).state, CheckState::Ok);
        let ahead = with(Ok((1_000, 1_030)));
        assert_eq!(ahead.state, CheckState::Warning);
        assert_eq!(ahead.text, "30 s ahead of that of the manager at m1:2377");
        assert_eq!(with(Ok((1_200, 1_000))).state, CheckState::Problem);
        assert_eq!(with(Err(ClockError::NotValid)).state, CheckState::Problem);
        assert_eq!(with(Err(ClockError::Other("silent".into()))).state, CheckState::Unknown);
        assert_eq!(judge(&[])[0].state, CheckState::Unknown);
    }
}
