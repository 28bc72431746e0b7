//! Tests of deploys that are judged by the answers of their stack's routes.

use model::object::DeployOutcome::{self, Failed, Pending, Served};
use model::object::{OperationKind, StackRevision};
use model::wire::traffic::{NodeTraffic, RequestOutcomes, RequestStats, TrafficSteps};
use serde_json::json;

use super::*;
use crate::admission::Context;
use crate::admission::stack::{self, DeployOptions};
use crate::automation::rollouts::Trials;

/// The served requests of a round, how many of them got a 404, and the errors.
type Round = (u64, u64, u64);

const GOOD: Round = (4, 1, 0);
const ERRORS: Round = (0, 0, 4);
const MISSING: Round = (4, 4, 0);
/// As the past, it is all that the site has served.
const ONE_PAGE: Round = (1, 0, 0);
const SILENT: Round = (0, 0, 0);

/// Only the app's replicas change, so no update can be blamed.
pub(super) fn deploy(world: &mut TestCluster, replicas: u64) {
    deploy_with(world, replicas, |_| {});
}

/// `edit` gets the services `web`, `busy` and `app`.
fn deploy_with(world: &mut TestCluster, replicas: u64, edit: impl FnOnce(&mut serde_json::Value)) {
    let task = json!({"ContainerSpec": {"Image": "web:1"}});
    let site = |name: &str| {
        let host = format!("{name}.localhost");
        let labels = json!({"swarmctl.route.host": host, "swarmctl.route.port": "80"});
        json!({"Name": name, "Labels": labels, "TaskTemplate": task})
    };
    let mode = json!({"Replicated": {"Replicas": replicas}});
    let app = json!({"Name": "app", "Mode": mode, "TaskTemplate": task});
    let mut request = json!({"Services": [site("web"), site("busy"), app]});
    edit(&mut request["Services"]);
    let request = serde_json::from_value(request).expect("a stack");
    let (options, context) = (DeployOptions::default(), Context::simulated(world.now));
    let plan = stack::deploy(&world.state, "shop", &request, &options, context);
    commit(world, plan.expect("valid").batch.expect("a change").into_batch());
    world.settle();
}

fn without_app() -> TestCluster {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, 1);
    pass(&mut world, 150);
    deploy(&mut world, 0);
    world
}

pub(super) fn newest(world: &TestCluster) -> &StackRevision {
    world.state.stack("shop").and_then(|it| it.newest()).expect("deployed")
}

/// One leader's rounds for `web`, which had `before`. The other route serves many requests well.
fn visit(world: &mut TestCluster, before: Round, rounds: &[Round]) -> DeployOutcome {
    let (mut trials, mut counted) = (Trials::default(), NodeTraffic::default());
    let mut incidents = crate::automation::Controllers::default().incidents;
    let (node, step) = (world.node("m1"), newest(world).at.0 / 1_000 - 5);
    for &round in rounds {
        let mut findings = Findings::default();
        for (name, old, new) in [("web", before, round), ("busy", GOOD, (500, 0, 0))] {
            let id = world.state.service_named(name).expect("there").id;
            let (own, (served, dead_ends, errors)) = (counted.services.entry(id).or_default(), new);
            own.requests += served + errors;
            own.dead_ends += dead_ends;
            let route = own.routes.entry(name.to_owned()).or_default();
            route.pages += served - dead_ends;
            route.dead_ends += dead_ends;
            // Strangers knock all the time.
            own.forbidden += 4;
            own.outcomes
                .get_or_insert_default()
                .add(RequestOutcomes { served, errors, timeouts: 0 }, None);
            let times = if old == ONE_PAGE { 1 } else { 25 };
            let [requests, dead_ends, errors] = [old.0 + old.2, old.1, old.2].map(|it| it * times);
            let past = RequestStats { requests, errors, dead_ends, ..RequestStats::default() };
            findings.past_traffic.insert(id, vec![(node, TrafficSteps::from([(step, past)]))]);
        }
        findings.traffic.push((node, counted.clone()));
        if crate::outcomes::lost_pages(&world.state, &service(world)).is_some()
            || newest(world).outcome != Some(Pending)
        {
            control(
                world,
                &mut incidents,
                Findings { traffic: findings.traffic.clone(), ..Findings::default() },
            );
        }
        control(world, &mut trials, findings);
        pass(world, 2);
    }
    crate::outcomes::of_revision(&world.state, newest(world), world.now).expect("recorded")
}

