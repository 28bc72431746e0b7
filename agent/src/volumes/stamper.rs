//! Gives data its first generation before it is saved or moved. That of a task from a release
//! without generations would otherwise wait for a scan that finds a file in it.

use std::path::PathBuf;
use std::sync::Arc;

use model::object::generation::Generation;
use model::storage::VolumeName;
use model::wire::orders::Orders;
use tokio::sync::{Notify, watch};

use super::error::blocking;
use super::staging::has_content;

#[derive(Clone)]
pub(super) struct Stamper {
    pub(super) orders: watch::Receiver<Option<Arc<Orders>>>,
    pub(super) rescan: Arc<Notify>,
}

impl Stamper {
    /// `None` if the managers keep no generation of the copy, or its disk cannot store one.
    pub(super) async fn ensure(&self, name: &VolumeName, path: PathBuf) -> Option<Generation> {
        let (Stamper { orders, rescan }, name) = (self.clone(), name.clone());
        let work = move || {
            // The directory of an anonymous volume may yet take its place.
            let is_final = model::anonymous::parse(&name.0).is_none() || has_content(&path)?;
            crate::generations::update(&path, |found| {
                let latest = orders.borrow().clone().filter(|_| is_final)?;
                let host = (latest.cluster.id, latest.node.id);
                found.ordered(latest.node.copies.get(&name)?, host).inspect(|_| rescan.notify_one())
            })
        };
        blocking(work).await.ok().flatten()
    }
}
