//! `volume use`.

use clap::Args;
use model::api::ClusterVolumes;

use crate::client::{Client, encoded};
use crate::commands::common::needs_newer_managers;
use crate::names::{self, NameKind};

/// `swarmctl volume use`
#[derive(Debug, Args)]
pub struct UseArgs {
    /// Names of volumes, or paths of host directories
    #[arg(required = true, add = names::of(NameKind::Volume))]
    volumes: Vec<String>,
    /// Node that has the copy
    #[arg(long, add = names::of(NameKind::Node))]
    node: String,
}

pub(super) async fn run(client: &Client, args: &UseArgs) -> anyhow::Result<()> {
    for name in &args.volumes {
        let path =
            format!("/cluster-volumes/use?name={}&node={}", encoded(name), encoded(&args.node));
        let after: ClusterVolumes = client.post(&path, &()).await.map_err(needs_newer_managers)?;
        println!("{name} on {}: chosen; no file was deleted", args.node);
        for old in after.volumes.iter().filter(|it| it.superseded) {
            println!("{name} on {}: old copy", old.node);
        }
    }
    Ok(())
}
