//! The last orders on disk: a snapshot and a log of later deltas.
//!
//! `orders.json` holds the full orders, which every agent version can read. Until it is rewritten,
//! a few seconds after a change, `orders.log` holds the deltas, one per line. The first line
//! identifies their base snapshot, so they are ignored if an older agent has replaced it. A line
//! torn by a crash is invalid JSON and ends the log.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use data_encoding::HEXLOWER;
use model::wire::orders::{Orders, OrdersDelta};
use sha2::{Digest, Sha256};

use crate::disk::{self, Care};

pub(super) const SNAPSHOT: &str = "orders.json";
pub(super) const LOG: &str = "orders.log";

/// Writes orders as they change.
#[derive(Debug)]
pub(super) struct OrdersFile {
    directory: PathBuf,
    /// The orders on disk, and their log. `None`: the next write is a snapshot.
    written: Option<(Arc<Orders>, File)>,
    has_deltas: bool,
}

impl OrdersFile {
    pub fn new(directory: &Path) -> OrdersFile {
        OrdersFile { directory: directory.to_owned(), written: None, has_deltas: false }
    }

    /// Puts orders on disk. After an error the older ones are still there.
    pub fn save(&mut self, orders: &Arc<Orders>) -> io::Result<()> {
        let Some((written, mut log)) = self.written.take() else { return self.snapshot(orders) };
        let mut delta = written.delta_to(orders);
        delta.secrets.set.values_mut().for_each(|secret| secret.data.clear());
        delta.tasks.set.values_mut().for_each(|task| task.registry_auth = None);
        let mut line = serde_json::to_vec(&delta)?;
        line.push(b'\n');
        log.write_all(&line)?;
        log.sync_data()?;
        self.written = Some((orders.clone(), log));
        self.has_deltas = true;
        Ok(())
    }

    /// Brings the snapshot up to date.
    pub fn compact(&mut self) -> io::Result<()> {
        let outdated = self.written.take_if(|_| self.has_deltas);
        outdated.map_or(Ok(()), |(orders, _)| self.snapshot(&orders))
    }

    fn snapshot(&mut self, orders: &Arc<Orders>) -> io::Result<()> {
        let bytes = serde_json::to_vec(&without_secrets(orders))?;
        disk::write(&self.directory.join(SNAPSHOT), &bytes, Care::Durable)?;
        let log = self.directory.join(LOG);
        disk::write(&log, &header(&bytes), Care::Durable)?;
        self.written = Some((orders.clone(), OpenOptions::new().append(true).open(log)?));
        self.has_deltas = false;
        Ok(())
    }

    /// Replays a log that a crash left behind.
    pub fn with_deltas(&mut self, snapshot: &[u8], mut orders: Orders) -> Orders {
        let log = disk::read(&self.directory.join(LOG)).unwrap_or_else(|error| {
            tracing::error!(%error, "the latest changes of the orders cannot be read");
            None
        });
        let deltas = log.as_deref().and_then(|log| log.strip_prefix(&header(snapshot)[..]));
        let mut taken = 0;
        for line in deltas.unwrap_or_default().split_inclusive(|byte| *byte == b'\n') {
            let delta = line.ends_with(b"\n").then(|| serde_json::from_slice::<OrdersDelta>(line));
            let Some(Ok(delta)) = delta else { break };
            if orders.take(delta).is_err() {
                break;
            }
            taken += 1;
        }
        // Agents that know of no log find them now, too.
        if taken > 0
            && let Err(error) = self.snapshot(&Arc::new(orders.clone()))
        {
            tracing::warn!(%error, "cannot write the orders to disk again");
        }
        orders
    }
}

/// The first line of a log behind this snapshot.
fn header(snapshot: &[u8]) -> Vec<u8> {
    format!("{}\n", HEXLOWER.encode(&Sha256::digest(snapshot))).into_bytes()
}

fn without_secrets(orders: &Orders) -> Orders {
    let mut kept = orders.clone();
    kept.secrets.values_mut().for_each(|secret| secret.data.clear());
    kept.tasks.values_mut().for_each(|task| task.registry_auth = None);
    kept
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::local_store::LocalStore;
    use crate::orders::tests::history;

    fn directory(home: &tempfile::TempDir) -> PathBuf {
        home.path().join(model::wire::start::LEDGER_FOLDER)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

        #[test]
        fn orders_saved_as_deltas_load_completely(
            history in history(),
            compacted in any::<u16>(),
            reopened in any::<u16>(),
            torn in any::<prop::sample::Index>(),
        ) {
            let home = tempfile::tempdir().expect("a directory");
            let mut store = LocalStore::below(home.path());
            for (step, orders) in history.iter().enumerate() {
                let now = |when: u16| when >> (step % 16) & 1 == 1;
                store.save_orders(orders).expect("saved");
                if now(compacted) {
                    store.compact_orders().expect("written");
                    // As read by agents that predate the log.
                    let bytes = std::fs::read(directory(&home).join(SNAPSHOT)).expect("bytes");
                    let old: Orders = serde_json::from_slice(&bytes).expect("orders");
                    prop_assert_eq!(old, without_secrets(orders));
                }
                if now(reopened) {
                    store = LocalStore::below(home.path());
                    prop_assert_eq!(store.orders(), Some(without_secrets(orders)));
                }
            }
            // A crash during the last write leaves an earlier valid state.
            let log = directory(&home).join(LOG);
            let length = std::fs::metadata(&log).expect("a log").len();
            let cut = torn.index(usize::try_from(length).expect("small") + 1) as u64;
            OpenOptions::new().write(true).open(&log).expect("a log").set_len(cut).expect("cut");
            let found = LocalStore::below(home.path()).orders().expect("orders");
            prop_assert!(history.iter().any(|orders| without_secrets(orders) == found));
        }
    }

    #[test]
    fn the_deltas_mean_nothing_once_an_agent_that_knows_none_has_written_orders() {
        let home = tempfile::tempdir().expect("a directory");
        let store = LocalStore::below(home.path());
        let at = |revision| {
            let mut orders = Orders::default();
            orders.fence.revision = model::object::Revision(revision);
            Arc::new(orders)
        };
        store.save_orders(&at(1)).expect("saved");
        store.save_orders(&at(2)).expect("saved");
        // Orders from another cluster, at the revision where the deltas begin.
        let mut other = Orders::clone(&at(1));
        other.node.hostname = "elsewhere".to_owned();
        let bytes = serde_json::to_vec(&other).expect("JSON");
        disk::write(&directory(&home).join(SNAPSHOT), &bytes, Care::Durable).expect("written");
        assert_eq!(LocalStore::below(home.path()).orders(), Some(other));
        store.forget().expect("forgotten");
        store.compact_orders().expect("nothing to write");
        assert_eq!(std::fs::read_dir(directory(&home)).expect("a directory").count(), 0);
    }
}
