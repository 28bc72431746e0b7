//! Notes a removed service on its claims, and later that its stack has gone on without it.

use std::sync::Arc;

use model::exclusive::exclusive_mounts;
use model::object::{FormerService, Service, Volume};

use crate::State;
use crate::volumes::former::{self, has_never_worked, notes, outline};

impl State {
    /// The service is being removed.
    pub(super) fn note_former(&mut self, service: &Service) {
        self.update_global_claims(service, None);
        let name = &service.spec.name;
        let has_worked =
            self.claimed_by(name).iter().any(|it| !has_never_worked(self, service, it));
        let is_database =
            service.job.is_none() && exclusive_mounts(service.task()).next().is_some();
        let former = (has_worked && (is_database || service.spec.stack().is_some())).then(|| {
            FormerService { spec: outline(service), is_settled: former::was_dropped(self, service) }
        });
        self.put_former(name, former);
    }

    /// The stack has been deployed.
    pub(crate) fn settle_removals(&mut self, stack: &str) {
        for open in former::of_stack(self, stack).into_iter().filter(|it| !it.is_settled) {
            let settled = FormerService { spec: open.spec.clone(), is_settled: true };
            self.put_former(&open.spec.name, Some(settled));
        }
    }

    fn claimed_by(&self, service: &str) -> Vec<Volume> {
        let own = self.volumes().filter(|copy| notes(copy).any(|it| it.0 == service));
        own.map(|it| Volume::clone(it)).collect()
    }

    fn put_former(&mut self, service: &str, former: Option<FormerService>) {
        let former = former.map(Arc::new);
        for mut copy in self.claimed_by(service) {
            for claim in copy.claims.iter_mut().filter(|it| it.service == service) {
                claim.former.clone_from(&former);
            }
            if let Some(claim) = copy.global_claim.as_mut().filter(|it| it.service == service) {
                claim.former.clone_from(&former);
            }
            self.put_volume(copy);
        }
    }
}
