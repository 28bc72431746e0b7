//! Says what a command will cost before it acts.
//!
//! It asks no question, because released scripts also run in terminals.

pub(super) mod leave;

use model::api::{Impact, ImpactKind, ImpactReply, ImpactRequest, ProposedChange};

use super::common::needs_newer_managers;
use crate::client::{CallError, Client, is_transient};
use crate::warnings;

/// The flags of commands that change nodes.
#[derive(Debug, clap::Args)]
pub struct ImpactArgs {
    /// Show the impact on services and their data, without making changes
    #[arg(long)]
    pub plan: bool,
}

/// The flag of commands that give services new specs.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct DataLossArgs {
    /// Go on even if a service would start on empty or other data; no file is deleted
    #[arg(long)]
    pub accept_data_loss: bool,
}

impl DataLossArgs {
    /// For dry runs that only compare.
    pub(super) const ACCEPTED: DataLossArgs = DataLossArgs { accept_data_loss: true };

    /// To append to a query.
    pub(super) fn query(self) -> &'static str {
        if self.accept_data_loss { "&acceptDataLoss=1" } else { "" }
    }
}

impl ImpactArgs {
    /// Shows what the changes cost. Returns whether to make them.
    pub(super) async fn approve(
        &self,
        client: &Client,
        changes: Vec<ProposedChange>,
    ) -> anyhow::Result<bool> {
        if self.plan {
            return plan(client, changes).await.map(|()| false);
        }
        announce(client, changes).await;
        Ok(true)
    }
}

/// One change for each argument, up to the first mistake: the command makes the changes before it,
/// and then meets it again.
pub(super) async fn proposals<T>(
    is_plan: bool,
    arguments: &[T],
    propose: impl AsyncFn(&T) -> anyhow::Result<ProposedChange>,
) -> anyhow::Result<Vec<ProposedChange>> {
    let mut changes = Vec::new();
    for argument in arguments {
        match propose(argument).await {
            Ok(change) => changes.push(change),
            Err(error) if is_plan || changes.is_empty() || is_transient(&error) => {
                return Err(error);
            }
            Err(_) => break,
        }
    }
    Ok(changes)
}

async fn assess(client: &Client, changes: Vec<ProposedChange>) -> Result<ImpactReply, CallError> {
    client.post("/explain/impact", &ImpactRequest { changes }).await
}

/// Warns of changes that are about to be made. Returns what it has printed.
pub(super) async fn announce(client: &Client, changes: Vec<ProposedChange>) -> ImpactReply {
    let reply = match assess(client, changes).await {
        Ok(reply) => reply,
        // Older managers lack the route. Any other mistake is reported by the change itself.
        Err(CallError::Refused { status, .. }) if status.is_client_error() => {
            ImpactReply::default()
        }
        Err(error) => {
            let summary = format!("cannot tell what this will cost: {error}");
            let impacts = vec![Impact::new(ImpactKind::Unknown, "", summary, "")];
            ImpactReply { impacts, ..ImpactReply::default() }
        }
    };
    warnings::print(&reply.warnings);
    warnings::print(&reply.impacts);
    reply
}

/// `--plan`. Fails if a change would be refused.
pub(super) async fn plan(client: &Client, changes: Vec<ProposedChange>) -> anyhow::Result<()> {
    show_plan(&assess(client, changes).await.map_err(needs_newer_managers)?)
}

fn show_plan(reply: &ImpactReply) -> anyhow::Result<()> {
    warnings::print(&reply.warnings);
    warnings::print(&reply.impacts);
    if let Some(refusal) = &reply.refusal {
        anyhow::bail!("{refusal}");
    }
    if reply.impacts.is_empty() {
        println!("No service would be left down or parted from its data.");
    }
    println!("Nothing was changed.");
    Ok(())
}
