//! What the mesh keeps on disk, so that it works after a reboot without the managers.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use agent_core::net::mesh::KnownPath;
use model::NodeId;
use model::wire::mesh::{Generation, SOCKET};
use tokio::task::spawn_blocking;
use wireguard::PrivateKey;

use crate::disk::{self, Care};

const KEY_EXTENSION: &str = "key";
const PATHS: &str = "paths.json";

pub(super) type Keys = BTreeMap<Generation, PrivateKey>;

#[derive(Clone, Debug)]
pub(super) struct Store {
    pub directory: PathBuf,
}

impl Store {
    /// The keys of these generations. Missing ones are made, and all others deleted. Those
    /// `in_use` stay the same, even if their files have gone.
    pub async fn keys(
        &self,
        node: NodeId,
        generations: Vec<Generation>,
        in_use: Keys,
    ) -> io::Result<Keys> {
        let directory = self.directory.clone();
        spawn_blocking(move || {
            // A host that joins again is another node, and must not have the key of the removed one.
            let file = |it: &Generation| directory.join(format!("{node}-{}.{KEY_EXTENSION}", it.0));
            let keys =
                generations.iter().map(|it| Ok((*it, ensure_key(&file(it), in_use.get(it))?)));
            let keys = keys.collect::<io::Result<Keys>>()?;
            remove_keys(&directory, &Vec::from_iter(generations.iter().map(file)))?;
            Ok(keys)
        })
        .await?
    }

    /// Empty if they cannot be read: paths are then found anew.
    pub async fn paths(&self) -> Vec<KnownPath> {
        let bytes = tokio::fs::read(self.directory.join(PATHS)).await.unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub async fn save_paths(&self, paths: &[KnownPath]) -> io::Result<()> {
        let (file, bytes) = (self.directory.join(PATHS), serde_json::to_vec(paths)?);
        spawn_blocking(move || disk::write(&file, &bytes, Care::Quick)).await?
    }

    pub async fn remove(&self) -> io::Result<()> {
        let directory = self.directory.clone();
        spawn_blocking(move || {
            if !directory.exists() {
                return Ok(());
            }
            remove_keys(&directory, &[])?;
            [PATHS, SOCKET].iter().try_for_each(|name| disk::remove(&directory.join(name)))?;
            std::fs::remove_dir(directory)
        })
        .await?
    }
}

fn ensure_key(file: &Path, in_use: Option<&PrivateKey>) -> io::Result<PrivateKey> {
    if let Some(Ok(bytes)) = disk::read(file)?.map(<[u8; 32]>::try_from) {
        return Ok(PrivateKey::from_bytes(bytes));
    }
    let key = in_use.cloned().map_or_else(PrivateKey::generate, Ok)?;
    disk::write(file, key.as_bytes(), Care::Durable)?;
    Ok(key)
}

fn remove_keys(directory: &Path, kept: &[PathBuf]) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let file = entry?.path();
        if file.extension().is_some_and(|it| it == KEY_EXTENSION) && !kept.contains(&file) {
            disk::remove(&file)?;
        }
    }
    Ok(())
}
