//! What commands, reports, orders and records lack below the level of a feature.
//!
//! Today's rules build today's forms, and lower them where they are sent or stored.

use model::api::{Backup, StackRequest};
use model::object::{HostConditions, NodeDescription, Operation, Volume};
use model::wire::mesh::Mesh;
use model::wire::orders::{ClusterOrder, NodeOrder};

use super::{acme_secrets, status};
use crate::upgrade::Feature;
use crate::{Command, State};

/// A value that has an older form.
pub(crate) trait Lower: Sized {
    /// Leaves what the cluster's level knows of it.
    fn lower(&mut self, state: &State);

    fn lowered(mut self, state: &State) -> Self {
        self.lower(state);
        self
    }
}

macro_rules! without {
    ($($it:ident: $type:ty { $($feature:ident => $step:expr;)+ })+) => {
        $(impl Lower for $type {
            fn lower(&mut self, state: &State) {
                let $it = self;
                $(if !state.has(Feature::$feature) { $step; })+
            }
        })+
    };
}

without! {
    it: Backup { Operations => it.volumes.retain(|copy| copy.last_written.is_some()); }
    it: ClusterOrder { AnonymousVolumes => it.records_anonymous_volumes = false; }
    it: NodeDescription {
        HostConditions => it.conditions = HostConditions::default();
        EncryptionRollback => it.mesh.iter_mut().for_each(|report| report.filtered.clear());
    }
    it: NodeOrder { Generations => it.copies.clear(); }
    it: Operation { Operations => it.author = None; }
    it: Option<Mesh> { Encryption => *it = None; }
    it: StackRequest { StackSources => it.source = None; }
    it: Volume {
        Generations => (it.generation, it.lacks) = (None, None);
        KeptData => it.claims.iter_mut().for_each(|claim| claim.resumes = false);
    }
}

impl Lower for Command {
    fn lower(&mut self, state: &State) {
        match self {
            Command::RecordStack { author, outcome, request, terms, .. } => {
                request.lower(state);
                terms.take_if(|_| !state.has(Feature::Verdicts));
                if !state.has(Feature::Outcomes) {
                    (*author, *outcome) = (None, None);
                }
            }
            _ if !state.has(Feature::TypedStatus) => {
                status::rewrite(state, self);
                acme_secrets::rewrite(state, self);
            }
            _ => {}
        }
    }
}
