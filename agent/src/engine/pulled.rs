//! The images that this agent has brought into the engine. No others are ever removed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::image_gc::ImageLedger;
use futures_util::future::BoxFuture;
use http::Method;
use parking_lot::Mutex;
use serde_json::Value;
use transport::client::encoded;
use transport::image_archive::strings;

use super::http::{UnixEndpoint, if_found};
use super::{EngineResult, items};
use crate::disk::{self, Care};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The ledger's file, and its engine.
#[derive(Clone)]
pub struct PulledImages {
    file: PathBuf,
    engine: UnixEndpoint,
}

impl PulledImages {
    #[must_use]
    pub fn new(data_dir: &Path, engine: &Path) -> PulledImages {
        PulledImages {
            file: data_dir.join("pulled-images.json"),
            engine: UnixEndpoint::new(engine),
        }
    }

    /// A damaged file counts as empty: its images then stay.
    pub(crate) fn edit<T>(&self, edit: impl FnOnce(&mut ImageLedger) -> T) -> T {
        static WRITING: Mutex<()> = Mutex::new(());
        let _writing = WRITING.lock();
        let saved = std::fs::read(&self.file).unwrap_or_default();
        let old: ImageLedger = serde_json::from_slice(&saved).unwrap_or_default();
        let mut ledger = old.clone();
        let result = edit(&mut ledger);
        if ledger != old
            && let Err(error) = disk::write_json(&self.file, &ledger, Care::Quick)
        {
            tracing::warn!(%error, "cannot record the pulled images");
        }
        result
    }

    /// Runs a pull, and records what it has added.
    pub(super) async fn record(
        self,
        reference: String,
        pull: BoxFuture<'static, EngineResult<()>>,
    ) -> EngineResult<()> {
        let before = self.list().await;
        pull.await?;
        let image = self.engine.get(&(image_path(&reference) + "/json"), TIMEOUT).await;
        if let (Ok(before), Ok(image)) = (before, image) {
            let (id, tags) = id_and_tags(&image);
            self.edit(|ledger| {
                ledger.pulled(&id, reference, before.get(&id), &tags, crate::clock::wall())
            });
        }
        Ok(())
    }

    /// The tags of each of the engine's images.
    pub(crate) async fn list(&self) -> EngineResult<BTreeMap<String, BTreeSet<String>>> {
        Ok(items(&self.engine.get("/images/json", TIMEOUT).await?).map(id_and_tags).collect())
    }

    /// The images of all containers, whoever made them.
    pub(crate) async fn in_use(&self) -> EngineResult<BTreeSet<String>> {
        let containers = self.engine.get("/containers/json?all=1", TIMEOUT).await?;
        Ok(items(&containers).filter_map(|it| Some(it["ImageID"].as_str()?.to_owned())).collect())
    }

    /// Never by force, so the engine keeps what has come into use.
    pub(crate) async fn remove(&self, name: &str) -> EngineResult<()> {
        if_found(self.engine.call(Method::DELETE, &image_path(name), None, TIMEOUT).await).map(drop)
    }
}

pub(super) fn image_path(image: &str) -> String {
    format!("/images/{}", Vec::from_iter(image.split('/').map(encoded)).join("/"))
}

/// Engines list `<none>:<none>` and digests among the tags.
fn id_and_tags(image: &Value) -> (String, BTreeSet<String>) {
    let tags = strings(&image["RepoTags"]).into_iter().filter(|tag| !tag.contains(['<', '@']));
    (image["Id"].as_str().unwrap_or_default().to_owned(), tags.collect())
}
