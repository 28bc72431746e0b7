//! Adds the [formerly anonymous](model::anonymous) volumes of databases to their services' templates.
//!
//! Templates change in place, so no task is replaced, and the spec stays as its author wrote it.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::anonymous::{is_database, parse};
use model::object::{Service, Task};
use model::storage::VolumeName;
use model::wire::session::TaskReport;

use crate::released::level3;
use crate::volumes::mounts;
use crate::{Transaction, released};

impl Transaction<'_> {
    /// Returns whether a template has changed.
    fn name_volumes(&self, service: &mut Service, paths: &BTreeSet<String>) -> bool {
        let is_global = mounts::replicas(service).is_none();
        let is_kept = !level3::drops_anonymous_volumes(self)
            && crate::volumes::keeps_anonymous_volumes(service);
        let mut has_changed = false;
        for path in paths.iter().filter(|_| is_kept) {
            for template in service.templates.values_mut() {
                has_changed |=
                    Arc::make_mut(template).name_volume(&service.spec.name, is_global, path);
            }
        }
        has_changed
    }

    /// Gives a new template the volumes of earlier ones, and of earlier services of that name.
    pub(crate) fn keep_named_volumes(&self, service: &mut Service) {
        let recorded = self.state.volume_names(format!("{}.", service.spec.name));
        let mounted = service.templates.values().flat_map(|it| it.named_mounts());
        let recorded = recorded.filter_map(|it| parse(it)).filter(|it| it.0 == service.spec.name);
        let paths = recorded.map(|it| it.1).chain(mounted.map(|it| it.target.clone())).collect();
        self.name_volumes(service, &paths);
    }

    /// Takes the databases from a report that is about to be stored.
    pub(crate) fn name_reported_volumes(&mut self, task: &Task, report: &TaskReport) {
        let Some(service) = self.state.service(task.service).cloned() else { return };
        let Some(template) = service.templates.get(&task.template) else { return };
        let reported = report.container.iter().flat_map(|it| &it.anonymous_volumes);
        let paths = reported.filter(|path| is_database(&template.task, path)).cloned().collect();
        self.add_named_volumes(&service, &paths);
    }

    /// Takes those that a node or a backup brings along after their service was created.
    pub(crate) fn name_found_volumes<'a>(&mut self, names: impl Iterator<Item = &'a VolumeName>) {
        for (name, path) in names.filter_map(|it| parse(&it.0)) {
            if let Some(service) = self.state.service_named(name).cloned() {
                self.add_named_volumes(&service, &BTreeSet::from([path]));
            }
        }
    }

    fn add_named_volumes(&mut self, service: &Service, paths: &BTreeSet<String>) {
        if paths.is_empty() {
            return;
        }
        let mut service = service.clone();
        if !self.name_volumes(&mut service, paths) {
            return;
        }
        let live = self.state.tasks_of(service.id).filter(|it| !it.status.state.is_terminal());
        let live = Vec::from_iter(live.cloned());
        released::status::derive(&mut service, self.state.level());
        self.put_service(service);
        for task in live {
            self.state.claim_late(&task, |mount| parse(&mount.name.0).is_some());
            self.state.update_claims(&task);
        }
    }
}
