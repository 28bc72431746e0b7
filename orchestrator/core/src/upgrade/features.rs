//! The features that are refused below a level, with their names for users and their commands.
//!
//! The features that a service's spec asks for are in [`model::features`], which clients use too.

use model::FeatureLevel;

use crate::State;
use crate::command::{Command, CommandError, VolumeChange};

macro_rules! features {
    ($($feature:ident($level:ident, $name:literal $(, $commands:pat $(if $guard:expr)?)?);)+) => {
        /// Something that a cluster has from a feature level on.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $(#[doc = $name] $feature,)+
        }

        impl Feature {
            fn row(self) -> (FeatureLevel, &'static str) {
                match self {
                    $(Feature::$feature => (FeatureLevel::$level, $name),)+
                }
            }
        }

        impl State {
            /// Refuses a command that needs a feature which the cluster's level lacks.
            pub(crate) fn require_for(&self, command: &Command) -> Result<(), CommandError> {
                $($(if matches!(command, $commands $(if $guard)?) {
                    self.require(Feature::$feature)?;
                })?)+
                Ok(())
            }
        }
    };
}

// The level of a row never changes once that level is released.
features! {
    Access(V3, "tokens, logins and grants", Command::Access(_));
    AuditLog(V3, "the audit log");
    CopiedFiles(V3, "copied files");
    Encryption(V3, "encryption between nodes");
    IngressSettings(V3, "these settings of the ingress");
    Notifications(V3, "notifications", Command::Notifications(_));
    OneOffs(V3, "one-off commands", Command::OneOff(_));
    VolumeClaims(V3, "claiming volumes");
    VolumeForgetting(V3, "forgetting a volume", Command::ForgetVolume { .. });
    VolumeOperations(V3, "moves and backups of volumes", Command::Volumes(_));
    VolumeRecords(V3, "the records of volumes");

    AnonymousVolumes(V4, "the records of anonymous volumes");
    DetachedOneOffs(V4, "detached one-off commands");
    Generations(V4, "the generations of volumes", Command::UseVolume { .. });
    Incidents(V4, "health over time", Command::RecordIncident { .. });
    ObjectRecords(V4, "the owners of objects", Command::RestoreRecords { .. });
    Operations(V4, "drains and recoveries as operations", Command::Volumes(it) if begins_composite(it));
    ServiceHolds(V4, "holding a service for a takeover", Command::CreateService { is_held: true, .. } | Command::ReleaseService { .. });
    StackData(V4, "the record of a stack's directories and volumes", Command::RecordStackData { .. });
    StaticAddresses(V4, "static addresses");
    VerifiedBackups(V4, "verified backups, and restores under another name", Command::Volumes(it) if matches!(**it, VolumeChange::ForgetBackups(_)));
}

fn begins_composite(change: &VolumeChange) -> bool {
    matches!(change, VolumeChange::Begin(spec) if spec.kind.is_composite())
}

impl State {
    /// Whether the cluster's level has the feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        self.level() >= feature.row().0
    }

    /// What an operator has to do if the feature is missing, for a refusal in the caller's words.
    pub(crate) fn steps_to(&self, feature: Feature) -> Option<String> {
        (!self.has(feature)).then(|| super::remaining_steps(self))
    }

    /// Checks that the cluster's level has the feature.
    ///
    /// # Errors
    /// Names the feature, and says how to finish the upgrade.
    pub fn require(&self, feature: Feature) -> Result<(), CommandError> {
        if self.has(feature) { Ok(()) } else { Err(super::unavailable(self, feature.row().1)) }
    }
}