#[test]
fn deploy_fails_exactly_if_a_route_stays_worse() {
    for (before, rounds, outcome) in [
        (GOOD, vec![GOOD; 14], Served),
        (GOOD, vec![ERRORS; 36], Failed),
        (GOOD, vec![(2, 0, 2); 45], Failed),
        (GOOD, vec![MISSING; 36], Failed),
        (ONE_PAGE, vec![MISSING; 45], Failed),
        // A monitor's URL still works, and then only one much requested page is gone.
        (GOOD, [vec![(1, 0, 0); 2], vec![MISSING; 14]].concat().repeat(3), Failed),
        (GOOD, vec![(21, 20, 0); 36], Served),
        (GOOD, [vec![ERRORS; 20], vec![GOOD; 12]].concat(), Served),
        (GOOD, [vec![MISSING; 3], vec![SILENT; 20]].concat(), Served),
        (GOOD, [vec![MISSING; 12], vec![SILENT; 20]].concat(), Failed),
        (GOOD, [vec![ERRORS; 15], vec![SILENT; 20]].concat(), Served),
        (ERRORS, vec![ERRORS; 14], Served),
        (MISSING, vec![MISSING; 14], Served),
        (SILENT, vec![SILENT; 3], Served),
    ] {
        assert_eq!(visit(&mut without_app(), before, &rounds), outcome, "{before:?} {rounds:?}");
    }
}

#[test]
fn deploy_fails_if_its_new_guard_lets_nobody_in() {
    let (old, new) = ("192.0.2.0/24", "198.51.100.0/24");
    for (allowed, round, outcome) in
        [(new, SILENT, Failed), (new, GOOD, Served), (old, SILENT, Served)]
    {
        let mut world = TestCluster::with_workers(0);
        deploy_with(&mut world, 1, |it| it[0]["Labels"]["swarmctl.route.allow"] = json!(old));
        pass(&mut world, 150);
        deploy_with(&mut world, 0, |it| it[0]["Labels"]["swarmctl.route.allow"] = json!(allowed));
        assert_eq!(visit(&mut world, GOOD, &[round; 36]), outcome, "{allowed} {round:?}");
    }
}

#[test]
fn lost_pages_are_one_problem_until_they_are_back() {
    use crate::diagnosis::{explain, ingress, status};

    let reports = |world: &TestCluster| {
        let (state, now) = (&world.state, world.now);
        let routes =
            ingress::status(state, &Default::default(), |_| Err(String::new()), now).routes;
        let problems = status::assess(state, &Default::default(), &routes, None, now).problems;
        let is_settled = explain::service(state, &service(world), &Default::default(), now).settled;
        (problems.len(), routes.iter().flat_map(|it| &it.problems).count(), is_settled)
    };
    let mut world = without_app();
    visit(&mut world, GOOD, &[MISSING; 36]);
    edit(&mut world, new_image);
    visit(&mut world, MISSING, &[MISSING; 60]);
    assert_eq!(reports(&world), (1, 1, false));
    visit(&mut world, MISSING, &[GOOD; 20]);
    assert_eq!(reports(&world), (1, 1, false));
    visit(&mut world, MISSING, &[(4, 0, 0); 20]);
    assert_eq!(reports(&world), (0, 0, true));
    visit(&mut world, MISSING, &[MISSING; 10]);
    assert_eq!(reports(&world), (1, 1, false));
}

