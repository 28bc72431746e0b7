//! Backup repositories, and what is known of the backups in them. Stored from feature level 3 on.

use std::collections::BTreeMap;
use std::fmt;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::automation::Timetable;

const MIN_PASSWORD: usize = 12;

/// A restic repository under a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RepositorySpec {
    pub name: String,
    pub access: RepositoryAccess,
    /// When the cluster itself is backed up: a cron expression.
    pub schedule: String,
}

/// Where a repository is, and its credentials. No response has them, except a backup.
#[derive(Clone, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RepositoryAccess {
    /// An absolute path, `sftp:…` or `s3:…`, as restic takes them.
    #[serde(rename = "URL")]
    pub url: String,
    pub password: String,
    /// Variables whose names begin with `AWS_`.
    pub env: BTreeMap<String, String>,
    #[serde(rename = "SSHKey")]
    pub ssh_key: String,
    pub known_hosts: String,
    /// PEM: authorities to trust instead of the host's.
    #[serde(rename = "CACert")]
    pub ca_cert: String,
}

impl fmt::Debug for RepositoryAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RepositoryAccess").finish_non_exhaustive()
    }
}

impl RepositoryAccess {
    /// `user@host` and the port of an SFTP repository, if they are valid.
    #[must_use]
    pub fn ssh_destination(&self) -> Option<(&str, u16)> {
        let (destination, port) = match self.url.strip_prefix("sftp://") {
            Some(rest) => {
                let authority = rest.split_once('/')?.0;
                authority.split_once(':').unwrap_or((authority, "22"))
            }
            None => (self.url.strip_prefix("sftp:")?.split_once(':')?.0, "22"),
        };
        let is_plain = destination.starts_with(|c: char| c.is_ascii_alphanumeric())
            && destination.chars().all(|c| c.is_ascii_alphanumeric() || "@.-_".contains(c));
        is_plain.then_some((destination, port.parse().ok()?))
    }

    /// Every mistake. None quotes a credential.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let (url, is_sftp) = (&self.url, self.ssh_destination().is_some());
        let is_s3 = url.starts_with("s3:") && !url.contains('@');
        let has = |key| self.env.get(key).is_some_and(|it| !it.is_empty());
        let rules = [
            (
                url.starts_with('/') || is_sftp || is_s3,
                "invalid address: expected /DIRECTORY, sftp:USER@HOST:/PATH, sftp://USER@HOST:PORT//PATH or s3:https://HOST/BUCKET",
            ),
            (
                self.password.chars().count() >= MIN_PASSWORD,
                &format!("the password needs at least {MIN_PASSWORD} characters"),
            ),
            (
                self.env.keys().all(|it| it.starts_with("AWS_")),
                "only variables whose names begin with AWS_ can be set",
            ),
            (
                !is_s3 || (has("AWS_ACCESS_KEY_ID") && has("AWS_SECRET_ACCESS_KEY")),
                "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (--env-file)",
            ),
            (
                !is_sftp || self.ssh_key.contains("PRIVATE KEY"),
                "SFTP needs a private key without a passphrase (--ssh-key)",
            ),
            (
                !is_sftp || !self.known_hosts.is_empty(),
                "SFTP needs the server's host key (--known-hosts), as ssh-keyscan prints it",
            ),
        ];
        rules.iter().filter(|(holds, _)| !holds).map(|(_, text)| (*text).to_owned()).collect()
    }
}

impl RepositorySpec {
    /// Parses the schedule.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn timetable(&self) -> Result<Timetable, String> {
        Timetable::parse(&self.schedule, None)
    }
}

/// A repository of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub spec: RepositorySpec,
    pub created_at: Timestamp,
    /// When its password or credentials were last replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_changed_at: Option<Timestamp>,
    pub records: Vec<BackupRecord>,
}

impl Repository {
    /// `None` before the first attempt has ended.
    #[must_use]
    pub fn record(&self, subject: &BackupSubject) -> Option<&BackupRecord> {
        self.records.iter().find(|it| it.subject == *subject)
    }
}

/// A slot of a service, by name, so that it means the same in another cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize, Display)]
#[display("{service}.{slot}")]
pub struct Replica {
    pub service: String,
    pub slot: u64,
}

/// What runs on a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupSubject {
    Replica(Replica),
    Cluster,
    /// The check of the repository.
    Check,
}

/// How the latest attempts for one subject have ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    pub subject: BackupSubject,
    pub first_success: Option<Timestamp>,
    pub last_success: Option<Timestamp>,
    pub last_attempt: Timestamp,
    /// Of the last attempt.
    pub error: Option<String>,
    /// In a row.
    pub failures: u32,
    /// When the last backup ended that was good and verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verified: Option<Timestamp>,
    /// That of the newest snapshot.
    #[serde(default, skip_serializing_if = "SnapshotState::is_uploaded")]
    pub state: SnapshotState,
    /// Unless a good backup has followed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<RestoredSnapshot>,
    /// The time of the newest good snapshot that a recovery has found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited: Option<Timestamp>,
    /// The same for the verified ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_verified: Option<Timestamp>,
}

/// The snapshot that a replica has gone back to. Its newer ones until then were given up.
#[derive(Clone, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub struct RestoredSnapshot {
    pub id: String,
    pub at: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made: Option<Timestamp>,
    /// Those that it has filled. Another service may have restored a volume that both use.
    #[serde(default)]
    pub volumes: Vec<crate::storage::VolumeName>,
}

/// What is known of a snapshot that was saved whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SnapshotState {
    #[default]
    Uploaded,
    /// It was restored into a scratch volume, and checked.
    Verified,
    /// It is much smaller than the last good one, or of other data.
    Suspect,
    /// Its verification has failed.
    Broken,
}

impl SnapshotState {
    /// Whether nothing else is known.
    #[must_use]
    pub fn is_uploaded(&self) -> bool {
        *self == SnapshotState::Uploaded
    }

    /// The others are kept, but restored only by their id.
    #[must_use]
    pub fn is_good(self) -> bool {
        matches!(self, SnapshotState::Uploaded | SnapshotState::Verified)
    }

    /// As lists and the snapshot's tag have it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            SnapshotState::Uploaded => "uploaded",
            SnapshotState::Verified => "verified",
            SnapshotState::Suspect => "suspect",
            SnapshotState::Broken => "broken",
        }
    }
}
