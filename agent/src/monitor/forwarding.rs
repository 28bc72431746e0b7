//! Sends the probes of [`agent_core::net::forward_probe`].

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use agent_core::net::forward_probe::{self, ForwardProbe, PORT};
use model::object::HostAlert;
use tokio::time::sleep;

use crate::dataplane::kernel::netns::{Netns, Threads};
use crate::dataplane::kernel::nft;
use crate::dataplane::kernel::transaction::{self, Generation};

/// Longer than the data plane takes to repair a reloaded firewall.
const CONFIRM_AFTER: Duration = Duration::from_secs(3);
/// For the container's ARP request.
const TRAVEL_TIME: Duration = Duration::from_millis(100);
/// Changes by `iptables-legacy` have no generation.
const RECHECK_AFTER: Duration = Duration::from_secs(60);

/// Probes only when something has changed, because reading the counters runs a program.
#[derive(Default)]
pub(super) struct ForwardingCheck {
    passed: Option<(Generation, Vec<ForwardProbe>, Instant)>,
}

impl ForwardingCheck {
    pub(super) async fn alert(&mut self, probes: Vec<ForwardProbe>) -> Option<HostAlert> {
        probes.first()?;
        let ruleset = transaction::open_socket().and_then(|it| Generation::current(&it)).ok()?;
        if self.passed.as_ref().is_some_and(|(known, sent, at)| {
            *known == ruleset && *sent == probes && at.elapsed() < RECHECK_AFTER
        }) {
            return None;
        }
        for probe in &probes {
            if is_dropped(probe).await? {
                sleep(CONFIRM_AFTER).await;
                return is_dropped(probe).await?.then(|| probe.alert());
            }
        }
        self.passed = Some((ruleset, probes, Instant::now()));
        None
    }
}

/// `None` if our tables or the container are gone.
async fn is_dropped(probe: &ForwardProbe) -> Option<bool> {
    let counters = async || forward_probe::counters(&nft::list(forward_probe::listing()).await?);
    let ((entered, passed), to) = (counters().await?, (probe.to, PORT));
    let netns = Netns::open(probe.netns.as_ref()).ok()?;
    let send = move || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?.send_to(&[], to);
    // The container's own rules may refuse it.
    let _ = Threads::default().inside(&netns, send).await;
    sleep(TRAVEL_TIME).await;
    counters().await.map(|after| after.0 > entered && after.1 == passed)
}
