//! Keeps a copy of a manager's disk from starting a second voter with the same id.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use model::spec::Role;
use transport::Endpoint;
use transport::certificate::host_name;

use super::{NodeParts, address};
use crate::local_store::Member;
use crate::transport::Identity;

const TIMEOUT: Duration = Duration::from_secs(2);

impl NodeParts {
    /// This host is a clone if its manager does not run here, and yet answers at its stored address.
    pub(super) async fn check_for_original(&self, member: &Member, identity: &Identity) {
        let Ok(own) = self.orchestrator(member) else { return };
        if identity.subject.role != Role::Manager || own.process().is_some() || own.answers().await
        {
            return;
        }
        let (address, name) = (address::of_manager(member), host_name(member.node));
        let original =
            Endpoint::Tls { address: address.clone(), name, config: identity.client_config() };
        if original.connect(TIMEOUT).await.is_ok() {
            tracing::error!(
                "this host is a clone of the manager at {address}, so no manager starts here. Run `swarmctl leave`, and join again"
            );
            self.is_clone.store(true, Relaxed);
        }
    }

    pub(super) fn is_clone(&self) -> bool {
        self.is_clone.load(Relaxed)
    }
}
