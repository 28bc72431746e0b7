//! Checks the dates of the node's certificate.

use std::time::SystemTime;

use model::api::Moment;
use model::wire::start::NODE_CERT;

use super::host::HostFacts;
use super::{Check, Topic};

const TOPIC: Topic = Topic("certificate");

pub(super) fn check(host: &HostFacts) -> Option<Check> {
    let pem = std::fs::read(host.data_dir.join(NODE_CERT)).ok().filter(|_| host.is_member)?;
    let (from, to) = transport::certificate::validity(&pem)?;
    let [first, last] = [from, to].map(|time| Moment(time).for_people());
    if (from..to).contains(&SystemTime::now().into()) {
        return Some(TOPIC.ok(format!("valid until {last}")));
    }
    Some(TOPIC.problem(
        format!("valid only from {first} to {last}"),
        "correct this host's clock if it is wrong. A manager then renews it by itself; on a worker, run \
         the command that `swarmctl token worker` prints on a manager",
    ))
}
