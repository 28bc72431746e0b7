//! How the ingress treats the tasks of a service when they fail, are busy, or stop.

use super::fields::Fields;
use super::route::Route;
use crate::automation::{AUTOSCALE_MIN, LabelError};
use crate::spec::Labels;
use crate::{Millis, ServiceId};

/// The prefix of the labels of [`Upstream`].
pub const UPSTREAM_PREFIX: &str = "swarmctl.upstream.";
/// The label of [`Upstream::port`].
pub const INTERNAL_PORT_LABEL: &str = "swarmctl.upstream.port";
/// The longest time that a planned stop waits for connections through the ingress.
pub const DRAIN_LABEL: &str = "swarmctl.drain";

/// Failure handling for one service. Each node counts for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// How often an idempotent request is repeated after it reached a task.
    pub retries: u32,
    /// Requests in progress, beyond which more are refused.
    pub max_requests: u32,
    /// Consecutive failures that eject a task; 0: never.
    pub eject_after: u32,
    /// The length of the first ejection.
    pub eject_for: Millis,
    /// All tasks may be ejected, and requests are then refused at once.
    pub circuit_breaker: bool,
    /// How long a request waits while no task accepts it.
    pub hold: Millis,
    /// How long a task may take to accept connections on its routed ports; 0: they are not checked.
    pub listen_timeout: Millis,
    /// Containers' requests to this port of the virtual address pass the HTTP proxy of their node.
    pub port: Option<u16>,
    /// Tasks speak HTTP/2 without TLS on `port`.
    pub h2c: bool,
}

impl Upstream {
    /// An invalid value counts as its default.
    #[must_use]
    pub fn of(labels: &Labels) -> Upstream {
        Upstream::read(labels).0
    }

    /// The route of requests that containers send to the service's name.
    #[must_use]
    pub fn internal_route(&self, service: ServiceId) -> Option<Route> {
        let target = Some((service, self.port?));
        Some(Route { target, h2c: self.h2c, ..Route::new("", service) })
    }

    fn read(labels: &Labels) -> (Upstream, Vec<LabelError>) {
        let mut fields = Fields::of(labels, UPSTREAM_PREFIX);
        let scales_to_zero = labels.get(AUTOSCALE_MIN).is_some_and(|min| min.trim() == "0");
        // Like any of these labels, it makes the service known to every node.
        fields.flag("auth_server");
        fields.only_with("protocol", "port");
        let hold = Millis::from_secs(if scales_to_zero { 60 } else { 15 });
        let upstream = Upstream {
            port: fields.port("port"),
            h2c: super::native::is_h2c(&mut fields),
            retries: fields.number("retries").unwrap_or(2),
            max_requests: fields.positive("max_requests").unwrap_or(10_000),
            eject_after: fields.number("eject_after").unwrap_or(5),
            eject_for: fields.duration("eject_for").unwrap_or(Millis::from_secs(2)),
            listen_timeout: fields.duration("listen_timeout").unwrap_or(Millis::from_secs(120)),
            circuit_breaker: fields.is_on("circuit_breaker"),
            hold: fields.duration("hold").unwrap_or(hold),
        };
        (upstream, fields.finish())
    }
}

pub(super) fn drain(labels: &Labels) -> (Option<Millis>, Vec<LabelError>) {
    let value = labels.get(DRAIN_LABEL).map(|text| (DRAIN_LABEL, text.trim()));
    let mut fields = Fields::new(String::new(), value.into_iter().collect());
    (fields.duration(DRAIN_LABEL), fields.finish())
}

pub(super) fn check(labels: &Labels) -> Vec<LabelError> {
    [Upstream::read(labels).1, drain(labels).1].concat()
}
