//! The file from which a standalone container's gate learns whether it has to wait.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_core::net::gate::{ADDRESSES_FILE, ATTACHED_DIRECTORY};
use agent_core::net::local::reservations;
use model::wire::orders::Orders;
use parking_lot::Mutex;
use serde_json::{Value, json};

pub(super) struct GateFile {
    directory: PathBuf,
    writing: Mutex<()>,
}

impl GateFile {
    pub fn below(data_dir: &Path) -> GateFile {
        let directory = data_dir.join("attached");
        GateFile {
            directory: std::path::absolute(&directory).unwrap_or(directory),
            writing: Mutex::default(),
        }
    }

    pub fn mount(&self) -> Value {
        json!({"Type": "bind", "Source": self.directory, "Target": ATTACHED_DIRECTORY, "ReadOnly": true})
    }

    /// Blocks. It reads the orders under its lock, so that older ones never overwrite newer ones.
    pub fn write(&self, orders: impl FnOnce() -> Arc<Orders>) -> io::Result<()> {
        let _writing = self.writing.lock();
        let text: String = reservations(&orders()).map(|it| it.1.to_string() + "\n").collect();
        let path = self.directory.join(ADDRESSES_FILE);
        if crate::disk::read(&path)?.unwrap_or_default() == text.as_bytes() {
            return Ok(());
        }
        // The gate runs as the container's user.
        fs::create_dir_all(&self.directory)?;
        fs::set_permissions(&self.directory, Permissions::from_mode(0o755))?;
        let beside = path.with_extension("new");
        let mut file = File::create(&beside)?;
        file.set_permissions(Permissions::from_mode(0o644))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(beside, path)?;
        File::open(&self.directory)?.sync_all()
    }
}
