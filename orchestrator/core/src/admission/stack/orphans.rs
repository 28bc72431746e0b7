//! Names the services that run on although the files no longer have them, as after a renaming.

use std::collections::BTreeSet;

use model::api::StackRequest;
use model::exclusive::claims;
use model::object::Service;
use model::spec::{DIALECT_LABEL, ServiceSpec};

use super::dry_run::DryRun;
use super::services_of;
use crate::State;
use crate::volumes::mounts::replicas;

/// A name that leads to both on a network.
fn shared_name<'a>(one: &'a Service, other: &'a Service) -> Option<&'a str> {
    let names = |service: &'a Service| {
        let networks = service.spec.effective_networks().iter();
        BTreeSet::from_iter(
            networks.flat_map(|it| it.aliases.iter().map(|name| (&it.target, name))),
        )
    };
    Some(names(one).intersection(&names(other)).next()?.1)
}

/// Whether `old` has exclusive data of `new`, with its source.
fn held<'a>(old: &Service, new: &'a ServiceSpec) -> Option<&'a str> {
    let (mount, _) = claims(&new.task_template)
        .find(|own| claims(old.task()).any(|other| own.1.conflicts_with(&other.1)))?;
    Some(&mount.source)
}

impl DryRun {
    /// Refuses a plain file's service that would come to share a name, and so its clients, with one.
    pub(super) fn check_orphans(&mut self, before: &State, stack: &str, request: &StackRequest) {
        let mut orphans = services_of(&self.state, stack);
        orphans.retain(|it| {
            it.job.is_none()
                && replicas(it) > Some(0)
                && request.services.iter().all(|new| new.name != it.spec.name)
        });
        for old in orphans {
            let name = &old.spec.name;
            let mut warnings = Vec::from_iter(request.services.iter().filter_map(|new| {
                Some(format!(
                    "service {} waits while {name} writes to {}, although that is not in the files; \
                     to remove it, deploy with --prune",
                    new.name,
                    held(old, new)?
                ))
            }));
            let is_inactive = self.inactive.contains(name);
            let (why, flag) = match is_inactive {
                true => ("is of an inactive profile", "--prune"),
                false => ("is not in the files", "--remove-orphans"),
            };
            let plain = request.services.iter().filter(|it| it.labels.contains_key(DIALECT_LABEL));
            for new in plain.filter_map(|it| self.state.service_named(&it.name)) {
                if warnings.is_empty() && !is_inactive {
                    warnings.push(format!(
                        "service {name} stays, but {why}; to remove it, deploy with {flag}"
                    ));
                }
                let was_shared =
                    before.service(new.id).is_some_and(|it| shared_name(old, it).is_some());
                self.problems.extend(shared_name(old, new).filter(|_| !was_shared).map(|alias| {
                    format!(
                        "service {}: the name {alias} would also lead to {name}, which {why}; \
                         to remove it, deploy with {flag}",
                        new.spec.name
                    )
                }));
            }
            self.warnings.extend(warnings);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::admission::Context;
    use crate::admission::stack::{self, DeployOptions, Prune};
    use crate::test_kit::TestCluster;

    #[test]
    fn renamed_service_does_not_share_its_container_name_with_the_old_one() {
        let plan = |world: &TestCluster, name: &str, alias: &str, prune| {
            let networks = json!([{"Target": "net", "Aliases": [name, alias]}]);
            let task = json!({"ContainerSpec": {"Image": "app:1"}, "Networks": networks});
            let service =
                json!({"Name": name, "Labels": {DIALECT_LABEL: "compose"}, "TaskTemplate": task});
            let project =
                json!({"InactiveServices": if name == "gpu" { vec!["redis"] } else { vec![] }});
            let request =
                json!({"Networks": [{"Name": "net"}], "Services": [service], "Project": project});
            let request = serde_json::from_value(request).expect("a stack");
            let options = DeployOptions { prune, ..DeployOptions::default() };
            stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now))
        };
        let mut world = TestCluster::with_workers(1);
        let first = plan(&world, "redis", "cache", Prune::Nothing).expect("valid");
        let _ = world.entry(first.batch.expect("a change").into_batch());
        let refusal = plan(&world, "valkey", "cache", Prune::Nothing).expect_err("refused");
        assert!(refusal.to_string().contains("cache would also lead to redis"), "{refusal}");
        assert!(
            plan(&world, "valkey", "cache", Prune::Orphans).expect("valid").warnings.is_empty()
        );
        let refusal = plan(&world, "gpu", "cache", Prune::Orphans).expect_err("refused");
        assert!(refusal.to_string().contains("deploy with --prune"), "{refusal}");
        let warnings = plan(&world, "valkey", "store", Prune::Nothing).expect("valid").warnings;
        assert!(warnings.concat().contains("redis stays"), "{warnings:?}");
    }
}
