//! The agent's persistent state, which lets a host run without managers and across restarts.
//!
//! - `orders.json` and `orders.log`: the last orders, written durably before the worker acts on
//!   them ([`orders_file`]). Bytes of secrets and registry credentials are left out: a task that
//!   needs them after a restart waits until a manager has sent them again, and running containers
//!   have theirs already. A key beside the file would protect nothing. The relay key stays, since
//!   traffic must continue; only root can read the files.
//! - `tasks.json`: the progress of each task, so that one that has ended is not run again. Written
//!   before the steps that follow from it; need not survive a power failure, because no container
//!   does.
//! - `node.json`: which node of which cluster this host is, and where its managers are.
//! - `format.json`: how the others are written. An agent that does not know the format leaves them alone.
//!
//! A corrupt file is renamed to `….broken` and counts as missing.

mod orders_file;

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_core::address::{AddressOrigin, AdvertisedAddress};
use agent_core::worker::TaskRecord;
use model::wire::orders::Orders;
use model::wire::start::LEDGER_FOLDER;
use model::{ClusterId, NodeId, TaskId};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::orders_file::OrdersFile;
use crate::disk::{self, Care};

/// Which node this host is. Written when it joins, removed when it leaves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub node: NodeId,
    pub cluster: ClusterId,
    /// Where managers listen, `host:port`, the first tried first.
    pub managers: Vec<String>,
    /// Where other hosts reach this one: an IP address, perhaps with a port.
    pub advertise: String,
    /// Where this host's manager listens, or would, `host:port`.
    pub listen: String,
    /// The configured `advertise` address or interface; empty if none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub asked: String,
    /// Where `advertise` is.
    #[serde(default)]
    pub on: AddressOrigin,
    /// Where other hosts send the packets of networks, if that is not `advertise`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_path: Option<AdvertisedAddress>,
    /// This host's own address at which its tunnels begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<IpAddr>,
}

/// The format that this version writes and reads. Ledgers of the first release do not name theirs, which is the same.
const FORMAT: u32 = 1;

/// A ledger that another version of the agent has written.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{directory} has format {found}, this agent reads {FORMAT}: install the version that wrote it"
)]
pub struct OtherFormat {
    directory: String,
    found: u32,
}

/// The files.
#[derive(Clone, Debug)]
pub struct LocalStore {
    directory: PathBuf,
    orders: Arc<Mutex<OrdersFile>>,
}

impl LocalStore {
    /// Under the agent's data directory.
    #[must_use]
    pub fn below(data_dir: &Path) -> LocalStore {
        let directory = data_dir.join(LEDGER_FOLDER);
        LocalStore { orders: Arc::new(Mutex::new(OrdersFile::new(&directory))), directory }
    }

    /// A file of the agent's data directory, which stays when the node leaves.
    pub(crate) fn beside(&self, name: &str) -> PathBuf {
        self.directory.with_file_name(name)
    }

    /// Call before reading anything, because unreadable files count as missing.
    ///
    /// # Errors
    /// [`OtherFormat`].
    pub fn check_format(&self) -> Result<(), OtherFormat> {
        match self.load("format.json") {
            None | Some(FORMAT) => Ok(()),
            Some(found) => {
                Err(OtherFormat { directory: self.directory.display().to_string(), found })
            }
        }
    }

    /// Which node this host is; none when it has not joined.
    #[must_use]
    pub fn member(&self) -> Option<Member> {
        self.load("node.json")
    }

    /// # Errors
    /// Those of the file system.
    pub fn save_member(&self, member: &Member) -> io::Result<()> {
        disk::write_json(&self.directory.join("format.json"), &FORMAT, Care::Durable)?;
        disk::write_json(&self.directory.join("node.json"), member, Care::Durable)
    }

    /// The last orders, without secrets.
    #[must_use]
    pub fn orders(&self) -> Option<Orders> {
        let mut file = self.orders.lock();
        let (bytes, orders) = self.read(orders_file::SNAPSHOT)?;
        Some(file.with_deltas(&bytes, orders))
    }

    /// Persists orders, as a delta if they follow the stored ones.
    ///
    /// # Errors
    /// Those of the file system; the older orders are still there then.
    pub fn save_orders(&self, orders: &Arc<Orders>) -> io::Result<()> {
        self.orders.lock().save(orders)
    }

    /// Brings `orders.json` up to date, for agents that read nothing else.
    ///
    /// # Errors
    /// Those of the file system; nothing is lost then.
    pub fn compact_orders(&self) -> io::Result<()> {
        self.orders.lock().compact()
    }

    /// How far each task had come.
    #[must_use]
    pub fn tasks(&self) -> BTreeMap<TaskId, TaskRecord> {
        self.load("tasks.json").unwrap_or_default()
    }

