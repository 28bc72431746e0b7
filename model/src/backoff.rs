//! The arithmetic of pauses that grow with each failure.

use crate::Millis;

impl Millis {
    /// This span, doubled `times` times. It saturates, so a limit can follow with `min`.
    #[must_use]
    pub const fn doubled(self, times: u32) -> Millis {
        Millis(self.0.saturating_mul(2_u64.saturating_pow(times)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubling_saturates() {
        assert_eq!([0, 1, 3].map(|times| Millis(250).doubled(times).0), [250, 500, 2_000]);
        assert_eq!(Millis(250).doubled(u32::MAX), Millis(u64::MAX));
    }
}
