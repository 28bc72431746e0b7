//! Tests of updates in dependency order, and of migrations.

use model::api::{StackRequest, Verdict};
use model::spec::DIALECT_LABEL;
use model::{Desired, Millis, TaskState};
use serde_json::{Value, json};

use super::*;
use crate::admission::Context;
use crate::admission::stack::{self, DeployOptions, Prune};
use crate::command::ServiceChange;
use crate::dependencies::{BlockedBy, blocked};
use crate::diagnosis::progress::report;

const A_WHILE: Millis = Millis::from_secs(20);

/// The chain `web`, `api`, `migrate`, `db`. `api` never changes.
struct Shop {
    world: TestCluster,
    is_job: bool,
}

/// The images of the running tasks, without that of `api`.
pub(super) fn running(state: &crate::State) -> String {
    let tasks = state.tasks().filter(|task| state.is_available(task));
    let images = tasks.filter_map(|task| {
        let template = state.service(task.service)?.templates.get(&task.template)?;
        Some(template.task.container_spec.as_ref()?.image.as_str())
    });
    let mut images: Vec<&str> = images.filter(|image| *image != "api:1").collect();
    images.sort_unstable();
    images.join(" ")
}

impl Shop {
    /// Deployed once, with the migration as a service and as a job.
    fn both() -> [Shop; 2] {
        [false, true].map(|is_job| {
            let mut shop = Shop { world: TestCluster::with_workers(1), is_job };
            shop.deploy(1, 1, 1);
            shop.end_migration(0);
            shop.world.advance(A_WHILE);
            shop
        })
    }

