//! Which slots a replicated service has. Scaling down keeps the oldest data, so they need not be 1 to N.

use std::collections::BTreeSet;

use model::object::{Service, Slot, Volume};
use model::{Millis, ServiceId, Timestamp};

use super::{data_since, mounts};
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

/// Those with data that the service had when it ended. It goes on with them, and not with the data
/// of a slot that was scaled away.
pub(crate) fn resumed(state: &State, service: &Service) -> Vec<Slot> {
    let mut slots = with_data(state, service);
    slots.retain(|slot| {
        let Slot::Replica(number) = slot else { return false };
        state.claims_of(&service.spec.name, *number).iter().any(|(_, claim)| claim.resumes)
    });
    slots
}

/// The copy with a note of the slots that these services have now. One without any keeps its notes.
pub(crate) fn noted(state: &State, copy: &Volume, is_meant: impl Fn(ServiceId) -> bool) -> Volume {
    let mut copy = copy.clone();
    for claim in &mut copy.claims {
        if let Some(id) =
            claim.owner.filter(|id| is_meant(*id) && held(state, *id).next().is_some())
        {
            claim.resumes = held(state, id).any(|it| it == Slot::Replica(claim.slot));
        }
    }
    copy
}

/// Those that it has or is about to get. A service that is scaled to 0 keeps all that have data.
pub(crate) fn current(state: &State, service: &Service) -> BTreeSet<Slot> {
    let (count, former) = match mounts::replicas(service) {
        Some(count @ 1..) => (count as usize, resumed(state, service)),
        _ => {
            let all = with_data(state, service);
            (all.len().max(1), all)
        }
    };
    let mut all = held(state, service.id).chain(former).chain((1..).map(Slot::Replica));
    let mut slots = BTreeSet::new();
    while slots.len() < count {
        slots.extend(all.next());
    }
    slots
}

fn held(state: &State, service: ServiceId) -> impl Iterator<Item = Slot> {
    state.wanted_tasks(service).map(|it| it.slot)
}

fn with_data(state: &State, service: &Service) -> Vec<Slot> {
    let claimed = state.claiming_slots(&service.spec.name).into_iter().filter(|it| *it > 0);
    let dated = |slot| Some((data_since(state, service, slot)?, slot));
    oldest_first(claimed.map(Slot::Replica).filter_map(dated).collect())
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
