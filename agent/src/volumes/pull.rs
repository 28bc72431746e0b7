//! Copies volumes from the source of a move, in passes.
//!
//! Size and modification time can miss a change, so a pass compares the content of each file whose
//! inode has changed since the pass before began, or whose directory was renamed. After an interrupted
//! pass it compares all.

use std::time::{Duration, Instant};

use model::wire::volumes::{JobError, PullJob, Survey};
use transport::client::{full, read};

use super::error::{Result, VolumeError, blocking, permanent, transient};
use super::rsync::{self, Selection, Transfer};
use super::staging::{Staging, check_inner, check_kind, check_space, flush, has_content};
use super::{Context, images, relay, survey};

/// Has the start of the last pass by the source's clock, if that pass is complete and on disk.
const SYNCED: &str = "synced";
/// Passes go on until one is this quick or they gain little: the last keeps the services waiting.
const QUICK: Duration = Duration::from_secs(2);
const MAX_PASSES: usize = 4;
const MAX_SURVEY: usize = 16 << 20;

/// One volume at the start of a pass.
struct Pass {
    index: usize,
    staging: Staging,
    source: Survey,
    copy: Survey,
}

pub(super) async fn run(context: &Context, job: &PullJob) -> Result<()> {
    if job.is_final {
        return finish(context, job).await;
    }
    for name in job.volumes.iter().filter(|it| !job.superseded.contains(it)) {
        if context.engine.locate(name).await?.map_or(Ok(false), |it| has_content(&it.path))? {
            return Err(permanent(format!(
                "{name} already has content here; remove it, or choose another node"
            )));
        }
    }
    images::ensure(context, job.operation, &job.images).await?;
    let mut previous = Duration::MAX;
    for _ in 0..MAX_PASSES {
        let passes = begin(context, job).await?;
        let (began, mut is_complete) = (Instant::now(), true);
        for pass in &passes {
            is_complete &= copy(context, job, pass, &passes).await? == Transfer::Complete;
        }
        if is_complete && (began.elapsed() < QUICK || began.elapsed() > previous / 2) {
            break;
        }
        previous = began.elapsed();
    }
    Ok(())
}

async fn finish(context: &Context, job: &PullJob) -> Result<()> {
    let passes = begin(context, job).await?;
    for (pass, name) in passes.iter().zip(&job.volumes) {
        if let Transfer::Partial(why) = copy(context, job, pass, &passes).await? {
            return Err(permanent(why));
        }
        // The source is asked again, in case something outside of the cluster writes to it.
        if pass.has_work() {
            let after = Pass::begin(context, job, pass.index).await?;
            if after.source.digest != after.copy.digest {
                return Err(permanent(format!(
                    "the copy of {name} differs from its source; some other program may be writing to it"
                )));
            }
        }
        check_inner(name, &pass.staging.data(), &job.inner)?;
        pass.staging.mark_ready(&pass.source.labels).await?;
    }
    Ok(())
}

async fn begin(context: &Context, job: &PullJob) -> Result<Vec<Pass>> {
    let (mut passes, mut bytes, mut files) = (Vec::new(), 0, 0);
    for index in 0..job.volumes.len() {
        let pass = Pass::begin(context, job, index).await?;
        // Runs of zeros become holes, so the lengths tell better what a copy still lacks.
        bytes +=
            pass.source.bytes_on_disk.saturating_sub(pass.copy.bytes_on_disk.max(pass.copy.bytes));
        files += pass.source.files.saturating_sub(pass.copy.files);
        check_space(&pass.staging.0, bytes, files)?;
        passes.push(pass);
    }
    Ok(passes)
}

impl Pass {
    async fn begin(context: &Context, job: &PullJob, index: usize) -> Result<Pass> {
        let staging = Staging::open(context, &job.volumes[index], index).await?;
        let since: Option<i64> =
            std::fs::read_to_string(staging.0.join(SYNCED)).ok().and_then(|it| it.parse().ok());
        let source = async {
            let (what, body) = (format!("survey/{index}"), full(serde_json::to_vec(&since)?));
            let response = relay::open(context, job.operation, &what, body).await?;
            let response = response.ok_or_else(|| transient("no source"))?;
            let bytes = read(response, MAX_SURVEY).await.map_err(transient)?;
            let found: std::result::Result<Survey, JobError> =
                serde_json::from_slice(&bytes).map_err(transient)?;
            found.map_err(|it| {
                VolumeError(JobError { message: format!("at the source, {}", it.message), ..it })
            })
        };
        let data = staging.data();
        let (source, copy) = tokio::try_join!(source, blocking(move || survey::walk(&data)))?;
        check_kind(context, &job.volumes[index], source.is_file).await?;
        Ok(Pass { index, staging, source, copy })
    }

    fn has_work(&self) -> bool {
        self.source.is_touched || self.source.digest != self.copy.digest
    }
}

async fn copy(context: &Context, job: &PullJob, pass: &Pass, all: &[Pass]) -> Result<Transfer> {
    if !pass.has_work() {
        return Ok(Transfer::Complete);
    }
    let (total, data) = (all.iter().map(|it| it.source.bytes).sum(), pass.staging.data());
    let before = all[..pass.index].iter().map(|it| it.source.bytes).sum::<u64>() + pass.copy.bytes;
    let run = async |mut options: Vec<String>, only: Option<Vec<String>>| {
        options.extend(job.rate.map(|rate| format!("--bwlimit={}", rate.div_ceil(1_024))));
        // Holes travel as zeros. `--sparse` also frees space that a database has reserved with zeros.
        if pass.source.has_holes {
            options.extend(["--sparse", "--compress", "--compress-level=1"].map(str::to_owned));
        }
        // Writing in place would also change a name that is no longer linked at the source.
        options.extend((!pass.copy.has_hard_links).then(|| "--inplace".to_owned()));
        let report = |done: u64| context.report((before + done).min(total), total);
        let selection = match &only {
            _ if pass.source.is_file => Selection::SingleFile,
            Some(names) => Selection::Entries(names),
            None => Selection::Directory,
        };
        rsync::copy(context, (job.operation, pass.index), &data, &options, selection, report).await
    };
    context.report(before.min(total), total);
    pass.staging.write(SYNCED, Vec::new()).await?;
    let is_compared = match &pass.source.changed {
        None => pass.copy.files == 0,
        Some(changed) if changed.is_empty() => true,
        Some(changed) => {
            run(vec!["--ignore-times".to_owned()], Some(changed.clone())).await?
                == Transfer::Complete
        }
    };
    let options = ["--delete"].into_iter().chain((!is_compared).then_some("--checksum"));
    let transfer = run(options.map(str::to_owned).collect(), None).await?;
    if transfer == Transfer::Complete {
        flush(&data).await?;
        pass.staging.write(SYNCED, pass.source.at.to_string().into_bytes()).await?;
    }
    Ok(transfer)
}