#[test]
fn busy_route_hides_no_route_that_has_lost_its_pages() {
    for (had_pages, outcome) in [(true, Failed), (false, Served)] {
        let (mut world, mut trials) = (TestCluster::with_workers(0), Trials::default());
        deploy(&mut world, 1);
        // The older errors of a third route must not hide this one.
        begin_errors(&mut world, &[]);
        pass(&mut world, 4_000);
        deploy(&mut world, 0);
        let (id, node, mut counted) =
            (service(&world).id, world.node("m1"), NodeTraffic::default());
        for second in (0..90).step_by(2) {
            pass(&mut world, 2);
            let own = counted.services.entry(id).or_default();
            own.requests += 100;
            own.outcomes.get_or_insert_default().served += 100;
            own.routes.entry("shop".to_owned()).or_default().outcomes.served += 100;
            let admin = own.routes.entry("admin".to_owned()).or_default();
            admin.dead_ends += 1;
            admin.last_page = had_pages.then_some(model::Millis::from_secs(second + 5));
            let findings = Findings {
                traffic: vec![(node, counted.clone())],
                past_traffic: [(id, vec![(node, TrafficSteps::new())])].into(),
                ..Findings::default()
            };
            control(&mut world, &mut trials, findings);
        }
        assert_eq!(visit(&mut world, GOOD, &[]), outcome);
    }
}

#[test]
fn baseline_outlasts_a_leader_and_a_failed_deploy() {
    let mut world = without_app();
    assert_eq!(visit(&mut world, GOOD, &[ERRORS]), Pending);
    assert_eq!(visit(&mut world, ERRORS, &[ERRORS; 36]), Failed);
    let failures = newest(&world).terms.route_failures().join("\n");
    assert!(failures.starts_with("web: ") && failures.contains(" 0 of 100 before;"), "{failures}");
    for (replicas, round, outcome) in [(1, ERRORS, Failed), (2, GOOD, Served)] {
        deploy(&mut world, replicas);
        assert_eq!(visit(&mut world, ERRORS, &[round; 36]), outcome);
    }
}

#[test]
fn repeated_deploy_needs_good_answers() {
    let mut world = without_app();
    visit(&mut world, GOOD, &[ERRORS; 36]);
    for (round, outcome) in [(SILENT, Failed), (GOOD, Served)] {
        let deploy = world.state.deploy_of("shop", None).expect("deployed");
        assert!(!crate::operations::deploy::is_settled(&world.state, &deploy, world.now));
        let begin = crate::command::VolumeChange::Begin(OperationKind::Deploy(deploy).into());
        world.propose(begin.into()).expect("begun");
        assert_eq!(visit(&mut world, ERRORS, &[round; 20]), outcome);
    }
}

#[test]
fn route_that_stays_broken_fails_deploys_for_an_hour() {
    let mut world = without_app();
    visit(&mut world, GOOD, &[ERRORS; 36]);
    for (replicas, outcome) in [(1, Failed), (2, Served)] {
        pass(&mut world, 1_800);
        deploy(&mut world, replicas);
        assert_eq!(visit(&mut world, ERRORS, &[ERRORS; 36]), outcome);
    }
}

#[test]
fn route_is_judged_when_it_moves_to_another_service() {
    for (round, outcome) in
        [(ERRORS, Failed), ((2, 0, 2), Failed), (MISSING, Failed), (GOOD, Served)]
    {
        let mut world = TestCluster::with_workers(0);
        deploy_with(&mut world, 1, |it| {
            it[2]["Labels"] = std::mem::replace(&mut it[0]["Labels"], json!({}));
        });
        assert!(newest(&world).terms.routes.is_empty());
        pass(&mut world, 150);
        deploy(&mut world, 1);
        assert_eq!(visit(&mut world, SILENT, &[round; 45]), outcome);
    }
}

#[test]
fn worker_that_accepts_errors_excuses_no_other_change() {
    let mut world = without_app();
    deploy(&mut world, 1);
    pass(&mut world, 150);
    deploy_with(&mut world, 1, |it| {
        it[1]["Labels"]["team"] = json!("shop");
        it[2]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("worker:2");
        it[2]["UpdateConfig"] = json!({"FailureAction": "continue"});
    });
    assert_eq!(visit(&mut world, GOOD, &[ERRORS; 90]), Failed);
}

