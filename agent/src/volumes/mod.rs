//! This node's part in moves, backups and restores of volumes; see [`model::wire::volumes`].
//!
//! New data is assembled beside its volume (`staging`), by rsync (`pull`) or restic (`restore`), and
//! takes the volume's place by a rename. Only `mount_point` writes into a volume, and nothing deletes one.

pub(crate) mod anonymous;
mod backup;
mod commands;
pub(crate) mod data_directory;
mod engine;
mod error;
pub(crate) mod first_use;
mod image_volumes;
mod images;
mod jobs;
pub(crate) mod journal;
mod live;
mod memory_maps;
mod mount_point;
mod omissions;
mod process_group;
mod program;
mod pull;
mod relay;
mod renames;
mod restic;
mod restore;
mod retention;
pub(crate) mod rivals;
mod rsync;
pub(crate) mod sqlite_journals;
mod sqlite_pairing;
mod staging;
mod stamper;
mod survey;
mod verify;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::Millis;
use model::api::TransferProgress;
use model::object::{OperationOutcome, RepositoryAccess};
use model::wire::volumes::{FilePass, SnapshotContent, VolumeCall, VolumeJob};
use serde_json::{Value, json};
use tokio::net::UnixStream;
use tokio::sync::{Notify, watch};

use self::engine::Engine;
use self::error::{Result, blocking, permanent};
use self::restic::Restic;
pub use self::rsync::{RSYNC_SHELL, run_rsync_shell};
use crate::engine::{Docker, labels};
use crate::orders::OrderStore;
use crate::transport::LeaderLink;

/// In the agent's data directory.
const CACHE: &str = "restic-cache";
const CLEAN_UP_TIMEOUT: Millis = Millis::from_secs(20);

/// Serves the leader's calls. Clones share their jobs.
#[derive(Clone)]
pub struct VolumeService {
    engine: Engine,
    leader: LeaderLink,
    data_dir: PathBuf,
    cache: PathBuf,
    jobs: jobs::Jobs,
    stamper: stamper::Stamper,
    staged: staging::StagedDirectories,
    surveyed: renames::SurveyedDirectories,
}

/// The result of a call.
pub(crate) enum VolumeResponse {
    Json(Value),
    Raw(UnixStream),
}

/// What a job works with.
struct Context {
    engine: Engine,
    leader: LeaderLink,
    data_dir: PathBuf,
    cache: PathBuf,
    staged: staging::StagedDirectories,
    stamper: stamper::Stamper,
    token: String,
    progress: watch::Sender<TransferProgress>,
}

impl VolumeService {
    #[must_use]
    pub fn new(
        engine: Arc<Docker>,
        leader: LeaderLink,
        data_dir: &Path,
        orders: &OrderStore,
        rescan: Arc<Notify>,
    ) -> Self {
        VolumeService {
            engine: Engine(engine),
            leader,
            data_dir: data_dir.to_owned(),
            cache: data_dir.join(CACHE),
            jobs: jobs::Jobs::default(),
            stamper: stamper::Stamper { orders: orders.latest(), rescan },
            surveyed: renames::SurveyedDirectories::default(),
            staged: staging::StagedDirectories::default(),
        }
    }

    /// The node has left its cluster, so no leader will have its jobs cleaned up.
    pub(crate) async fn clean_up(&self) -> io::Result<()> {
        let ended = within(CLEAN_UP_TIMEOUT, "the clean-up", self.abandon_jobs()).await;
        staging::remove_tree(&self.cache)?;
        ended.map_err(|error| io::Error::other(error.0.message))
    }

    async fn abandon_jobs(&self) -> Result<()> {
        self.jobs.stop_all().await;
        let containers = self.engine.get("/containers/json?all=1").await?;
        for token in tokens(&containers) {
            commands::remove_container(&self.context(token)).await?;
        }
        let volumes = self.engine.get("/volumes").await?;
        for token in tokens(&volumes["Volumes"]) {
            staging::remove(&self.context(token), &[]).await?;
        }
        let directories = std::mem::take(&mut *self.staged.lock());
        blocking(move || directories.iter().try_for_each(|it| staging::remove_tree(it))).await
    }

    pub(crate) async fn serve(&self, call: VolumeCall) -> io::Result<VolumeResponse> {
        self.dispatch(call).await.map_err(|error| io::Error::other(error.0.message))
    }

