//! Notes a removed service on its claims.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::object::{FormerService, Service};

use crate::State;
use crate::volumes::former::{has_never_worked, outline};

impl State {
    /// The service is being removed.
    pub(super) fn note_former(&mut self, service: &Service) {
        let name = &service.spec.name;
        let claims = self.claiming_slots(name).into_iter().flat_map(|it| self.claims_of(name, it));
        let copies = BTreeMap::from_iter(claims.map(|(it, _)| ((&it.name, it.node), it)));
        let copies = Vec::from_iter(copies.into_values().cloned());
        let has_worked = copies.iter().any(|it| !has_never_worked(self, service, it));
        let former = (has_worked && service.spec.stack().is_some()).then(|| {
            let (created_at, removed_at) = (service.meta.created_at, self.clock());
            Arc::new(FormerService { spec: outline(service), created_at, removed_at })
        });
        for mut copy in copies {
            for claim in copy.claims.iter_mut().filter(|it| it.service == *name) {
                claim.former.clone_from(&former);
            }
            self.put_volume(copy);
        }
    }
}
