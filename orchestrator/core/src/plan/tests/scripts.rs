//! Tests that the rollback of a stack runs no script again.

use model::spec::DIALECT_LABEL;
use model::spec::ServiceMode;
use model::{Desired, Millis};
use serde_json::{Value, json};

use super::*;
use crate::admission::stack::{self, DeployOptions, Prune, StackPlan};
use crate::admission::{Context, Refusal};

const A_WHILE: Millis = Millis::from_secs(20);

struct Shop(TestCluster);

fn service(name: &str, tag: u8) -> Value {
    let container = json!({"Image": format!("{name}:{tag}")});
    let task = json!({"ContainerSpec": container, "RestartPolicy": {"Condition": "none"}});
    let on = match name {
        "restore" => json!([{"Service": "web", "Restart": true}]),
        "reindex" => json!([{"Service": "restore", "Condition": "service_completed_successfully"}]),
        "app" => json!([{"Service": "migrate", "Condition": "service_completed_successfully"}]),
        _ => json!([]),
    };
    json!({"Name": name, "Labels": {DIALECT_LABEL: "compose"}, "TaskTemplate": task, "DependsOn": on})
}

impl Shop {
    /// Revision 1, in which `restore` has exited with `code`.
    fn new(other: Value, code: i64) -> Shop {
        let mut shop = Shop(TestCluster::with_workers(1));
        shop.deploy(&[service("web", 1), service("restore", 1), other], &[]);
        shop.end("restore", code);
        shop
    }

    fn end(&mut self, name: &str, code: i64) {
        self.0.kill(name, 1, code);
        self.0.advance(A_WHILE);
    }

