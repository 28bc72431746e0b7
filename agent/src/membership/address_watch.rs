//! Handles host address changes: the node continues at the new address, keeping its containers and
//! its manager.
//!
//! Addresses are checked at startup and on every link or address change. [`agent_core::address`]
//! chooses the new address; this module debounces the change.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::node::RunningNode;
use super::{Membership, MembershipError, address};
use crate::dataplane::watch::addresses as changes;
use crate::local_store::Member;
use crate::session::SessionState;
use crate::transport::ManagerConnection;

/// The delay before a new address on the same interface is accepted, in case the old one returns.
/// Short, so that the managers do not mark the host down meanwhile.
const SETTLE_DELAY: Duration = Duration::from_millis(300);
/// The delay for an address on another interface: a cable may be plugged back in, or a link may
/// come up late after boot.
const OTHER_INTERFACE_DELAY: Duration = Duration::from_secs(15);
/// How often addresses are polled, in addition to kernel notifications.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// Whether an address has gone and another interface's takes its place.
fn is_elsewhere(old: &Member, new: &Member) -> bool {
    let paths = old.data_path.as_ref().zip(new.data_path.as_ref());
    let of_path = paths.is_some_and(|(old, new)| old.address != new.address && old.on != new.on);
    of_path || (old.advertise != new.advertise && old.on != new.on)
}

impl Membership {
    /// The host's addresses at startup. Changes that may be transient are left to
    /// [`Membership::follow_addresses`].
    pub(super) async fn at_start(&self, member: Member) -> Member {
        let new = self.with_current_addresses(&member).await;
        if new == member || is_elsewhere(&member, &new) {
            return member;
        }
        self.keep(&member, &new);
        new
    }

    /// Follows the host's addresses. Never returns.
    pub async fn follow_addresses(&self) {
        let mut changed = changes()
            .inspect_err(|error| tracing::warn!(%error, "the host's addresses are not watched"))
            .ok();
        // The pending change, and when it takes effect.
        let mut waiting: Option<(Member, Instant)> = None;
        loop {
            waiting = self.follow(waiting).await;
            let wake = waiting.as_ref().map_or(Instant::now() + POLL_INTERVAL, |(_, until)| *until);
            tokio::select! {
                Some(_) = async { changed.as_mut()?.recv().await } => {}
                () = sleep_until(wake) => {}
            }
        }
    }

    /// Checks once: applies a change that has persisted, or starts the timer for a new one.
    async fn follow(&self, waiting: Option<(Member, Instant)>) -> Option<(Member, Instant)> {
        let known = self.node.lock().await.as_ref().map(|node| node.member.clone())?;
        let new = self.with_current_addresses(&known).await;
        if new == known {
            return None;
        }
        match waiting.filter(|(before, _)| *before == new) {
            Some((_, until)) if until <= Instant::now() => {
                self.move_to(&known, new).await;
                None
            }
            Some(waiting) => Some(waiting),
            None if is_elsewhere(&known, &new) => {
                Some((new, Instant::now() + OTHER_INTERFACE_DELAY))
            }
            None => Some((new, Instant::now() + SETTLE_DELAY)),
        }
    }

    /// The member, updated for the host's current addresses.
    async fn with_current_addresses(&self, member: &Member) -> Member {
        // Usually nothing has changed, and no route lookup is needed.
        if address::now(member, &address::discover_local()) == *member && !address::is_stray(member)
        {
            return member.clone();
        }
        let own = address::of_manager(member);
        let other = member.managers.iter().find(|manager| **manager != own);
        let host = address::discover(other.map(String::as_str)).await;
        let new = address::now(member, &host);
        // If the configured address is gone, the agent's settings may supply another one.
        let set = self.parts.config.advertise.as_deref().map(address::host_of);
        if let Some(set) = set.filter(|_| address::is_stray(&new)) {
            let configured =
                address::now(&Member { asked: set.to_owned(), ..member.clone() }, &host);
            if !address::is_stray(&configured) {
                return configured;
            }
        }
        new
    }

