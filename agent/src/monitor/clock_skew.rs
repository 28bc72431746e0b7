//! Compares the host's clock with the leader's, which is in the `Date` of its responses.

use std::time::{Duration, Instant};

use agent_core::alerts;
use model::object::HostAlert;
use model::{Millis, Timestamp};
use transport::client::full;

use crate::clock;
use crate::transport::LeaderLink;
use crate::transport::connection::post;

const TIMEOUT: Duration = Duration::from_secs(5);
/// In between, the monotonic clock stands in for the leader's.
const INTERVAL: Duration = Duration::from_secs(900);
/// Both clocks may have been set, so a difference counts only by a reading as new as this.
const FRESH: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct SkewCheck {
    leader_time: Option<(Timestamp, Instant)>,
}

impl SkewCheck {
    pub(super) async fn alert(&mut self, leader: &LeaderLink) -> Option<HostAlert> {
        let max_age = if self.difference().is_some() { FRESH } else { INTERVAL };
        if self.leader_time.is_none_or(|(_, at)| at.elapsed() > max_age) {
            let time = tokio::time::timeout(TIMEOUT, time_of(leader)).await.ok().flatten();
            self.leader_time = time.map(|time| (time, Instant::now()));
        }
        self.difference()
    }

    fn difference(&self) -> Option<HostAlert> {
        let (time, at) = self.leader_time?;
        alerts::clock_skew(clock::wall(), time + Millis::from(at.elapsed()))
    }
}

async fn time_of(leader: &LeaderLink) -> Option<Timestamp> {
    let response = leader.connect().await?.ok()?.send(post("/", full(""))).await.ok()?;
    let date = response.headers().get(http::header::DATE)?.to_str().ok()?;
    httpdate::parse_http_date(date).ok().map(Timestamp::from)
}