    fn apply(&mut self, plan: Result<StackPlan, Refusal>) -> Result<String, String> {
        if let Some(batch) = plan.map_err(|it| it.to_string())?.batch {
            assert!(self.0.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
        }
        self.0.advance(A_WHILE);
        Ok(super::order::running(&self.0.state))
    }

    fn deploy(&mut self, services: &[Value], inactive: &[&str]) {
        let request = json!({"Services": services, "Project": {"InactiveServices": inactive}});
        let request = serde_json::from_value(request).expect("a stack");
        let options = DeployOptions { prune: Prune::Orphans, ..DeployOptions::default() };
        let context = Context::simulated(self.0.now);
        self.apply(stack::deploy(&self.0.state, "shop", &request, &options, context))
            .expect("valid");
    }

    /// The images that run afterwards, or the refusal.
    fn roll_back(&mut self, number: u64, accepts: bool) -> Result<String, String> {
        let (state, context) = (&self.0.state, Context::simulated(self.0.now));
        let target = state.stack("shop").and_then(|it| it.revision(number)).expect("kept");
        self.apply(stack::roll_back(state, "shop", target, Default::default(), accepts, context))
    }

    fn has_served(&self) -> bool {
        let newest = self.0.state.stack("shop").and_then(|it| it.newest()).expect("deployed");
        crate::outcomes::of_revision(&self.0.state, newest, self.0.now)
            == Some(model::object::DeployOutcome::Served)
    }
}

#[test]
fn completed_script_does_not_run_again_whatever_became_of_it() {
    for fate in ["unchanged", "completed", "failed", "retries", "removed"] {
        let mut shop = Shop::new(service("worker", 1), 0);
        let mut script = service("restore", if fate == "unchanged" { 1 } else { 2 });
        if fate == "retries" {
            script["TaskTemplate"]["RestartPolicy"]["Condition"] = json!("on-failure");
            shop.0.break_image("restore:2", 1);
        }
        let mut services = vec![service("web", 2), service("worker", 2)];
        services.extend((fate != "removed").then_some(script));
        shop.deploy(&services, &[]);
        if !matches!(fate, "removed" | "retries") {
            shop.end("restore", i64::from(fate == "failed"));
        }
        shop.end("worker", 0);
        assert_eq!(shop.roll_back(1, false).as_deref(), Ok("web:1 worker:1"), "{fate}");
        assert!(shop.has_served(), "{fate}");
        assert!(shop.0.state.tasks().all(|it| it.desired != Desired::Ready), "{fate}");

        shop.deploy(&[service("web", 3), service("worker", 1)], &[]);
        assert_eq!(shop.roll_back(3, false).as_deref(), Ok("web:1 worker:1"), "{fate}");
    }
}

#[test]
fn service_that_may_be_a_script_starts_only_with_consent() {
    for case in ["failed", "removed", "running"] {
        let mut shop = Shop::new(service("worker", 1), i64::from(case == "failed"));
        if case == "removed" {
            let id = shop.0.state.service_named("restore").expect("deployed").id;
            shop.0.client(crate::Command::RemoveService { id }).expect("removed");
        } else if case == "running" {
            shop.deploy(&[service("web", 2), service("restore", 2)], &[]);
        }
        let refusal = shop.roll_back(1, false).expect_err(case);
        assert!(refusal.contains("restore had ended or was removed"), "{refusal}");
        assert_eq!(shop.roll_back(1, true).as_deref(), Ok("restore:1 web:1 worker:1"), "{case}");
    }
}

#[test]
fn script_that_only_another_script_awaits_is_no_migration() {
    let mut shop = Shop::new(service("reindex", 1), 0);
    shop.end("reindex", 0);
    shop.deploy(&[service("web", 2), service("restore", 2), service("reindex", 1)], &[]);
    shop.end("restore", 1);
    assert_eq!(shop.roll_back(1, false).as_deref(), Ok("web:1"));
}

#[test]
fn services_of_an_inactive_profile_are_neither_run_nor_removed() {
    let tools = ["flower", "restore"];
    for (code, has_profile, target) in
        [(0, false, 1), (1, false, 1), (0, false, 2), (0, true, 1), (0, true, 2)]
    {
        let mut shop = Shop::new(service("flower", 1), code);
        shop.deploy(&[service("web", 2)], &tools);
        if has_profile {
            shop.deploy(&[service("web", 3), service("flower", 3), service("restore", 3)], &[]);
            shop.end("restore", 1);
        } else {
            shop.deploy(&[service("web", 3), service("new", 1)], &tools);
        }
        let expected = format!("flower:1 web:{target}");
        assert_eq!(shop.roll_back(target, false), Ok(expected), "{code} {has_profile}");
        let history = shop.0.state.stack("shop").expect("deployed");
        assert!(
            stack::revisions::summaries(&shop.0.state, history, shop.0.now)[1].removed.is_empty()
        );
    }
}

#[test]
fn pruned_server_of_a_profile_comes_back() {
    let mut shop = Shop::new(service("flower", 1), 0);
    shop.deploy(&[service("web", 2)], &["flower", "restore"]);
    shop.deploy(&[service("web", 3)], &[]);
    assert_eq!(shop.roll_back(2, false).as_deref(), Ok("flower:1 web:2"));
}

#[test]
fn server_that_was_stopped_for_an_upgrade_is_no_script() {
    let mut shop = Shop::new(service("worker", 1), 0);
    shop.0.update("worker", |it| it.mode = ServiceMode::replicated(0));
    shop.deploy(&[service("web", 2), service("worker", 2)], &[]);
    assert_eq!(shop.roll_back(1, false).as_deref(), Ok("web:1 worker:1"));
}

#[test]
fn migration_runs_again_only_for_the_second_try_of_its_release() {
    let release = |tag, web| [service("web", web), service("migrate", tag), service("app", tag)];
    let mut shop = Shop(TestCluster::with_workers(1));
    for tag in [1, 2] {
        shop.deploy(&release(tag, 1), &[]);
        shop.end("migrate", 0);
    }
    assert_eq!(shop.roll_back(1, false).as_deref(), Ok("app:1 web:1"));
    let running = |shop: &Shop| super::order::running(&shop.0.state);
    shop.deploy(&[service("web", 2), service("migrate", 2), service("app", 1)], &[]);
    assert_eq!(running(&shop), "app:1 web:2");
    shop.deploy(&release(2, 2), &[]);
    assert_eq!(running(&shop), "app:1 migrate:2 web:2");
    shop.end("migrate", 0);
    shop.deploy(&[service("web", 2), service("migrate", 2), service("app", 3)], &[]);
    assert_eq!(running(&shop), "app:3 web:2");
}

#[test]
fn migration_runs_again_for_the_second_try_of_a_release_with_the_same_image() {
    let mut shop = Shop(TestCluster::with_workers(1));
    let deploy = |shop: &mut Shop, version: &str| {
        let mut services = [service("migrate", 1), service("app", 1)];
        services
            .iter_mut()
            .for_each(|it| it["TaskTemplate"]["ContainerSpec"]["Env"] = json!([version]));
        shop.deploy(&services, &[]);
    };
    for version in ["V=1", "V=2"] {
        deploy(&mut shop, version);
        shop.end("migrate", 0);
    }
    assert_eq!(shop.roll_back(1, false).as_deref(), Ok("app:1"));
    deploy(&mut shop, "V=2");
    assert_eq!(super::order::running(&shop.0.state), "app:1 migrate:1");
}
