//! The table of features: the level that each needs, its name for users, and its commands.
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
    Automation(V2, "schedules, autoscaling, canaries and certificates by ACME");
    CheckedLabels(V2, "the validation of a service's labels");
    FailedRollbacks(V2, "the record of an update that undid itself");
    LongHostnames(V2, "host names over 63 characters");
    NodeRecovery(V2, "absences of nodes, and managers that move or never return");

    Access(V3, "tokens, logins and grants", Command::Access(_));
    Attachments(V3, "standalone containers on overlay networks");
    AuditLog(V3, "the audit log");
    CopiedFiles(V3, "copied files");
    DeployOrder(V3, "migrations, and updates in the order of dependencies");
    DisruptionBudgets(V3, "disruption budgets");
    Encryption(V3, "encryption between nodes");
    HostConditions(V3, "the conditions of hosts");
    IngressSettings(V3, "these settings of the ingress");
    Leases(V3, "at-most-one leases");
    Notifications(V3, "notifications", Command::Notifications(_));
    OneOffs(V3, "one-off commands", Command::OneOff(_));
    OrphanEnds(V3, "the record of how an orphaned task ended");
    Outcomes(V3, "the record of which specs and revisions have served");
    PortChecks(V3, "the check that a task listens on its ports");
    RunRecords(V3, "the record of scheduled runs");
    StackSources(V3, "the Compose files of a revision");
    Standbys(V3, "tasks that are prepared before they are needed");
    ToleratedLabels(V3, "updates of a service that has an invalid label");
    TypedStatus(V3, "the status of services and ACME accounts as fields");
    VolumeClaims(V3, "claiming volumes");
    VolumeForgetting(V3, "forgetting a volume", Command::ForgetVolume { .. });
    VolumeOperations(V3, "moves and backups of volumes", Command::Volumes(_));
    VolumeRecords(V3, "the records of volumes");

    AnonymousVolumes(V4, "the records of anonymous volumes");
    EmptiedVolumes(V4, "noticing that a host has emptied a volume with a backup");
    EncryptionRollback(V4, "going back when encryption stops the traffic");
    Generations(V4, "the generations of volumes", Command::UseVolume { .. });
    Incidents(V4, "health over time", Command::RecordIncident { .. });
    KeptData(V4, "the refusal of updates that leave data behind");
    Operations(V4, "drains and recoveries as operations", Command::Volumes(it) if begins_composite(it));
    StackData(V4, "the record of a stack's directories and volumes", Command::RecordStackData { .. });
    Verdicts(V4, "judging a deploy by what it has changed, and by its answers");
    VerifiedBackups(V4, "verified backups, and restores under another name");
}

fn begins_composite(change: &VolumeChange) -> bool {
    matches!(change, VolumeChange::Begin(spec) if spec.kind.is_composite())
}

impl Feature {
    pub(crate) fn is_in(self, level: FeatureLevel) -> bool {
        level >= self.row().0
    }
}

impl State {
    /// Whether the cluster's level has the feature.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.level())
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
