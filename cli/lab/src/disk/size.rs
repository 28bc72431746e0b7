//! The size of a host's disk, as `--disk-size` takes it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Room for the journal, a copy of `/etc` and an engine without images.
const MIN_MEBIBYTES: u32 = 128;

/// A size in whole mebibytes, at least [`MIN_MEBIBYTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSize {
    mebibytes: u32,
}

impl DiskSize {
    pub(super) fn bytes(self) -> u64 {
        u64::from(self.mebibytes) << 20
    }
}

impl FromStr for DiskSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let in_unit = |(unit, factor): (char, u32)| {
            text.to_ascii_uppercase().strip_suffix(unit)?.parse::<u32>().ok()?.checked_mul(factor)
        };
        match [('M', 1), ('G', 1024)].into_iter().find_map(in_unit) {
            Some(mebibytes) if mebibytes >= MIN_MEBIBYTES => Ok(Self { mebibytes }),
            Some(_) => Err(format!("a disk has at least {MIN_MEBIBYTES}M")),
            None => Err("a size is a whole number with M or G, such as 512M or 2G".into()),
        }
    }
}

impl fmt::Display for DiskSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.mebibytes % 1024 {
            0 => write!(f, "{}G", self.mebibytes / 1024),
            _ => write!(f, "{}M", self.mebibytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_needs_a_unit_and_room_for_a_host() {
        for (text, shown) in [("2G", "2G"), ("2048m", "2G"), ("128M", "128M")] {
            assert_eq!(text.parse::<DiskSize>().expect("a size").to_string(), shown);
        }
        for text in ["", "G", "2", "1.5G", "-1G", "127M", "4194304G"] {
            assert!(text.parse::<DiskSize>().is_err(), "{text} was accepted");
        }
    }
}