    fn keep(&self, old: &Member, new: &Member) {
        // The next start has to find the original again.
        if self.parts.is_clone() {
            return;
        }
        if old.advertise != new.advertise {
            let (old, new) = (&old.advertise, &new.advertise);
            tracing::warn!(old, new, "this host's address has changed");
        }
        if let Err(error) = self.parts.local_store.save_member(new) {
            tracing::error!(%error, "cannot write where this host is");
        }
    }

    /// Restarts the node at its new address.
    async fn move_to(&self, known: &Member, new: Member) {
        let mut node = self.node.lock().await;
        // It may have left the cluster since.
        if node.as_ref().is_none_or(|node| node.member != *known) {
            return;
        }
        if let Err(error) = self.restart_node(&mut node, new).await {
            tracing::error!(%error, "the node cannot continue at its new address");
        }
    }

    /// Restarts the node with the addresses in `new`: its own and its managers'.
    async fn restart_node(
        &self,
        node: &mut Option<RunningNode>,
        new: Member,
    ) -> Result<(), MembershipError> {
        let identity = self.parts.certs.load()?;
        if let Some(old) = node.take() {
            self.keep(&old.member, &new);
            // A locked manager would need its key after a restart; one that listens on the old
            // address must stop.
            let listens_on = new.listen == old.member.listen;
            if listens_on { old.forward().await } else { old.stop().await }
        }
        *node = Some(RunningNode::start(&self.parts, new, identity, None)?);
        Ok(())
    }

    /// Handles a join on an existing node: gives a node that has lost its managers their new
    /// addresses. Their certificate must belong to the node's own cluster.
    pub(super) async fn rediscover_managers(
        &self,
        node: &mut Option<RunningNode>,
        remotes: &[String],
    ) -> Result<(), MembershipError> {
        let identity = self.parts.certs.load()?;
        let session_state = self.parts.view.borrow().session_state.clone();
        // A session may not have noticed yet that its manager has gone.
        if let SessionState::Connected(leader) = session_state
            && ManagerConnection::open(&leader, identity.client_config()).await.is_ok()
        {
            return Err(MembershipError::AlreadyIn);
        }
        self.connect_to(node, remotes).await
    }

    /// Restarts the node with the certificate on disk, and the first of these managers that answers.
    pub(super) async fn connect_to(
        &self,
        node: &mut Option<RunningNode>,
        remotes: &[String],
    ) -> Result<(), MembershipError> {
        let known = node.as_ref().ok_or(MembershipError::NotIn)?.member.clone();
        let identity = self.parts.certs.load()?;
        for remote in remotes {
            if let Err(error) = ManagerConnection::open(remote, identity.client_config()).await {
                tracing::info!(%error, "no manager of this node's cluster");
                continue;
            }
            let mut new = known.clone();
            new.managers.retain(|manager| manager != remote);
            new.managers.insert(0, remote.clone());
            self.restart_node(node, new).await?;
            let begun = node.as_ref().ok_or(MembershipError::NotIn)?;
            return begun.connected().await.map_err(MembershipError::NotConnected);
        }
        Err(MembershipError::AlreadyIn)
    }
}

#[cfg(test)]
mod tests {
    use agent_core::address::AddressOrigin;

    use super::*;

    #[test]
    fn only_an_address_of_another_interface_must_last_longer() {
        let member = |address: &str, interface: &str| Member {
            node: model::NodeId::default(),
            cluster: model::ClusterId::default(),
            managers: Vec::new(),
            advertise: address.into(),
            listen: "0.0.0.0:2377".into(),
            asked: String::new(),
            on: AddressOrigin::Interface(interface.into()),
            data_path: None,
            tunnel: None,
        };
        let old = member("10.0.0.5", "eth0");
        assert!(!is_elsewhere(&old, &member("10.0.0.9", "eth0")));
        assert!(is_elsewhere(&old, &member("10.1.0.9", "eth1")));
        // Older agents did not record the interface.
        let unknown = Member { on: AddressOrigin::Unknown, ..old.clone() };
        assert!(!is_elsewhere(&unknown, &old));
    }
}
