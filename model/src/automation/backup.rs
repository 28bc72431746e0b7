//! When and how a service's volumes are backed up.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::cron::Timetable;
use super::labels::{Errors, LabelGroup, valid};
use crate::Millis;
use crate::spec::{LOCAL_VOLUMES_LABEL, ModeKind, Mount, ServiceSpec};
use crate::storage::SAME_NODE_TARGET;

/// The labels of a backup policy.
pub const BACKUP: LabelGroup = LabelGroup("swarmctl.backup.");
const KEEP: [&str; 4] = ["keep_last", "keep_daily", "keep_weekly", "keep_monthly"];
/// The keys that say which backups count as good.
pub(crate) const CHECKS: [&str; 4] = ["verify", "verify_every", "max_shrink", "dump_omits"];
const VERIFY_EVERY: Millis = Millis::from_secs(30 * 86_400);

/// The backups of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct BackupPolicy {
    pub repository: String,
    pub timetable: Timetable,
    pub mode: BackupMode,
    /// The writable mounts whose data is saved.
    pub mounts: Vec<Mount>,
    pub retention: Retention,
    pub timeout: Millis,
    /// A shell command that succeeds if restored data is usable.
    pub verify: Option<String>,
    /// `None` if backups are verified only on request.
    pub verify_every: Option<Millis>,
    /// By how many percent a backup may be smaller than the last good one, if the user says.
    pub max_shrink: Option<u8>,
    /// The names at the top of the volume that a dump leaves out on purpose. `*` stands for all.
    pub dump_omits: Vec<String>,
}

/// What makes a backup consistent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupMode {
    Stop,
    Live,
    /// Shell commands: one prints the data, the other fills an empty volume from that.
    Dump {
        dump: String,
        restore: String,
    },
}

/// How many snapshots are kept, as restic counts them. `last` is never 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub last: u64,
    pub daily: u64,
    pub weekly: u64,
    pub monthly: u64,
}

impl Default for Retention {
    fn default() -> Retention {
        Retention { last: 3, daily: 7, weekly: 4, monthly: 6 }
    }
}

impl BackupPolicy {
    pub(super) fn of(spec: &ServiceSpec) -> Option<BackupPolicy> {
        valid(|errors| BackupPolicy::parse(spec, errors))
    }

    /// Includes a database's [formerly anonymous](crate::anonymous) volume.
    pub fn cover(&mut self, database: &Mount) {
        let BackupMode::Dump { restore, .. } = &self.mode else {
            return self.mounts.push(database.clone());
        };
        // A dump stands for one volume. A configuration file may keep the data in the spec's own.
        let is_meant = |it: &Mount| {
            let (own, other) = (Path::new(&it.target), Path::new(&database.target));
            restore.contains(&it.target) && !own.starts_with(other) && !other.starts_with(own)
        };
        if !self.mounts.iter().any(is_meant) {
            self.mounts = vec![database.clone()];
        }
    }