    fn deploy(&mut self, db: u8, migrate: u8, web: u8) {
        let mut services = [("db", db), ("migrate", migrate), ("api", 1), ("web", web)].map(|(name, tag)| {
            json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": format!("{name}:{tag}")}}})
        });
        let on = |name: &str, condition: &str| json!([{"Service": name, "Condition": condition}]);
        services[1]["DependsOn"] = on("db", "service_healthy");
        services[2]["DependsOn"] = on("migrate", "service_completed_successfully");
        services[3]["DependsOn"] = on("api", "service_started");
        services[1]["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "on-failure"});
        if self.is_job {
            services[1]["Mode"] = json!({"ReplicatedJob": {}});
        }
        self.submit(&services);
    }

    fn submit(&mut self, services: &[Value]) {
        let request: StackRequest =
            serde_json::from_value(json!({"Services": services})).expect("a stack");
        let options = DeployOptions { prune: Prune::Services, ..DeployOptions::default() };
        let context = Context::simulated(self.world.now);
        let plan = stack::deploy(&self.world.state, "shop", &request, &options, context);
        if let Some(batch) = plan.expect("valid").batch {
            assert!(self.world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
        }
        self.world.settle();
    }

    fn end_migration(&mut self, code: i64) {
        self.world.kill("migrate", u64::from(!self.is_job), code);
        self.world.settle();
    }

    fn running(&self) -> String {
        running(&self.world.state)
    }

    fn cause(&self, name: &str) -> Option<BlockedBy> {
        Some(blocked(&self.world.state, self.world.state.service_named(name)?)?.cause)
    }
}

#[test]
fn update_waits_for_migration_across_leaders() {
    for mut shop in Shop::both() {
        shop.deploy(2, 2, 2);
        shop.world.change_leader();
        shop.world.advance(A_WHILE);
        assert_eq!(shop.running(), "db:2 migrate:2 web:1");
        shop.end_migration(0);
        assert_eq!(shop.running(), "db:2 web:2");
        shop.deploy(2, 2, 3);
        assert_eq!(shop.running(), "db:2 web:3", "an unchanged migration has completed");
        shop.deploy(2, 1, 4);
        assert_eq!(shop.running(), "db:2 migrate:1 web:3", "its history does not count");
    }
}

#[test]
fn held_service_heals_moves_and_scales_with_old_template() {
    for mut shop in Shop::both() {
        shop.deploy(1, 2, 2);
        shop.world.kill("web", 1, 1);
        shop.world.settle();
        scale(&mut shop.world, 2);
        shop.world.update("api", |spec| spec.mode = ServiceMode::replicated(2));
        shop.world.settle();
        shop.world.drain("w1");
        shop.world.settle();
        assert_eq!(shop.running(), "db:1 migrate:2 web:1 web:1");
        assert_eq!([shop.world.spread("web"), shop.world.spread("api")], [[2], [2]]);
    }
}

#[test]
fn failed_migration_ends_deploy_and_same_file_retries() {
    for mut shop in Shop::both() {
        shop.world.break_image("migrate:2", 1);
        shop.deploy(1, 2, 2);
        shop.world.advance(A_WHILE);
        assert_eq!(shop.running(), "db:1 web:1");
        let web = shop.world.state.service_named("web").expect("there");
        let progress = report(&shop.world.state, web, Vec::new(), shop.world.now);
        assert_eq!(progress.verdict, Verdict::Paused);
        assert!(progress.failures[0].name.starts_with("migrate."));
        shop.world.fix_image("migrate:2");
        shop.deploy(1, 2, 2);
        shop.end_migration(0);
        assert_eq!(shop.running(), "db:1 web:2");
    }
}

#[test]
fn second_deploy_leaves_running_migration_and_its_database() {
    for mut shop in Shop::both() {
        shop.deploy(1, 2, 2);
        shop.deploy(3, 3, 3);
        assert_eq!(shop.running(), "db:1 migrate:2 web:1");
        assert_eq!(shop.cause("db"), Some(BlockedBy::Migration));
        shop.end_migration(0);
        assert_eq!(shop.running(), "db:3 migrate:3 web:1");
    }
}

#[test]
fn running_migration_survives_rollback_and_prune() {
    for mut shop in Shop::both() {
        shop.deploy(1, 2, 2);
        shop.end_migration(0);
        shop.deploy(1, 3, 2);
        shop.world.change("web", ServiceChange::Rollback).expect("accepted");
        shop.world.settle();
        assert_eq!(shop.running(), "db:1 migrate:3 web:1");
        shop.submit(&[]);
        assert_eq!(shop.running(), "migrate:3");
    }
}

#[test]
fn removed_migration_releases_nothing() {
    for mut shop in Shop::both() {
        shop.deploy(1, 2, 2);
        shop.world.remove("migrate");
        shop.world.settle();
        assert_eq!(shop.running(), "db:1 web:1");
        assert_eq!(shop.cause("web"), Some(BlockedBy::Removal));
    }
}

#[test]
fn missing_image_keeps_old_task_without_room_for_two() {
    for order in ["stop-first", "start-first"] {
        let mut world = TestCluster::with_workers(0);
        let spec = json!({
            "Name": "web",
            "TaskTemplate": {
                "ContainerSpec": {"Image": "web:1"},
                "Placement": {"MaxReplicas": 1},
                "Resources": {"Reservations": {"MemoryBytes": 6_000_000_000_i64}},
            },
            "UpdateConfig": {"Parallelism": 1, "Order": order},
            "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 80, "PublishMode": "host"}]},
        });
        world.create(&spec.to_string());
        world.settle();
        world.lose_image("web:2", None);
        world.update("web", image("web:2"));
        world.settle();
        world.expect("web", "1 running m1 | 1 rejected m1");
        assert_eq!(state_of(&world, "web"), RolloutState::Paused);
        world.update("web", image("web:3"));
        world.round();
        world.plan_once();
        let new = world.newest("web", 1);
        assert_eq!((new.status.state, new.desired), (TaskState::Ready, Desired::Ready));
        world.settle();
        world.expect("web", "1 shutdown m1 | 1 rejected m1 | 1 running m1");
    }
}

#[test]
fn new_migration_waits_until_removed_one_has_stopped() {
    for mut shop in Shop::both() {
        shop.deploy(1, 2, 2);
        shop.world.frozen = true;
        shop.world.remove("migrate");
        shop.deploy(1, 3, 3);
        assert_eq!(shop.world.newest("migrate", u64::from(!shop.is_job)).desired, Desired::Ready);
        shop.world.frozen = false;
        shop.world.advance(Millis::from_secs(5));
        assert_eq!(shop.running(), "db:1 migrate:3 web:1");
    }
}

#[test]
fn rolled_back_migration_releases_nothing() {
    for mut shop in Shop::both() {
        shop.world.break_image("migrate:2", 1);
        shop.deploy(1, 2, 2);
        shop.world.advance(A_WHILE);
        shop.world.change("migrate", ServiceChange::Rollback).expect("accepted");
        shop.world.update("migrate", |spec| drop(spec.labels.insert("a".into(), "b".into())));
        shop.world.advance(A_WHILE);
        shop.end_migration(0);
        assert_eq!(
            (&*shop.running(), shop.cause("web")),
            ("db:1 web:1", Some(BlockedBy::Rollback))
        );
    }
}

#[test]
fn only_a_dependency_that_must_be_healthy_holds_an_update_while_its_node_is_down() {
    for (condition, is_optional, image) in [
        ("service_healthy", true, "web:2"),
        ("service_healthy", false, "web:1"),
        ("service_started", false, "web:2"),
    ] {
        let mut shop = Shop { world: TestCluster::with_workers(1), is_job: false };
        let services = |image: &str| {
            let task = |image: &str, host: &str| {
                let constraints = [format!("node.hostname=={host}")];
                json!({"ContainerSpec": {"Image": image}, "Placement": {"Constraints": constraints}})
            };
            let on = json!({"Service": "cache", "Condition": condition, "Optional": is_optional});
            let own = if condition == "service_started" { image } else { "cache:1" };
            let mut cache = json!({"Name": "cache", "TaskTemplate": task(own, "w1")});
            cache["TaskTemplate"]["ContainerSpec"]["Mounts"] =
                json!([{"Type": "volume", "Source": "data", "Target": "/d"}]);
            [cache, json!({"Name": "web", "TaskTemplate": task(image, "m1"), "DependsOn": [on]})]
        };
        shop.submit(&services("web:1"));
        shop.world.advance(A_WHILE);
        shop.world.silence("w1");
        shop.world.advance(Millis::from_secs(60));
        shop.submit(&services("web:2"));
        shop.world.advance(A_WHILE);
        assert_eq!(shop.running(), image);
    }
}

/// `app` asks to be restarted with `db`, and is not restarted after a failure.
fn app_and_db(db: u8, is_plain: bool) -> [Value; 2] {
    let dialect = if is_plain { DIALECT_LABEL } else { "other" };
    let labels = json!({dialect: "compose"});
    let task = json!({"ContainerSpec": {"Image": "app:1"}, "RestartPolicy": {"Condition": "none"}});
    let depends_on = json!([{"Service": "db", "Restart": true}]);
    [
        json!({"Name": "app", "Labels": labels, "TaskTemplate": task, "DependsOn": depends_on}),
        json!({"Name": "db", "TaskTemplate": {"ContainerSpec": {"Image": format!("db:{db}")}}}),
    ]
}

#[test]
fn service_of_a_plain_file_restarts_once_with_its_dependency() {
    for is_plain in [true, false] {
        let mut shop = Shop { world: TestCluster::with_workers(1), is_job: false };
        let templates = [1, 1, 2, 2].map(|db| {
            shop.submit(&app_and_db(db, is_plain));
            shop.world.advance(A_WHILE);
            assert_eq!(shop.running(), format!("app:1 db:{db}"));
            shop.world.state.service_named("app").expect("there").template
        });
        let changes = Vec::from_iter(templates.windows(2).map(|it| it[0] != it[1]));
        assert_eq!(changes, [false, is_plain, false]);
    }
}

#[test]
fn same_plain_file_starts_a_service_that_was_given_up() {
    for (is_plain, expected) in [(true, "app:1 db:1"), (false, "db:1")] {
        let mut shop = Shop { world: TestCluster::with_workers(1), is_job: false };
        shop.submit(&app_and_db(1, is_plain));
        shop.world.kill("app", 1, 137);
        shop.world.advance(A_WHILE);
        assert_eq!(shop.running(), "db:1");
        shop.submit(&app_and_db(1, is_plain));
        assert_eq!(shop.running(), expected);
    }
}

#[test]
fn set_up_container_that_has_ended_holds_no_update_that_awaits_its_health() {
    let mut shop = Shop { world: TestCluster::with_workers(1), is_job: false };
    let services = |tag: &str| {
        let task = |image: &str| json!({"ContainerSpec": {"Image": image}});
        let mut set_up = json!({"Name": "migrate", "Labels": {DIALECT_LABEL: "compose"}});
        set_up["TaskTemplate"] = task("migrate:1");
        set_up["TaskTemplate"]["RestartPolicy"] = json!({"Condition": "on-failure"});
        let on = json!([{"Service": "migrate", "Condition": "service_healthy"}]);
        [set_up, json!({"Name": "db", "TaskTemplate": task(tag), "DependsOn": on})]
    };
    shop.submit(&services("db:1"));
    shop.end_migration(0);
    shop.submit(&services("db:2"));
    shop.world.advance(A_WHILE);
    assert_eq!(shop.running(), "db:2");
}

#[test]
fn health_that_only_early_checks_have_seen_starts_no_dependent() {
    for (condition, waits) in [("service_healthy", true), ("service_started", false)] {
        let mut world = TestCluster::with_workers(1);
        let task = json!({"ContainerSpec": {"Image": "app:1"}});
        world.create(&json!({"Name": "db", "TaskTemplate": task}).to_string());
        world.settle();
        let db = world.newest("db", 1);
        world.describe(&db, |it| it.is_provisional = true);
        let on = json!([{"Service": "db", "Condition": condition}]);
        world.create(&json!({"Name": "app", "TaskTemplate": task, "DependsOn": on}).to_string());
        world.advance(A_WHILE);
        assert_eq!(world.running("app").is_empty(), waits);
        world.describe(&db, |it| it.is_provisional = false);
        world.settle();
        assert!(!world.running("app").is_empty());
    }
}

#[test]
fn advice_for_a_lost_dependency_names_the_migration_that_needs_it_too() {
    let mut shop = Shop { world: TestCluster::with_workers(1), is_job: false };
    let services = |tag: u8| {
        let needs = json!({"Service": "cache", "Condition": "service_healthy"});
        let awaits = json!({"Service": "migrate", "Condition": "service_completed_successfully"});
        let service = |name: &str, tag: u8, host: &str, on: Value| {
            let task = json!({"ContainerSpec": {"Image": format!("{name}:{tag}")},
                "RestartPolicy": {"Condition": "on-failure"},
                "Placement": {"Constraints": [format!("node.hostname=={host}")]}});
            json!({"Name": name, "TaskTemplate": task, "DependsOn": on})
        };
        [
            service("cache", 1, "w1", json!([])),
            service("migrate", tag, "m1", json!([needs])),
            service("web", tag, "m1", json!([needs, awaits])),
        ]
    };
    shop.submit(&services(1));
    shop.end_migration(0);
    shop.world.advance(A_WHILE);
    shop.world.silence("w1");
    shop.world.advance(Millis::from_secs(60));
    shop.submit(&services(2));
    let (state, now) = (&shop.world.state, shop.world.now);
    let web = state.service_named("web").expect("deployed");
    let why = report(state, web, Vec::new(), now).blocked.unwrap_or_default();
    assert!(why.contains("`required: false` in migrate and web"), "{why}");
}
