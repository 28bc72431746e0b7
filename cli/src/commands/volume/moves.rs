//! `volume move`, and the moves of `node drain --with-data` below feature level 4.

use std::collections::BTreeSet;

use model::api::{MoveRequest, OperationStatus};
use model::object::Goal;

use super::copies;
use crate::client::{Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::commands::operations::{DetachArgs, follow};
use crate::names::{self, NameKind};
use crate::wait::operation::with_pauses;
use crate::wait::{WaitArgs, converged};

/// `swarmctl volume move`
#[derive(Debug, clap::Args)]
pub struct MoveArgs {
    /// A volume, or the path of a host directory; its services' other volumes move too
    #[arg(add = names::of(NameKind::Volume))]
    volume: String,
    /// Destination node [default: the least busy eligible node]
    #[arg(add = names::of(NameKind::Node))]
    node: Option<String>,
    /// Source node; required if several have the volume
    #[arg(long, value_name = "NODE", add = names::of(NameKind::Node))]
    from: Option<String>,
    /// Bandwidth limit per second while the services run, such as 50M
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    rate: Option<u64>,
    /// Switch back to the old copy on NODE, losing writes made since the move
    #[arg(long, requires = "node", conflicts_with = "rate")]
    use_old_copy: bool,
    /// Only show what would move
    #[arg(long, visible_alias = "dry-run")]
    plan: bool,
    #[command(flatten)]
    detach: DetachArgs,
}

fn rate(text: &str) -> Result<u64, &'static str> {
    let size =
        compose::quantity::size::parse(text.trim_end_matches("/s")).ok().filter(|it| *it >= 1_024);
    size.map(i64::unsigned_abs).ok_or("expected a size from 1K on, such as 50M")
}

async fn begin(client: &Client, request: &MoveRequest) -> anyhow::Result<Vec<OperationStatus>> {
    client.post("/cluster-volumes/move", request).await.map_err(needs_newer_managers)
}

pub(super) async fn run(client: &Client, args: &MoveArgs) -> anyhow::Result<()> {
    let request = MoveRequest {
        name: args.volume.clone(),
        from: args.from.clone().unwrap_or_default(),
        to: args.node.clone().unwrap_or_default(),
        avoid: Vec::new(),
        rate: args.rate,
        use_old_copy: args.use_old_copy,
        dry_run: args.plan,
    };
    let begun = begin(client, &request).await?;
    match begun.first() {
        None => {
            eprintln!("{} is on {} already", request.name, request.to);
            if !args.plan && !args.detach.detach {
                await_users(client, &request).await?;
            }
        }
        Some(it) if args.plan => println!("planned: {}", with_pauses(it)),
        Some(_) => follow(client, begun, &args.detach).await?,
    }
    Ok(())
}

/// After a move that was interrupted at its end, its services may still be starting.
async fn await_users(client: &Client, request: &MoveRequest) -> anyhow::Result<()> {
    let query = format!("name={}&node={}", encoded(&request.name), encoded(&request.to));
    let users = copies::fetch(client, &query).await?.into_iter().flat_map(|it| it.services);
    let services = Vec::from_iter(users.map(|it| (it.id, Goal::Rest)));
    converged(client, &services, &WaitArgs::default()).await
}

/// Moves all data that services are tied to off these nodes. Moves nothing if any move is refused.
pub(crate) async fn evacuate(
    client: &Client,
    nodes: &[String],
    is_plan: bool,
) -> anyhow::Result<()> {
    let (mut requests, mut refusals) = (Vec::new(), Vec::new());
    for node in nodes {
        let mut covered = BTreeSet::new();
        for copy in
            copies::fetch(client, &format!("node={node}")).await.map_err(needs_newer_managers)?
        {
            if !copy.claimed
                || copy.services.is_empty()
                || covered.iter().any(|it| std::path::Path::new(&copy.name).starts_with(it))
            {
                continue;
            }
            let request = MoveRequest {
                name: copy.name,
                from: node.clone(),
                avoid: nodes.to_vec(),
                dry_run: true,
                ..MoveRequest::default()
            };
            match begin(client, &request).await {
                Ok(planned) => {
                    for it in planned {
                        println!("planned: {}", with_pauses(&it));
                        covered.extend(it.volumes);
                    }
                }
                Err(error) if refusals.contains(&error.to_string()) => {}
                Err(error) => refusals.push(format!("{}: {error}", request.name)),
            }
            requests.push(MoveRequest { dry_run: false, ..request });
        }
    }
    anyhow::ensure!(refusals.is_empty(), "{}\nnothing was changed", refusals.join("\n"));
    if !is_plan && !requests.is_empty() {
        eprintln!(
            "The drain begins after the last move. If you interrupt this command, run it again."
        );
    }
    for request in requests.iter().filter(|_| !is_plan) {
        follow(client, begin(client, request).await?, &DetachArgs::default()).await?;
    }
    Ok(())
}
