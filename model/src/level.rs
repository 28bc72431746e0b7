//! Feature levels: the versions of the replicated state machine.
//!
//! A cluster is at one level, which says what its log entries mean and which features it has. It
//! rises only when an operator finalizes an upgrade, so that until then every host can go back.

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de};

/// A feature level. It is a number, so that a program can name levels that it does not support.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize, Display,
)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// Release 0.1.0 at commit dfe08d7.
    pub const V1: FeatureLevel = FeatureLevel(1);
    /// Release 0.1.0 at commit 11aa27a: routes, probes, schedules, autoscaling and canaries.
    pub const V2: FeatureLevel = FeatureLevel(2);
    /// Release 0.2.0: specs are validated before the log, and status is typed.
    pub const V3: FeatureLevel = FeatureLevel(3);
    /// Release 0.3.0.
    pub const V4: FeatureLevel = FeatureLevel(4);
    /// The highest level that this program supports.
    pub const LATEST: FeatureLevel = FeatureLevel::V4;
}

impl Default for FeatureLevel {
    /// The level of a new cluster.
    fn default() -> Self {
        FeatureLevel::LATEST
    }
}

/// Reads the level of stored data, which a program must not interpret by the rules of another.
///
/// # Errors
/// When it is above [`FeatureLevel::LATEST`].
pub fn supported<'de, D: Deserializer<'de>, T: From<FeatureLevel>>(
    input: D,
) -> Result<T, D::Error> {
    let (level, latest) = (FeatureLevel::deserialize(input)?, FeatureLevel::LATEST);
    if level > latest {
        return Err(de::Error::custom(format!(
            "the cluster is at feature level {level}, and this program supports up to {latest}: upgrade this host"
        )));
    }
    Ok(level.into())
}