#[test]
fn busy_route_hides_no_dead_route_of_the_same_service() {
    // In seconds: for how long it has failed before the deploy, and when it recovers.
    // With a login page, every fourth request works.
    for (before, until, has_login, outcome) in [
        (0, 99, false, Failed),
        (0, 99, true, Failed),
        (60, 99, false, Served),
        (0, 20, false, Served),
    ] {
        let (mut world, mut all) =
            (TestCluster::with_workers(0), crate::automation::Controllers::default());
        deploy(&mut world, 1);
        pass(&mut world, 4_000);
        deploy(&mut world, 0);
        let (id, node, mut counted) =
            (service(&world).id, world.node("m1"), NodeTraffic::default());
        for second in (0..90).step_by(2) {
            pass(&mut world, 2);
            let (own, errors) = (
                counted.services.entry(id).or_default(),
                u64::from(second < until && !(has_login && second % 8 == 4)),
            );
            own.requests += 100;
            own.outcomes
                .get_or_insert_default()
                .add(RequestOutcomes { served: 100 - errors, errors, timeouts: 0 }, None);
            own.routes.entry("shop".to_owned()).or_default().outcomes.served += 99;
            let admin = own.routes.entry("admin".to_owned()).or_default();
            admin.outcomes.add(RequestOutcomes { served: 1 - errors, errors, timeouts: 0 }, None);
            admin.failures = errors * (admin.failures + 1);
            admin.failing_for = model::Millis::from_secs(before + second);
            let findings = || Findings {
                traffic: vec![(node, counted.clone())],
                past_traffic: [(id, vec![(node, TrafficSteps::new())])].into(),
                ..Findings::default()
            };
            control(&mut world, &mut all.trials, findings());
            control(&mut world, &mut all.incidents, findings());
        }
        assert_eq!(visit(&mut world, GOOD, &[]), outcome);
        let incident = world.state.incident((id.0, model::object::IncidentKind::Errors));
        assert_eq!(incident.and_then(|it| it.rule.as_deref()), (until == 99).then_some("admin"));
    }
}

#[test]
fn new_route_is_not_judged() {
    let mut world = without_app();
    deploy_with(&mut world, 1, |it| {
        it[2]["Labels"] = std::mem::replace(&mut it[0]["Labels"], json!({}));
        it[2]["Labels"]["swarmctl.route.host"] = json!("new.localhost");
    });
    assert_eq!(Vec::from_iter(newest(&world).terms.routes.keys()), ["busy"]);
}

#[test]
fn path_that_is_split_off_a_served_host_is_judged() {
    let mut world = without_app();
    deploy_with(&mut world, 1, |it| {
        it[2]["Labels"] = it[0]["Labels"].clone();
        it[2]["Labels"]["swarmctl.route.path"] = json!("/api");
    });
    assert!(newest(&world).terms.routes.contains_key("app"));
}

#[test]
fn good_deploy_of_a_database_reports_neither_old_errors_nor_a_lack_of_answers() {
    use model::object::{Incident, IncidentEvidence, IncidentKind};

    let mut world = TestCluster::with_workers(0);
    let at = world.now;
    for version in ["V=1", "V=2"] {
        pass(&mut world, 150);
        deploy_with(&mut world, 1, |it| {
            let mount =
                json!({"Type": "volume", "Source": "data", "Target": "/var/lib/postgresql/data"});
            it[2]["TaskTemplate"]["ContainerSpec"] =
                json!({"Image": "postgres:17", "Env": [version], "Mounts": [mount]});
        });
    }
    let outcomes = RequestOutcomes { errors: 50, ..RequestOutcomes::default() };
    let evidence = IncidentEvidence::Requests { outcomes, span: model::Millis(1_000), at };
    let incident = Incident::new(at, evidence);
    let (key, incident) = ((service(&world).id.0, IncidentKind::Errors), Some(Box::new(incident)));
    world.propose(crate::Command::RecordIncident { key, incident }).expect("recorded");
    let (stack, outcome) = ("shop".to_owned(), visit(&mut world, ERRORS, &[GOOD; 20]));
    world.propose(crate::Command::RecordOutcome { stack, number: 2, outcome }).expect("recorded");

    let (state, now) = (&world.state, world.now);
    let ingress =
        crate::diagnosis::ingress::status(state, &Default::default(), |_| Err(String::new()), now);
    assert!(ingress.routes.iter().any(|it| it.problem_before_update.is_some()));
    let database = state.service_named("app").expect("there");
    assert_eq!(crate::diagnosis::progress::report(state, database, Vec::new(), now).answers, None);
}

