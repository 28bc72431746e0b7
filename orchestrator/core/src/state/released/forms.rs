//! What commands, reports, orders and records lack up to a released level.
//!
//! Today's rules build today's forms, and lower them where they are sent or stored.

use model::api::StackRequest;
use model::object::{HostConditions, NodeDescription, Operation, Volume};
use model::wire::mesh::Mesh;
use model::wire::orders::{ClusterOrder, NodeOrder};

use super::{acme_secrets, level2, level3, status};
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
    ($($it:ident: $type:ty { $($level:ident => $step:expr;)+ })+) => {
        $(impl Lower for $type {
            fn lower(&mut self, state: &State) {
                let $it = self;
                $(if $level::applies(state) { $step; })+
            }
        })+
    };
}

without! {
    it: ClusterOrder { level3 => it.records_anonymous_volumes = false; }
    it: NodeDescription {
        level2 => it.conditions = HostConditions::default();
        level3 => it.mesh.iter_mut().for_each(|report| report.filtered.clear());
        level3 => it.addresses.clear();
    }
    it: NodeOrder { level3 => it.copies.clear(); }
    it: Operation { level3 => it.author = None; }
    it: Option<Mesh> { level2 => *it = None; }
    it: StackRequest {
        level2 => it.source = None;
        level3 => for source in it.source.iter_mut() {
            (source.has_port_addresses, source.is_plain, source.variable_files) = Default::default();
        };
    }
    it: Volume {
        level3 => (it.generation, it.lacks, it.dropped_at, it.global_claim) = (None, None, None, None);
        level3 => (it.is_file, it.has_sqlite, it.replaces) = (false, false, Vec::new());
        level3 => it.claims.iter_mut().for_each(|claim| (claim.resumes, claim.former) = (false, None));
    }
}

impl Lower for Command {
    fn lower(&mut self, state: &State) {
        match self {
            Command::RecordStack { author, outcome, request, terms, .. } => {
                request.lower(state);
                terms.take_if(|_| level3::applies(state));
                if level2::applies(state) {
                    (*author, *outcome) = (None, None);
                }
            }
            _ if level2::applies(state) => {
                status::rewrite(state, self);
                acme_secrets::rewrite(state, self);
            }
            _ => {}
        }
    }
}