    /// # Errors
    /// Those of the file system.
    pub fn save_tasks(&self, tasks: &BTreeMap<TaskId, TaskRecord>) -> io::Result<()> {
        disk::write_json(&self.directory.join("tasks.json"), tasks, Care::Quick)
    }

    /// Forgets everything: the host has left its cluster.
    ///
    /// # Errors
    /// Those of the file system.
    pub fn forget(&self) -> io::Result<()> {
        let mut orders = self.orders.lock();
        *orders = OrdersFile::new(&self.directory);
        ["node.json", orders_file::SNAPSHOT, orders_file::LOG, "tasks.json", "format.json"]
            .into_iter()
            .try_for_each(|name| disk::remove(&self.directory.join(name)))
    }

    fn load<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        self.read(name).map(|(_, value)| value)
    }

    /// A file's bytes and their parsed value.
    fn read<T: DeserializeOwned>(&self, name: &str) -> Option<(Vec<u8>, T)> {
        let path = self.directory.join(name);
        let bytes = disk::read(&path)
            .inspect_err(|error| tracing::error!(path = %path.display(), %error, "cannot read"))
            .ok()??;
        match serde_json::from_slice(&bytes) {
            Ok(value) => Some((bytes, value)),
            Err(error) => {
                let aside = path.with_extension("json.broken");
                let path = path.display();
                tracing::error!(%path, %error, "cannot be parsed; set aside, continuing without it");
                // If it cannot be moved it will be overwritten by the next save.
                let _ = std::fs::rename(self.directory.join(name), aside);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::object::Revision;
    use model::wire::orders::{Fence, FileOrder};
    use model::{Id, SecretId};

    use super::*;

    fn at(term: u64, revision: u64) -> Orders {
        Orders { fence: Fence { term, revision: Revision(revision) }, ..Orders::default() }
    }

    #[test]
    fn orders_come_back_without_secrets() {
        let home = tempfile::tempdir().expect("a directory");
        let local_store = LocalStore::below(home.path());
        assert_eq!(local_store.orders(), None);
        let mut orders = at(2, 7);
        let secret = FileOrder {
            name: "key".into(),
            data: "c2VjcmV0".into(),
            templating: None,
            ingress: None,
            issuer: None,
        };
        orders.secrets.insert(SecretId(Id(1)), secret);
        let orders = Arc::new(orders);
        local_store.save_orders(&orders).expect("saved");
        let text = std::fs::read_to_string(home.path().join("ledger/orders.json")).expect("text");
        assert!(!text.contains("c2VjcmV0"));
        let mut orders = Arc::unwrap_or_clone(orders);
        orders.secrets.values_mut().for_each(|s| s.data.clear());
        assert_eq!(local_store.orders(), Some(orders));
        local_store.forget().expect("forgotten");
        assert_eq!(local_store.orders(), None);
    }

    #[test]
    fn a_broken_file_is_set_aside_and_counts_as_missing() {
        let home = tempfile::tempdir().expect("a directory");
        let local_store = LocalStore::below(home.path());
        local_store.save_orders(&Arc::new(at(1, 1))).expect("saved");
        let path = home.path().join("ledger/orders.json");
        std::fs::write(&path, "{\"fence\":").expect("torn");
        assert_eq!(local_store.orders(), None);
        assert!(!path.exists());
        assert!(path.with_extension("json.broken").exists());
    }

    #[test]
    fn the_ledger_of_a_released_agent_is_whole() {
        let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released/worker");
        let home = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(home.path().join(LEDGER_FOLDER)).expect("a directory");
        for name in ["node.json", "orders.json", "tasks.json"] {
            let [from, to] = [&released, home.path()].map(|at| at.join(LEDGER_FOLDER).join(name));
            std::fs::copy(from, to).expect("it is checked in");
        }
        let local_store = LocalStore::below(home.path());
        assert_eq!(local_store.check_format(), Ok(()));
        let member = local_store.member().expect("a node");
        assert_eq!((member.advertise.as_str(), member.managers.len()), ("10.210.66.101", 3));
        let orders = local_store.orders().expect("orders");
        assert_eq!(orders.fence, Fence { term: 1, revision: Revision(98) });
        assert_eq!((orders.tasks.len(), orders.networks.len()), (5, 2));
        let tasks = local_store.tasks();
        assert_eq!(tasks.keys().collect::<Vec<_>>(), orders.tasks.keys().collect::<Vec<_>>());
    }

    #[test]
    fn a_ledger_of_a_newer_version_is_refused() {
        let home = tempfile::tempdir().expect("a directory");
        let local_store = LocalStore::below(home.path());
        assert_eq!(local_store.check_format(), Ok(()));
        disk::write(&local_store.directory.join("format.json"), b"2", Care::Durable)
            .expect("written");
        let refused = local_store.check_format().expect_err("another format").to_string();
        assert!(refused.contains("has format 2, this agent reads 1"), "{refused}");
    }
}