fn place(services: &mut serde_json::Value) {
    for (index, host) in ["m1", "m1", "w1"].into_iter().enumerate() {
        let constraints = [format!("node.hostname=={host}")];
        services[index]["TaskTemplate"]["Placement"] = json!({"Constraints": constraints});
    }
}

fn with_lost_app(edit: impl FnOnce(&mut serde_json::Value)) -> TestCluster {
    let mut world = TestCluster::with_workers(1);
    deploy_with(&mut world, 1, edit);
    pass(&mut world, 150);
    for it in Vec::from_iter(world.state.live_services().cloned()) {
        let record = crate::Command::RecordServed { service: it.id, version: it.meta.version };
        world.propose(record).expect("recorded");
    }
    world.silence("w1");
    world
}

fn are_errors_of_node(world: &TestCluster) -> bool {
    let all =
        crate::diagnosis::status::assess(&world.state, &Default::default(), &[], None, world.now);
    all.problems.iter().any(|it| it.name == "web" && it.cause.starts_with("node/"))
}

#[test]
fn lost_node_does_not_explain_the_errors_of_a_later_deploy() {
    let mut world = with_lost_app(place);
    let lost = world.node("w1");
    begin_errors(&mut world, &[lost]);
    pass(&mut world, 30);
    assert!(are_errors_of_node(&world));
    deploy_with(&mut world, 1, |it| {
        place(it);
        it[1]["Labels"]["release"] = json!("2");
    });
    assert_eq!(visit(&mut world, GOOD, &[ERRORS; 45]), Failed);
    assert!(!are_errors_of_node(&world));
}

#[test]
fn route_that_is_down_with_its_node_keeps_no_deploy_waiting() {
    let on_lost_node = |it: &mut serde_json::Value| {
        place(it);
        it[0]["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==w1"]});
        it[2]["TaskTemplate"]["Placement"] = json!({"Constraints": ["node.hostname==m1"]});
    };
    let mut world = with_lost_app(on_lost_node);
    pass(&mut world, 30);
    deploy_with(&mut world, 0, on_lost_node);
    assert_eq!(visit(&mut world, (2, 0, 2), &[(0, 0, 1), SILENT, SILENT].repeat(5)), Served);
}

