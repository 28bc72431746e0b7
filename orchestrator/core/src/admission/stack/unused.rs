//! Removes what a stack does not need any more: old versions of its secrets and configs, and with `Prune::All` what
//! its files no longer have.
//!
//! Objects not in use may still be needed. A service can roll back to its previous spec,
//! automatically if an update fails; a stack can roll back to a revision, and revisions do not
//! store secret values.

use std::collections::{BTreeMap, BTreeSet};

use model::api::StackRequest;
use model::object::Template;
use model::spec::{SecretSpec, TaskSpec};

use super::Prune;
use super::copies::decoded_size;
use super::dry_run::DryRun;
use crate::admission::files::{FileSpec, Stored};
use crate::admission::versions::{plain_name, stack_of, versions_of};
use crate::command::{ObjectKind, ObjectRef};
use crate::state::{State, references};

/// Bytes of copied files that are kept for the earlier revisions of a stack. Twenty versions of the
/// largest would not fit into a backup.
const MAX_HISTORY_BYTES: usize = 8 << 20;

/// The objects that are still needed, each with the reason.
struct Needed(BTreeMap<ObjectRef, String>);

impl Needed {
    fn by(state: &State, stack: &str) -> Needed {
        let mut needed = Needed(BTreeMap::new());
        let services: Vec<_> = state.live_services().collect();
        for service in &services {
            let name = &service.spec.name;
            needed
                .task(&Template::of(&service.spec, None).task, &format!("service {name} uses it"));
        }
        for service in services {
            let name = &service.spec.name;
            for previous in service.previous_spec.iter().chain(service.last_served_spec()) {
                let why = format!("service {name} can be rolled back to it");
                needed.task(&Template::of(previous, None).task, &why);
            }
            // Ended tasks are on record with their templates; they never start again.
            let live = state.tasks_of(service.id).filter(|task| !task.status.state.is_terminal());
            let templates: BTreeSet<_> = live.map(|task| task.template).collect();
            for template in templates.iter().filter_map(|version| service.templates.get(version)) {
                needed.task(&template.task, &format!("tasks of service {name} still have it"));
            }
        }
        for network in state.networks() {
            if let Some(containers) = state.attached_containers(network) {
                needed
                    .add(ObjectRef::Network(network.id), &format!("it is in use by {containers}"));
            }
        }
        let revisions = state.stack(stack).into_iter().flat_map(|history| &history.revisions);
        let surplus = surplus_copies(state, stack);
        for revision in revisions {
            let why = format!("revision {} of the stack needs its value", revision.number);
            for secret in &revision.request.secrets {
                if let Some(secret) = state.secret_named(&secret.name)
                    && !surplus.contains(secret.spec.name.as_str())
                {
                    needed.add(ObjectRef::Secret(secret.id), &why);
                }
            }
        }
        needed
    }

    fn add(&mut self, object: ObjectRef, why: &str) {
        self.0.entry(object).or_insert_with(|| why.to_owned());
    }

    fn task(&mut self, task: &TaskSpec, why: &str) {
        references(task).for_each(|object| self.add(object, why));
    }
}

/// The versions of copied files that exceed the budget, counted from the newest revision. A first
/// version is never among them: its name would be used again, for other content.
fn surplus_copies<'a>(state: &'a State, stack: &str) -> BTreeSet<&'a str> {
    let (mut seen, mut surplus, mut bytes) = (BTreeSet::new(), BTreeSet::new(), 0);
    let revisions = state.stack(stack).into_iter().flat_map(|it| it.revisions.iter().rev());
    let named = revisions.flat_map(|revision| &revision.request.secrets);
    for secret in named.filter_map(|secret| state.secret_named(&secret.name)) {
        let spec = &*secret.spec;
        if spec.is_archive() && plain_name(spec) != spec.name && seen.insert(secret.id) {
            bytes += decoded_size(&spec.data);
            surplus.extend((bytes > MAX_HISTORY_BYTES).then_some(spec.name.as_str()));
        }
    }
    surplus
}

impl DryRun {
    /// `request` has the names of the versions that are used.
    pub(super) fn remove_unused(&mut self, stack: &str, request: &StackRequest, prune: Prune) {
        let needed = Needed::by(&self.state, stack);
        self.remove_old_versions(stack, &request.secrets, &needed);
        self.remove_old_versions(stack, &request.configs, &needed);
        self.remove_unmounted_copies(stack, &request.secrets, &needed);
        if prune == Prune::All {
            self.prune_files(stack, &request.secrets, &needed);
            self.prune_files(stack, &request.configs, &needed);
            self.prune_networks(stack, request, &needed);
        }
    }

    /// The first version stays as long as there are others: clients refer to them by its name.
    fn remove_old_versions<S: FileSpec>(&mut self, stack: &str, used: &[S], needed: &Needed) {
        for used in used {
            let name = plain_name(used);
            for old in versions_of::<S>(&self.state, stack, name) {
                let stays = [name, used.name()].contains(&old.spec.name());
                if !stays && !needed.0.contains_key(&old.object) {
                    self.remove_file(&old);
                    self.note_version_of(name);
                }
            }
        }
    }

    /// Nobody has declared these secrets, so nobody has to prune them.
    fn remove_unmounted_copies(&mut self, stack: &str, used: &[SecretSpec], needed: &Needed) {
        for old in self.dropped_files(stack, used) {
            if old.spec.is_archive() && !needed.0.contains_key(&old.object) {
                self.remove_file(&old);
                self.note_version_of(plain_name(&*old.spec));
            }
        }
    }

    /// The stack's secrets or configs of which no version is used.
    fn dropped_files<S: FileSpec>(&self, stack: &str, used: &[S]) -> Vec<Stored<S>> {
        let named: BTreeSet<&str> = used.iter().map(plain_name).collect();
        let own = S::all(&self.state).filter(|old| stack_of(old.spec.labels()) == Some(stack));
        own.filter(|old| !named.contains(plain_name(&*old.spec))).collect()
    }

    fn prune_files<S: FileSpec>(&mut self, stack: &str, used: &[S], needed: &Needed) {
        for old in self.dropped_files(stack, used) {
            match needed.0.get(&old.object) {
                Some(why) => self.stays(S::KIND, old.spec.name(), why),
                None => self.remove_file(&old),
            }
        }
    }

    fn prune_networks(&mut self, stack: &str, request: &StackRequest, needed: &Needed) {
        let named: BTreeSet<&str> = request.networks.iter().map(|n| n.name.as_str()).collect();
        let state = self.state.clone();
        let own = state.live_networks().filter(|it| stack_of(&it.spec.labels) == Some(stack));
        let mut unused = BTreeSet::new();
        for network in own.filter(|it| !named.contains(it.spec.name.as_str())) {
            match needed.0.get(&ObjectRef::Network(network.id)) {
                Some(why) => self.stays(ObjectKind::Network, &network.spec.name, why),
                None => {
                    unused.insert(network.spec.name.as_str());
                }
            }
        }
        self.remove_networks(|network| unused.contains(network.name.as_str()));
    }

    fn stays(&mut self, kind: ObjectKind, name: &str, why: &str) {
        self.warnings.push(format!("{kind} {name} is not in the files any more and stays: {why}"));
    }
}
