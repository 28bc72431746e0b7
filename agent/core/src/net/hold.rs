//! How long the ingress keeps a client waiting while no task accepts it.

use model::Millis;

/// The longest wait for an update, whose new task may never get ready.
pub(super) const MAX_EXTENDED: Millis = Millis::from_secs(60);

/// The wait of one request or connection. Its limit counts from the end of an update, because the
/// stop and start of a single replica can take longer than anyone should wait for a broken service.
#[derive(Clone, Copy, Debug)]
pub struct Hold {
    limit: Millis,
    /// How long the client had waited when an update was last seen.
    extended_by: Millis,
}

impl Hold {
    #[must_use]
    pub fn new(limit: Millis) -> Hold {
        Hold { limit, extended_by: Millis(0) }
    }

    /// The time that is left; `None` when the client is to be refused. Ask again after each pause.
    pub fn remaining(&mut self, waited: Millis, is_updating: bool) -> Option<Millis> {
        if is_updating {
            self.extended_by = waited;
        }
        let extended = self.limit.0.saturating_add(self.extended_by.0).min(MAX_EXTENDED.0);
        extended.max(self.limit.0).checked_sub(waited.0).filter(|left| *left > 0).map(Millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hold_during_an_update_is_extended_up_to_a_minute() {
        for (limit, update, end) in [(15, 0, 15), (5, 20, 25), (15, 500, 60), (90, 500, 90)] {
            let mut hold = Hold::new(Millis::from_secs(limit));
            let is_over =
                |at: &u64| hold.remaining(Millis::from_secs(*at), *at <= update).is_none();
            assert_eq!((0..500).find(is_over), Some(end));
        }
    }
}