fn needing_app(image: &'static str) -> impl FnOnce(&mut serde_json::Value) {
    move |it| {
        place(it);
        it[0]["DependsOn"] = json!([{"Service": "app"}]);
        it[0]["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
    }
}

#[test]
fn lost_dependency_excuses_no_outage_that_the_old_version_was_spared() {
    for (lost_for, before, errors, is_excused) in [
        (3, 60, 100, true),
        (3, 20, 100, false),
        (3, 0, 100, false),
        (3, 0, 20, true),
        (80, 0, 20, false),
    ] {
        let mut world = with_lost_app(needing_app("web:1"));
        pass(&mut world, lost_for);
        deploy_with(&mut world, 1, needing_app("web:2"));
        begin_errors(&mut world, &[]);
        super::answers::serve(&mut world, before, &[errors; 30]);
        assert_eq!(service(&world).has_open_rollout(), !is_excused, "{lost_for} {before} {errors}");
        assert_eq!(are_errors_of_node(&world), is_excused);
    }
}

#[test]
fn fix_is_not_held_to_answers_from_before_the_loss_of_a_dependency() {
    let mut world = with_lost_app(needing_app("web:1"));
    pass(&mut world, 3);
    deploy_with(&mut world, 1, needing_app("web:2"));
    super::answers::serve(&mut world, 0, &[100; 30]);
    let message = service(&world).rollout.clone().expect("an update").message;
    assert!(message.contains("failure_action: continue"), "{message}");
    pass(&mut world, 300);
    deploy_with(&mut world, 1, needing_app("web:3"));
    super::answers::serve(&mut world, 0, &[20; 30]);
    assert!(!service(&world).has_open_rollout(), "{:?}", service(&world).rollout);
}

#[test]
fn loss_excuses_a_file_without_dependencies_only_if_the_old_version_has_errors_too() {
    for (before, is_excused) in [(0, false), (5, true)] {
        let mut world = with_lost_app(place);
        deploy_with(&mut world, 1, |it| {
            place(it);
            it[0]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("web:2");
        });
        super::answers::serve(&mut world, before, &[30; 30]);
        let rollout = service(&world).rollout.clone().expect("an update");
        assert_eq!(service(&world).has_open_rollout(), !is_excused, "{rollout:?}");
        assert_eq!(rollout.message.contains("failure_action: continue"), !is_excused);
    }
}

#[test]
fn neither_a_lost_dependency_nor_an_outage_excuses_lost_pages() {
    for before in [(3, 0, 1), (1, 0, 9)] {
        let mut world = with_lost_app(needing_app("web:1"));
        deploy_with(&mut world, 0, needing_app("web:1"));
        assert_eq!(visit(&mut world, before, &[MISSING; 80]), Failed, "{before:?}");
    }
}

#[test]
fn monitor_hides_no_pages_that_are_lost_during_an_outage() {
    let rounds = [[(1, 0, 0)].as_slice(), &[(1, 1, 0); 9]].concat().repeat(8);
    assert_eq!(visit(&mut without_app(), (1, 0, 99), &rounds), Failed);
}

#[test]
fn fix_after_lost_pages_is_held_to_the_errors_from_before_them() {
    let mut world = without_app();
    assert_eq!(visit(&mut world, (2, 0, 1), &[MISSING; 45]), Failed);
    deploy_with(&mut world, 0, |it| {
        it[0]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("web:2")
    });
    super::answers::serve(&mut world, 0, &[33; 30]);
    assert!(!service(&world).has_open_rollout(), "{:?}", service(&world).rollout);
}

#[test]
fn pages_are_missed_again_when_an_update_goes_back_to_the_release_that_lost_them() {
    let mut world = without_app();
    assert_eq!(visit(&mut world, GOOD, &[MISSING; 36]), Failed);
    deploy_with(&mut world, 0, |it| {
        it[0]["TaskTemplate"]["ContainerSpec"]["Image"] = json!("web:2");
        it[0]["UpdateConfig"] = json!({"FailureAction": "rollback", "Parallelism": 1});
    });
    super::answers::serve(&mut world, 0, &[100; 18]);
    let outcome = crate::outcomes::of_revision(&world.state, newest(&world), world.now);
    let (stack, number) = ("shop".to_owned(), newest(&world).number);
    let record = crate::Command::RecordOutcome { stack, number, outcome: outcome.expect("ended") };
    world.propose(record).expect("recorded");
    visit(&mut world, GOOD, &[MISSING; 10]);
    assert!(crate::outcomes::lost_pages(&world.state, &service(&world)).is_some(), "{outcome:?}");
}

#[test]
fn errors_that_outlast_a_rollback_do_not_excuse_the_deploy_that_brought_them() {
    for (outlast, outcome) in [(true, Failed), (false, Served)] {
        let mut world = without_app();
        assert_eq!(visit(&mut world, GOOD, &[ERRORS; 36]), Failed);
        if outlast {
            begin_errors(&mut world, &[]);
        }
        let first = world.state.stack("shop").and_then(|it| it.revision(1)).expect("deployed");
        let context = Context::simulated(world.now);
        let plan =
            stack::roll_back(&world.state, "shop", first, Default::default(), false, context);
        commit(&mut world, plan.expect("valid").batch.expect("a change").into_batch());
        pass(&mut world, 150);
        if !outlast {
            begin_errors(&mut world, &[]);
        }
        deploy(&mut world, 0);
        assert_eq!(visit(&mut world, ERRORS, &[ERRORS; 45]), outcome);
    }
}

#[test]
fn deploy_that_brings_a_removed_service_back_is_judged() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, 1);
    pass(&mut world, 150);
    let id = world.state.service_named("app").expect("there").id;
    world.client(crate::Command::RemoveService { id }).expect("accepted");
    deploy(&mut world, 1);
    assert_eq!(visit(&mut world, GOOD, &[ERRORS; 45]), Failed);
}