    pub(super) fn parse(spec: &ServiceSpec, errors: &mut Errors) -> Option<BackupPolicy> {
        BACKUP.keys(&spec.labels).next()?;
        let keys =
            ["repository", "schedule", "timezone", "mode", "dump", "restore", "paths", "timeout"];
        let keys = [&keys[..], &KEEP, &CHECKS].concat();
        let mut labels = BACKUP.reader(&spec.labels, errors).only(&keys);
        let zone = labels.time_zone();
        let timetable = labels.timetable("schedule", zone);
        let repository = text(spec, "repository").filter(|it| !it.contains([':', '/']));
        if repository.is_none() {
            let message =
                "expected the name of a repository; `swarmctl repository add NAME URL` creates one";
            labels.refuse("repository", message);
        }
        let roams =
            spec.labels.get(LOCAL_VOLUMES_LABEL).is_some_and(|it| it == "move" || it == "per-node");
        if roams || !matches!(spec.mode.kind(), ModeKind::Replicated { .. }) {
            let message = "backups need a replicated service whose tasks stay with their volumes";
            labels.refuse("repository", message);
        }
        let mode = mode(spec).map_err(|why| labels.refuse("mode", why)).ok();
        let mounts = mounts(spec).map_err(|why| labels.refuse("paths", why)).ok();
        let keep = KEEP.map(|key| labels.number(key));
        let [last, daily, weekly, monthly] = keep.map(Option::unwrap_or_default);
        let retention = Retention { last: last.max(1), daily, weekly, monthly };
        let timeout = labels.duration("timeout").filter(|it| it.0 > 0);
        let verify_every = labels.duration("verify_every");
        let max_shrink = labels.value("max_shrink", "1% to 100%", |text| {
            text.trim_end_matches('%').trim().parse().ok().filter(|it| (1..=100).contains(it))
        });
        let dump_omits = labels.value("dump_omits", "names at the top of the volume", |text| {
            let names = Vec::from_iter(text.split(',').map(|it| it.trim().trim_end_matches('/')));
            let is_name = |it: &&str| *it == "*" || !(it.is_empty() || it.contains(['/', '*']));
            names.iter().all(is_name).then(|| Vec::from_iter(names.into_iter().map(str::to_owned)))
        });
        if dump_omits.is_some() && text(spec, "dump").is_none() {
            labels.refuse("dump_omits", "it needs `mode: dump`; the other modes save every file");
        }
        let verify = text(spec, "verify");
        if verify.is_some() && mounts.iter().flatten().any(is_partial) {
            labels.refuse("verify", "it needs whole volumes, without `subpath`");
        }
        let hours = if mode == Some(BackupMode::Stop) { 1 } else { 12 };
        Some(BackupPolicy {
            repository: repository?,
            timetable: timetable?,
            mode: mode?,
            mounts: mounts?,
            retention: if keep == [None; 4] { Retention::default() } else { retention },
            timeout: timeout.unwrap_or(Millis::from_secs(hours * 3_600)),
            verify,
            verify_every: Some(verify_every.unwrap_or(VERIFY_EVERY)).filter(|it| it.0 > 0),
            max_shrink,
            dump_omits: dump_omits.unwrap_or_default(),
        })
    }
}

fn is_partial(mount: &Mount) -> bool {
    mount.volume_options.as_ref().is_some_and(|it| !it.subpath.is_empty())
}

fn text(spec: &ServiceSpec, key: &str) -> Option<String> {
    spec.labels.get(&BACKUP.label(key)).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
}

fn mode(spec: &ServiceSpec) -> Result<BackupMode, &'static str> {
    match (text(spec, "mode").as_deref(), text(spec, "dump"), text(spec, "restore")) {
        (Some("stop"), None, None) => Ok(BackupMode::Stop),
        (Some("live"), None, None) => Ok(BackupMode::Live),
        (Some("dump") | None, Some(dump), Some(restore)) => Ok(BackupMode::Dump { dump, restore }),
        (Some("stop" | "live"), ..) => Err("`dump` and `restore` need the mode dump"),
        (Some("dump"), ..) | (None, Some(_), _) => Err(
            "a dump needs two commands: `dump` prints the data, and `restore` fills an empty volume from it",
        ),
        _ => Err(
            "choose a mode: stop (the service pauses), dump (by a command) or live (unsafe for databases)",
        ),
    }
}

fn mounts(spec: &ServiceSpec) -> Result<Vec<Mount>, String> {
    let is_local = |it: &Mount| it.is_local_volume() || matches!(it.r#type.as_str(), "" | "bind");
    let own = spec.task_template.mounts().filter(|it| it.target != SAME_NODE_TARGET);
    let mut all = Vec::from_iter(own.filter(|it| it.is_writable_data() && is_local(it)).cloned());
    // `cover` adds a database's anonymous volume once its node has reported it.
    let task = &spec.task_template;
    let mut awaits_volume = crate::exclusive::lacks_database_mount(task);
    if let Some(paths) = text(spec, "paths") {
        let find = |path: &str| {
            let found = all.iter().find(|it| Path::new(&it.target) == Path::new(path.trim()));
            found.cloned().ok_or_else(|| {
                format!("no local volume or directory is mounted writable at {path}")
            })
        };
        let is_anonymous = |path: &&str| crate::exclusive::is_database(task, path.trim());
        let (anonymous, own): (Vec<_>, Vec<_>) = paths.split(',').partition(is_anonymous);
        all = own.into_iter().map(find).collect::<Result<_, _>>()?;
        awaits_volume = !anonymous.is_empty();
    }
    if all.is_empty() && !awaits_volume {
        Err("nothing to back up: mount a named volume or a directory, not read-only".to_owned())
    } else if text(spec, "dump").is_some() && all.len() > 1 {
        Err("a dump stands for one whole volume: give its mount point under `paths`".to_owned())
    } else if text(spec, "dump").is_some() && all.iter().any(is_partial) {
        Err("a dump stands for one whole volume: mount it without `subpath`, or use `mode: stop`"
            .to_owned())
    } else {
        Ok(all)
    }
}
