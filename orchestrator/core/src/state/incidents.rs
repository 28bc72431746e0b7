//! The open incidents. Neither the planner nor the nodes hear of their changes.

use model::Id;
use model::object::{Incident, IncidentKey, IncidentKind};

use super::State;
use super::transaction::Transaction;
use crate::command::Response;

impl State {
    /// Those of a removed service or node stay until the leader's next round.
    pub fn incidents(&self) -> impl Iterator<Item = (&IncidentKey, &Incident)> {
        self.incidents.iter()
    }

    /// The open incident with this key.
    #[must_use]
    pub fn incident(&self, key: IncidentKey) -> Option<&Incident> {
        self.incidents.get(&key)
    }

    /// Those of one service or node.
    pub fn incidents_of(&self, object: Id) -> impl Iterator<Item = (IncidentKind, &Incident)> {
        let rest = self.incidents.range((object, IncidentKind::Errors)..);
        rest.take_while(move |(key, _)| key.0 == object).map(|(key, incident)| (key.1, incident))
    }
}

impl Transaction<'_> {
    pub(super) fn record_incident(&mut self, key: IncidentKey, new: Option<&Incident>) -> Response {
        match new {
            Some(incident) => self.state.incidents.insert(key, incident.clone()),
            None => self.state.incidents.remove(&key),
        };
        Response::Done
    }
}