#[test]
fn site_is_held_to_its_pages_if_their_history_was_lost_with_a_node() {
    let mut world = with_lost_app(place);
    pass(&mut world, 30);
    deploy_with(&mut world, 0, place);
    assert_eq!(visit(&mut world, SILENT, &[MISSING; 45]), Failed);
}

#[test]
fn errors_fail_a_deploy_although_a_service_that_is_no_dependency_is_lost_meanwhile() {
    let mut world = with_lost_app(place);
    deploy_with(&mut world, 1, |it| {
        place(it);
        it[1]["Labels"]["release"] = json!("2");
    });
    assert_eq!(visit(&mut world, GOOD, &[ERRORS; 45]), Failed);
}

#[test]
fn pages_that_nobody_requested_during_the_deploy_are_missed_later() {
    for (first, is_lost) in [(SILENT, true), (GOOD, false)] {
        let mut world = without_app();
        assert_eq!(visit(&mut world, GOOD, &[SILENT; 25]), Served);
        let (stack, number) = ("shop".to_owned(), newest(&world).number);
        let record = crate::Command::RecordOutcome { stack, number, outcome: Served };
        world.propose(record).expect("recorded");
        visit(&mut world, GOOD, &[[first; 5].as_slice(), &[MISSING; 20]].concat());
        let lost =
            |it: &TestCluster| crate::outcomes::lost_pages(&it.state, &service(it)).is_some();
        assert_eq!(lost(&world), is_lost);
        visit(&mut world, GOOD, &[(4, 0, 0); 20]);
        assert!(!lost(&world));
    }
}

#[test]
fn release_that_lost_the_pages_does_not_excuse_one_after_its_fix() {
    let mut world = without_app();
    assert_eq!(visit(&mut world, GOOD, &[MISSING; 36]), Failed);
    deploy(&mut world, 1);
    assert_eq!(visit(&mut world, MISSING, &[GOOD; 14]), Served);
    deploy(&mut world, 0);
    assert_eq!(visit(&mut world, MISSING, &[MISSING; 36]), Failed);
}

#[test]
fn rollback_ends_the_trial_of_its_own_version() {
    use crate::automation::rollouts::RolloutAction::Promote;
    let mut world = TestCluster::with_workers(0);
    for image in ["web:1", "web:2", "web:1"] {
        if world.state.service_named("web").is_some_and(|it| model::object::Trial::of(it).is_some())
        {
            super::rollouts::operate(&mut world, Promote);
            pass(&mut world, 30);
        }
        deploy_with(&mut world, 1, |all| {
            all[0]["Labels"]["swarmctl.canary.manual"] = json!("true");
            all[0]["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
        });
        pass(&mut world, 30);
    }
    assert_eq!(super::rollouts::routing(&world), "2|1");
    let first = world.state.stack("shop").and_then(|it| it.revision(1)).expect("deployed");
    let context = Context::simulated(world.now);
    let plan = stack::roll_back(&world.state, "shop", first, Default::default(), false, context);
    commit(&mut world, plan.expect("valid").batch.expect("a change").into_batch());
    pass(&mut world, 30);
    assert_eq!(super::rollouts::routing(&world), "1|");
}
