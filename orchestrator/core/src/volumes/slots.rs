//! Which slots a replicated service has. Scaling down keeps the oldest data, so they need not be 1 to N.

use std::collections::BTreeSet;

use model::object::{Service, Slot};
use model::{Desired, Millis, Timestamp};

use super::{Policy, data_since, mounts};
use crate::State;

/// Data made within this time counts as equally old, so that replicas that were deployed together
/// go from the highest number down, whichever of them started first.
const SAME_AGE: Millis = Millis::from_secs(60);

/// The order in which slots with data of these ages are kept.
pub(crate) fn oldest_first(mut slots: Vec<(Timestamp, Slot)>) -> Vec<Slot> {
    slots.sort_unstable();
    let mut first_of_age: Option<Timestamp> = None;
    for (since, _) in &mut slots {
        *since = first_of_age.filter(|first| *first + SAME_AGE >= *since).unwrap_or(*since);
        first_of_age = Some(*since);
    }
    slots.sort_unstable();
    slots.into_iter().map(|(_, slot)| slot).collect()
}

/// Those that have data which the service needs, in that order.
pub(crate) fn with_data(state: &State, service: &Service) -> Vec<Slot> {
    if Policy::of(&service.spec.labels).is_some_and(Policy::leaves_data) {
        return Vec::new();
    }
    let claimed = state.claiming_slots(&service.spec.name).into_iter().filter(|it| *it > 0);
    let dated = |slot| Some((data_since(state, service, slot)?, slot));
    oldest_first(claimed.map(Slot::Replica).filter_map(dated).collect())
}

/// Those that it has or is about to get. A service that is scaled to 0 keeps all that have data.
pub(crate) fn current(state: &State, service: &Service) -> BTreeSet<Slot> {
    let (with_data, mut slots) = (with_data(state, service), BTreeSet::new());
    let count = mounts::replicas(service).filter(|it| *it > 0);
    let count = count.map_or(with_data.len().max(1), |it| it as usize);
    let held = state.tasks_of(service.id).filter(|it| it.desired <= Desired::Running);
    let mut all = held.map(|it| it.slot).chain(with_data).chain((1..).map(Slot::Replica));
    while slots.len() < count {
        slots.extend(all.next());
    }
    slots
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_data_is_kept_first_and_equally_old_data_by_number() {
        let slots = [(900_000, 1), (3_000, 2), (1_000, 3), (2_000, 4)];
        let slots = slots.map(|(since, number)| (Timestamp(since), Slot::Replica(number)));
        assert_eq!(oldest_first(slots.to_vec()), [2, 3, 4, 1].map(Slot::Replica));
    }
}