    async fn dispatch(&self, call: VolumeCall) -> Result<VolumeResponse> {
        Ok(VolumeResponse::Json(match call {
            VolumeCall::Job { token, step, job } => {
                if let Some(job) = job {
                    let context = self.context(token.clone());
                    let progress = context.progress.subscribe();
                    self.jobs.start(&token, step, progress, Box::pin(context.run(*job)));
                }
                json!(self.jobs.poll(&token, step).await)
            }
            VolumeCall::Progress { token } => json!(self.jobs.progress(&token)),
            VolumeCall::Survey { volume, since, is_final } => {
                json!(survey::of_source(self, &volume, since, is_final).await.map_err(|it| it.0))
            }
            VolumeCall::WrittenImageVolumes { container } => {
                json!(image_volumes::written(&self.engine, &container).await?)
            }
            VolumeCall::WrittenMounts => {
                let file = self.data_dir.join(journal::FILE);
                json!(blocking(move || journal::read(&file)).await?)
            }
            VolumeCall::Rsync { volume } => {
                return Ok(VolumeResponse::Raw(rsync::serve(
                    &self.engine.movable(&volume).await?.path,
                )?));
            }
            VolumeCall::Initialize { access, node_password } => {
                json!(restic::initialize(&access, node_password, &self.cache).await?)
            }
            VolumeCall::Unlock { access } => {
                json!(Restic::new(&access, &self.cache)?.ask(&["unlock", "--remove-all"]).await?)
            }
            VolumeCall::Retire { access, cluster, successors } => {
                let work = backup::retire(Restic::new(&access, &self.cache)?, cluster, successors);
                // It may wait for a lock for longer than its caller does.
                tokio::spawn(work).await.map_err(permanent)??;
                Value::Null
            }
            VolumeCall::UnmountedDisks { volumes, recorded } => {
                let list = self.data_dir.join(crate::data_disks::LIST);
                json!(self.engine.unmounted_disks(&volumes, recorded, list).await?)
            }
            VolumeCall::Snapshots { access } => {
                json!(backup::whole_snapshots(&Restic::new(&access, &self.cache)?).await?)
            }
            VolumeCall::Recover { access, snapshot, loads_images } => {
                let restic = Restic::new(&access, &self.cache)?;
                json!(restore::cluster(&self.engine, &restic, &snapshot, loads_images).await?)
            }
        }))
    }

    fn context(&self, token: String) -> Context {
        let VolumeService { engine, leader, data_dir, cache, staged, stamper, .. } = self.clone();
        Context {
            engine,
            leader,
            data_dir,
            cache,
            staged,
            stamper,
            token,
            progress: watch::Sender::default(),
        }
    }
}

/// Those of the operations that have made these objects. A user's may have a name like theirs.
fn tokens(objects: &Value) -> Vec<String> {
    let all = objects.as_array().into_iter().flatten();
    all.filter_map(|it| it["Labels"][labels::OPERATION].as_str()).map(str::to_owned).collect()
}

async fn within(limit: Millis, what: &str, work: impl Future<Output = Result<()>>) -> Result<()> {
    let result = tokio::time::timeout(std::time::Duration::from_millis(limit.0), work).await;
    result.map_err(|_| permanent(format!("{what} did not finish within {} s", limit.0 / 1_000)))?
}

impl Context {
    async fn run(self, job: VolumeJob) -> Result<OperationOutcome> {
        match job {
            VolumeJob::Install { volumes, absent } => {
                return staging::install(&self, &volumes, &absent).await;
            }
            VolumeJob::Snapshot {
                series,
                content: SnapshotContent::Files { volumes, pass: FilePass::Live },
            } => return live::snapshot(&self, &series, volumes).await,
            VolumeJob::Snapshot { series, content } => {
                return backup::snapshot(&self, &series, content).await;
            }
            VolumeJob::Verify(job) => return verify::run(&self, job).await,
            VolumeJob::Complete { series, outcome, retention, is_manual, comparison } => {
                let restored = comparison.as_ref().and_then(|it| it.restored.clone());
                let outcome =
                    backup::mark(&self, &series, outcome, retention, is_manual, comparison).await?;
                // The service's data goes back to it, and no good snapshot has that data yet.
                let spared = restored.filter(|_| !outcome.state.is_good());
                backup::forget_expired(&self, &series, &outcome.snapshot, retention, spared)
                    .await?;
                return Ok(outcome);
            }
            VolumeJob::Dump { dump, timeout } => {
                within(timeout, "the dump command", backup::save_dump(&self, &dump)).await?
            }
            VolumeJob::Pull(job) => pull::run(&self, &job).await?,
            VolumeJob::Fetch(job) => restore::fetch(&self, &job).await?,
            VolumeJob::Probe { access } => self.restic(&access)?.probe().await?,
            VolumeJob::Check { access, round, subjects } => {
                let restic = self.restic(&access)?;
                restic.check(round).await?;
                backup::check_present(&restic, subjects).await?;
            }
            VolumeJob::CleanUp { volumes } => {
                commands::remove_container(&self).await?;
                staging::remove(&self, &volumes).await?;
            }
        }
        Ok(OperationOutcome::default())
    }

    fn restic(&self, access: &RepositoryAccess) -> Result<Restic> {
        Restic::new(access, &self.cache)
    }

    fn report(&self, done: u64, total: u64) {
        let now = TransferProgress { done, total };
        self.progress.send_if_modified(|known| std::mem::replace(known, now.clone()) != now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_an_operation_has_made_is_cleaned_up() {
        let volumes = json!([
            {"Name": "swarmctl-staging-db", "Labels": null},
            {"Name": "swarmctl-staging-a1", "Labels": {labels::OPERATION: "a1"}},
        ]);
        assert_eq!(tokens(&volumes), ["a1"]);
    }
}
