//! Tests of health over time: what `status` says, and what a channel receives.

mod crashes;

use model::access::{AccessRole, Permissions, RoleBinding};
use model::api::{ClusterHealth, ClusterStatus, IngressRoute};
use model::object::{ChannelKind, ChannelSpec, HostAlert, NodeDescription};
use model::spec::{Dependency, DependencyCondition};
use model::wire::traffic::{NodeTraffic, RequestOutcomes};

use super::*;
use crate::automation::{ControllerKind, Controllers};
use crate::command::NotificationChange;
use crate::diagnosis::{explain, ingress, status};
use crate::{Command, State};

/// The requests that are served and that fail in a round of 5 s, by its number.
type Load = fn(u64) -> (u64, u64);

const IDLE: Load = |_| (0, 0);
const GOOD: Load = |_| (50, 0);
const BROKEN: Load = |_| (0, 50);

struct Site {
    world: TestCluster,
    controllers: Controllers,
    counted: RequestOutcomes,
    /// The route that gets the requests.
    rule: String,
    is_stalled: bool,
    /// The errors are those of the task.
    is_answered: bool,
    messages: Vec<String>,
}

impl Site {
    /// One routed task, which can only run on w1.
    fn new(alerts: &str) -> Site {
        let mut world = TestCluster::with_workers(2);
        let mut spec = routed_spec(1, "swarmctl.alerts.", alerts);
        spec.labels.insert(model::spec::STACK_LABEL.to_owned(), "shop".to_owned());
        let placement = spec.task_template.placement.get_or_insert_default();
        placement.constraints.push("node.hostname==w1".to_owned());
        world.create(&serde_json::to_string(&spec).expect("JSON"));
        let (name, url) = ("ops".to_owned(), "https://a.test/ops".to_owned());
        let channel = ChannelSpec { name, url, kind: ChannelKind::Ntfy, critical_only: false };
        let change = Box::new(NotificationChange::SetChannel(channel));
        world.client(Command::Notifications(change)).expect("accepted");
        let (controllers, counted, messages) = Default::default();
        let rule = world.state.route_table().routes()[0].summary.clone();
        let mut site = Site {
            world,
            controllers,
            counted,
            rule,
            is_stalled: false,
            is_answered: false,
            messages,
        };
        site.run(70, GOOD);
        site
    }

    fn routes(&self) -> Vec<IngressRoute> {
        let (state, now) = (&self.world.state, self.world.now);
        ingress::status(state, &Default::default(), |_| Err(String::new()), now).routes
    }

    fn status(&self) -> ClusterStatus {
        status::assess(&self.world.state, &Default::default(), &self.routes(), None, self.world.now)
    }

    fn set_route(&mut self, settings: &[(&str, &str)]) {
        let labels =
            settings.iter().map(|(key, it)| (format!("swarmctl.route.{key}"), it.to_string()));
        edit(&mut self.world, |spec| spec.labels.extend(labels));
    }

    fn run(&mut self, seconds: u64, load: Load) {
        for (served, errors) in (1..=seconds / 5).map(load) {
            pass(&mut self.world, 5);
            self.counted.add(RequestOutcomes { served, errors, timeouts: 0 }, None);
            let mut traffic = NodeTraffic::default();
            let counters = traffic.services.entry(service(&self.world).id).or_default();
            counters.outcomes = Some(self.counted);
            counters.is_stalled = self.is_stalled;
            if self.is_answered {
                let task = counters.tasks.entry(self.world.newest("web", 1).id).or_default();
                (task.requests, task.errors) = (self.counted.total(), self.counted.errors);
            }
            counters.routes.entry(self.rule.clone()).or_default().outcomes = self.counted;
            let traffic = vec![(self.world.node("m1"), traffic)];
            let findings = Findings { traffic, ..Findings::default() };
            control(&mut self.world, &mut self.controllers.incidents, findings);

            let (problems, now) = (Some(self.status().problems), self.world.now);
            let sent = self.controllers.notifier.inquire(&self.world.state, now).deliveries;
            self.messages.extend(sent.iter().filter_map(|it| it.request(now).body));
            let deliveries = vec![Ok(()); sent.len()];
            let findings = Findings { problems, deliveries, ..Findings::default() };
            control(&mut self.world, self.controllers.get(ControllerKind::Notifier), findings);
        }
    }

    fn describe(&mut self, host: &str, change: impl FnOnce(&mut NodeDescription)) {
        let node = self.world.node(host);
        let mut description =
            Box::new(self.world.state.node(node).expect("there").description.clone());
        change(&mut description);
        self.world.propose(Command::DescribeNode { node, description }).expect("accepted");
    }

    /// `status` has a problem of this service, one effect of it, and nothing else.
    #[track_caller]
    fn expect_cause(&self, name: &str) {
        let all = self.status().problems;
        assert!(
            matches!(&all[..], [cause, effect] if cause.name == name && !cause.key.is_empty() && effect.cause == cause.key),
            "{all:?}"
        );
    }

    /// Exactly one notice has arrived since the last call, and it has this text.
    #[track_caller]
    fn expect_notice(&mut self, text: &str) {
        let all = std::mem::take(&mut self.messages).concat();
        assert!(all.matches("\n\n").count() == 1 && all.contains(text), "{all}");
    }
}

#[test]
fn failing_requests_are_one_problem_across_leaders_until_they_succeed() {
    let three_a_minute: Load = |round| (0, u64::from(round.is_multiple_of(4)));
    let a_fifth: Load = |_| (40, 10);
    for (load, word) in [(BROKEN, "CRITICAL"), (three_a_minute, "CRITICAL"), (a_fifth, "WARNING")] {
        let mut site = Site::new("");
        site.run(70, load);
        site.expect_notice(word);
        let state = &site.world.state;
        assert!(
            State::from_bytes(&state.to_bytes()).expect("valid").incidents().eq(state.incidents())
        );
        let web = service(&site.world);
        assert!(!explain::service(state, &web, &Default::default(), site.world.now).settled);
        site.controllers = Controllers::default();
        site.run(700, IDLE);
        site.run(120, load);
        let problems = site.status().problems;
        assert!(
            matches!(&problems[..], [it] if it.summary.contains("after a deploy")),
            "{problems:?}"
        );
        site.run(35, GOOD);
        assert_eq!(site.status().health, ClusterHealth::Healthy);
        site.run(60, GOOD);
        site.expect_notice("RESOLVED");
    }
}

#[test]
fn sixth_of_one_request_a_second_is_announced_within_two_minutes() {
    let mut site = Site::new("");
    site.run(100, |round| if round % 5 < 2 { (3, 2) } else { (5, 0) });
    site.expect_notice("WARNING: web");
}

#[test]
fn quiet_site_is_announced_by_its_tenth_failure_and_recovers() {
    let every: Load = |round| (0, u64::from(round % 18 == 0));
    let fourth: Load = |round| match round % 20 {
        0 => (0, 1),
        rest => (u64::from(rest % 5 == 0), 0),
    };
    let fifth: Load = |round| match round % 15 {
        0 => (0, 1),
        rest => (u64::from(rest % 3 == 0), 0),
    };
    for load in [every, fourth, fifth] {
        let mut site = Site::new("");
        site.run(1_050, load);
        site.expect_notice("requests failed");
        site.run(1_800, |round| (u64::from(round % 18 == 0), 0));
        site.expect_notice("RESOLVED");
    }
}

#[test]
fn rare_brief_and_tolerated_errors_raise_no_alarm() {
    let cases: [(&str, Load); 7] = [
        ("", |round| (0, u64::from(round % 48 == 1))),
        ("", |_| (98, 2)),
        ("", |round| if round % 40 < 2 { (0, 1) } else { (1, 0) }),
        ("", |round| if round % 70 < 4 { (0, 50) } else { (50, 0) }),
        ("error_rate=30%", |_| (40, 10)),
        ("error_duration=15m", BROKEN),
        ("error_rate=off", BROKEN),
    ];
    for (alerts, load) in cases {
        let mut site = Site::new(alerts);
        site.run(600, load);
        assert_eq!(site.messages, [""; 0], "{alerts}");
    }
}

#[test]
fn invalid_limits_are_refused() {
    for alerts in ["error_rate=0.5", "error_rate=101%", "error_duration=2h", "crashes=0", "oom=1"] {
        let spec = routed_spec(1, "swarmctl.alerts.", alerts);
        assert_eq!(model::automation::check(&spec, true).len(), 1, "{alerts}");
    }
}

#[test]
fn outages_that_are_short_but_return_are_one_problem() {
    let mut site = Site::new("");
    let each_minute: Load = |round| if round <= 5 { (0, 50) } else { (50, 0) };
    site.run(60, each_minute);
    assert_eq!(site.messages, Vec::<String>::new());
    site.run(60, each_minute);
    site.expect_notice("requests");
    for _ in 0..5 {
        site.run(60, each_minute);
        assert_ne!(site.status().health, ClusterHealth::Healthy);
    }
    site.run(120, GOOD);
    site.expect_notice("RESOLVED");
}

#[test]
fn gap_of_one_release_does_not_date_the_outage_of_the_next_back() {
    let mut site = Site::new("");
    site.run(25, BROKEN);
    site.run(60, GOOD);
    let began = site.world.now;
    edit(&mut site.world, |spec| {
        new_image(spec);
        spec.update_config.get_or_insert_default().monitor = 300_000_000_000;
    });
    site.run(60, BROKEN);
    let all = Vec::from_iter(site.world.state.incidents().map(|(_, it)| it.since > began));
    assert_eq!(all, [true]);
}

#[test]
fn flapping_node_is_announced_once() {
    let mut site = Site::new("");
    for flap in 1..=6 {
        site.world.silence("w1");
        site.run(20, IDLE);
        site.world.hear("w1");
        site.run(15, IDLE);
        assert_eq!(site.messages.len(), usize::from(flap >= 3));
    }
    site.expect_notice("w1 is flapping");
    site.run(180, IDLE);
    site.expect_notice("RESOLVED");
}

#[test]
fn flapping_link_is_announced_once() {
    let mut site = Site::new("");
    let [node, peer] = ["w1", "w2"].map(|name| site.world.node(name));
    for is_cut in [true, false].repeat(5) {
        let mut description =
            Box::new(site.world.state.node(node).expect("there").description.clone());
        description.silent_peers = is_cut.then_some(peer).into_iter().collect();
        site.world.propose(Command::DescribeNode { node, description }).expect("accepted");
        site.run(15, IDLE);
    }
    site.expect_notice("is flapping: it failed 3 times");
}

#[test]
fn lost_node_is_one_problem_with_its_effects() {
    let mut site = Site::new("");
    site.world.silence("w1");
    site.run(180, BROKEN);
    let problems = site.status().problems;
    let causes = Vec::from_iter(problems.iter().map(|it| &*it.cause));
    assert_eq!(causes, ["", &*problems[0].key, &*problems[0].key], "{problems:?}");
    site.expect_notice("web: 0 of 1 task");
    site.world.hear("w1");
    site.run(120, GOOD);
    site.expect_notice("RESOLVED: w1");
}

#[test]
fn lost_node_explains_errors_if_it_had_a_service_on_the_same_network() {
    for is_shared in [true, false] {
        let mut site = Site::new("");
        let network = serde_json::json!({"Name": "data", "Driver": "overlay"});
        let spec = serde_json::from_value(network).expect("a network");
        site.world.client(Command::CreateNetwork { spec }).expect("accepted");
        let id = site.world.state.network_named("data").expect("there").id;
        let networks = &format!(r#"[{{"Target": "{id}"}}]"#);
        site.world.create(&format!(
            r#"{{"Name": "db", "TaskTemplate": {{"ContainerSpec": {{"Image": "db"}},
                "Networks": {networks}, "Placement": {{"Constraints": ["node.hostname==w2"]}}}}}}"#
        ));
        if is_shared {
            let networks = serde_json::from_str(networks).expect("networks");
            site.world.update("web", |it| it.task_template.networks = networks);
        }
        site.run(180, GOOD);
        site.world.silence("w2");
        site.run(90, BROKEN);
        let problems = site.status().problems;
        let errors = problems.iter().find(|it| it.name == "web").expect("failed requests");
        assert_eq!(errors.cause.starts_with("node/"), is_shared, "{problems:?}");
    }
}

#[test]
fn explanations_agree_with_status_on_a_cut_without_requests() {
    let mut site = Site::new("");
    let summary = [HostAlert::CLOSED_RELAYS, "w1"].concat();
    site.describe("m1", |it| {
        it.alerts.push(HostAlert { critical: true, summary, ..HostAlert::default() })
    });
    let (state, now) = (&site.world.state, site.world.now);
    for (host, is_settled) in [("m1", false), ("w1", false), ("w2", true)] {
        let node = state.node(site.world.node(host)).expect("there");
        let told = explain::node(state, node, &Default::default(), "", now);
        let named = told.sentences.concat().matches(HostAlert::CLOSED_RELAYS).count();
        assert_eq!((told.settled, named), (is_settled, usize::from(!is_settled)), "{told:?}");
    }
    assert!(!explain::service(state, &service(&site.world), &Default::default(), now).settled);
}

#[test]
fn old_loss_of_a_node_hides_no_new_errors() {
    let mut site = Site::new("");
    site.world.silence("w1");
    site.run(300, IDLE);
    site.expect_notice("w1 has been down");
    site.run(60, BROKEN);
    site.expect_notice("requests failed");
}

#[test]
fn deployer_sees_the_outage_of_a_node_that_routes_its_stack() {
    let mut site = Site::new("");
    site.world.silence("w2");
    site.run(30, IDLE);
    for (stack, health) in [("shop", ClusterHealth::Critical), ("blog", ClusterHealth::Healthy)] {
        let binding = RoleBinding { role: AccessRole::Deployer, stacks: vec![stack.to_owned()] };
        let seen = crate::access::views::status(
            &site.world.state,
            &Permissions(vec![binding]),
            site.status(),
        );
        assert_eq!(seen.health, health);
        assert!(seen.problems.iter().all(|it| !it.remedy.contains("node rm")));
    }
}

#[test]
fn errors_that_outlast_a_closed_relay_get_their_own_notice() {
    let mut site = Site::new("");
    let node = site.world.node("m1");
    let description = Box::new(site.world.state.node(node).expect("there").description.clone());
    let (mut closed, summary) = (description.clone(), [HostAlert::CLOSED_RELAYS, "w1"].concat());
    closed.alerts.push(HostAlert { critical: true, summary, ..HostAlert::default() });
    site.world.propose(Command::DescribeNode { node, description: closed }).expect("accepted");
    site.run(90, BROKEN);
    site.expect_notice("CRITICAL: On m1");
    let told = explain::service(
        &site.world.state,
        &service(&site.world),
        &Default::default(),
        site.world.now,
    );
    assert!(told.sentences.concat().contains("problem of node m1"), "{:?}", told.sentences);
    site.world.propose(Command::DescribeNode { node, description }).expect("accepted");
    site.run(75, BROKEN);
    site.expect_notice("CRITICAL: web");
    site.run(45, BROKEN);
    site.expect_notice("RESOLVED: On m1");
}

#[test]
fn hang_with_one_patient_client_is_announced_during_its_second_request() {
    let mut site = Site::new("");
    (site.counted.timeouts, site.is_stalled) = (1, true);
    site.run(45, IDLE);
    site.expect_notice("1 timeout");
}

#[test]
fn errors_are_no_effect_of_a_cut_that_leads_away_from_their_tasks() {
    let mut site = Site::new("");
    let summary = [HostAlert::CLOSED_RELAYS, "w2"].concat();
    site.describe("w1", |it| {
        it.alerts.push(HostAlert { critical: true, summary, ..HostAlert::default() })
    });
    site.run(90, BROKEN);
    assert_eq!(site.status().problems.iter().filter(|it| it.cause.is_empty()).count(), 2);
}

#[test]
fn errors_that_the_tasks_answer_with_are_no_effect_of_a_cut_before_them() {
    for (is_answered, causes) in [(false, 1), (true, 2)] {
        let mut site = Site { is_answered, ..Site::new("") };
        let summary = [HostAlert::CLOSED_RELAYS, "w1"].concat();
        site.describe("w2", |it| {
            it.alerts.push(HostAlert { critical: true, summary, ..HostAlert::default() })
        });
        site.run(90, BROKEN);
        assert_eq!(site.status().problems.iter().filter(|it| it.cause.is_empty()).count(), causes);
    }
}

#[test]
fn older_errors_are_no_effect_of_a_new_cut() {
    let mut site = Site::new("");
    site.run(90, BROKEN);
    let [node, peer] = ["w1", "w2"].map(|name| site.world.node(name));
    let mut description = Box::new(site.world.state.node(node).expect("there").description.clone());
    description.silent_peers.insert(peer);
    site.world.propose(Command::DescribeNode { node, description }).expect("accepted");
    site.run(10, BROKEN);
    assert_eq!(site.status().problems.iter().filter(|it| it.cause.is_empty()).count(), 2);
}

#[test]
fn server_that_keeps_exiting_with_0_is_announced() {
    let mut site = Site::new("");
    for _ in 0..3 {
        let task = site.world.newest("web", 1);
        site.world.say(&task, model::TaskState::Complete, Some(0));
        site.run(80, IDLE);
    }
    site.expect_notice("last with exit code 0");
}

#[test]
fn closed_port_is_one_problem_with_its_failed_requests() {
    let mut site = Site::new("");
    let task = site.world.newest("web", 1);
    site.world.describe(&task, |container| {
        let status = container.port_status.as_mut().expect("checked");
        status.closed.insert(80);
        status.timed_out = true;
    });
    site.run(90, BROKEN);
    site.expect_cause("web");
    site.expect_notice("port 80 accepts no connections");
}

#[test]
fn lull_does_not_end_an_intermittent_fault() {
    let mut site = Site::new("");
    site.run(60, |_| (4, 2));
    for (seconds, is_open) in [(45, true), (30, false)] {
        site.run(seconds, |_| (5, 0));
        assert_eq!(site.world.state.incidents().count() == 1, is_open);
    }
}

#[test]
fn paused_update_is_an_effect_of_its_crashes() {
    let mut site = Site::new("crashes=off");
    site.world.break_image("web:2", 1);
    edit(&mut site.world, new_image);
    site.run(60, IDLE);
    site.expect_cause("web");
}

#[test]
fn errors_are_an_effect_of_a_dependency_only_while_that_is_down() {
    let mut site = Site::new("");
    site.world.create(&crate::test_kit::web(1).replace("web", "db"));
    let (service, condition) = ("db".to_owned(), DependencyCondition::Started);
    let dependency = Dependency { service, condition, ..Dependency::default() };
    edit(&mut site.world, |spec| spec.depends_on.push(dependency));
    site.world.update("db", |spec| {
        spec.labels.insert("swarmctl.alerts.crashes".to_owned(), "off".to_owned());
    });
    site.run(70, GOOD);
    site.world.break_image("db:1", 1);
    site.world.kill("db", 1, 1);
    site.run(90, BROKEN);
    site.expect_cause("db");
    site.expect_notice("CRITICAL: db");
    site.world.update("db", new_image);
    site.run(240, BROKEN);
    assert!(site.messages.concat().contains("CRITICAL: web"), "{:?}", site.messages);
}

#[test]
fn crashes_are_an_effect_of_a_dependency_that_is_down() {
    let mut site = Site::new("crashes=off");
    site.world.create(&crate::test_kit::web(1).replace("web", "db"));
    let (service, condition) = ("db".to_owned(), DependencyCondition::Started);
    let dependency = Dependency { service, condition, ..Dependency::default() };
    edit(&mut site.world, |spec| spec.depends_on.push(dependency));
    site.run(70, GOOD);
    for name in ["db", "web"] {
        site.world.break_image(&format!("{name}:1"), 1);
        site.world.kill(name, 1, 1);
    }
    site.run(20, IDLE);
    site.expect_cause("db");
    site.run(60, IDLE);
    site.expect_notice("web: 0 of 1");
    // They have time to end after their cause, and are then a problem of their own.
    site.world.update("db", new_image);
    site.run(60, IDLE);
    assert!(!site.messages.concat().contains("CRITICAL: web"), "{:?}", site.messages);
    site.run(120, IDLE);
    assert!(site.messages.concat().contains("CRITICAL: web"), "{:?}", site.messages);
}

#[test]
fn cut_is_one_notice_and_hides_neither_a_later_effect_nor_another_alert() {
    for (first, second) in [("w1", "w2"), ("w2", "w1")] {
        let mut site = Site::new("");
        let alert = |summary| HostAlert { critical: true, summary, ..HostAlert::default() };
        site.describe(first, |it| {
            it.alerts.push(alert([HostAlert::CLOSED_RELAYS, second].concat()))
        });
        for (host, peer) in [(second, first), (first, second)] {
            site.run(40, GOOD);
            let peer = site.world.node(peer);
            site.describe(host, |it| it.silent_peers.extend([peer]));
        }
        site.run(40, GOOD);
        site.expect_notice("do not reach the tasks");
        site.run(60, BROKEN);
        site.expect_notice("CRITICAL: web");
        assert_eq!(site.status().problems.iter().filter(|it| it.cause.is_empty()).count(), 1);
        let full = HostAlert { remedy: "Prune.".into(), ..alert("the disk is full".to_owned()) };
        site.describe(first, |it| it.alerts.push(full));
        site.run(60, BROKEN);
        site.expect_notice("the disk is full");
    }
}

#[test]
fn version_has_only_failed_if_an_outage_came_with_it() {
    use model::object::DeployOutcome::Failed;

    use crate::command::ServiceChange::{Judged, Rollback};

    for good_for in [0, 120] {
        let mut site = Site::new("");
        edit(&mut site.world, new_image);
        site.run(good_for, GOOD);
        site.run(70, BROKEN);
        let world = &mut site.world;
        let (id, version) = (service(world).id, service(world).meta.version);
        world.propose(Command::RecordServed { service: id, version }).expect("accepted");
        let change =
            crate::outcomes::judged(&world.state, &service(world), Rollback, None, world.now);
        assert_eq!(matches!(change, Judged { replaced: Failed, .. }), good_for == 0);
    }
}

#[test]
fn version_whose_crashes_came_with_the_loss_of_a_node_has_not_only_failed() {
    use model::object::DeployOutcome::Failed;

    use crate::command::ServiceChange::{Judged, Rollback};

    for is_lost in [false, true] {
        let mut site = Site::new("");
        edit(&mut site.world, new_image);
        site.run(20, GOOD);
        let (id, version) = (service(&site.world).id, service(&site.world).meta.version);
        site.world.propose(Command::RecordServed { service: id, version }).expect("accepted");
        if is_lost {
            site.world.silence("w2");
        }
        for _ in 0..4 {
            site.world.kill("web", 1, 1);
            site.run(25, IDLE);
        }
        let world = &site.world;
        let change =
            crate::outcomes::judged(&world.state, &service(world), Rollback, None, world.now);
        assert_eq!(matches!(change, Judged { replaced: Failed, .. }), !is_lost);
    }
}

#[test]
fn errors_that_ended_before_an_update_do_not_date_its_outage_back() {
    let mut site = Site::new("");
    site.run(15, BROKEN);
    site.run(10, GOOD);
    let updated_at = site.world.now;
    edit(&mut site.world, new_image);
    site.run(60, BROKEN);
    let incident = site.world.state.incidents().next().expect("an outage").1.clone();
    assert!(incident.since >= updated_at);
}

#[test]
fn crashes_of_a_worker_that_have_ended_do_not_hide_a_later_outage() {
    let mut site = Site::new("");
    let worker = serde_json::json!({
        "Name": "worker", "Labels": {(model::spec::STACK_LABEL): "shop"},
        "TaskTemplate": {"ContainerSpec": {"Image": "worker:1"}},
    });
    site.world.create(&worker.to_string());
    for _ in 0..3 {
        site.run(40, GOOD);
        site.world.kill("worker", 1, 1);
    }
    site.run(40, GOOD);
    site.expect_notice("worker has crashed 3 times");
    site.run(80, BROKEN);
    site.expect_notice("CRITICAL: web");
}

#[test]
fn outage_after_a_deploy_is_no_effect_of_a_node_that_was_lost_before() {
    let mut site = Site::new("");
    let worker = serde_json::json!({
        "Name": "worker", "Labels": {(model::spec::STACK_LABEL): "shop"},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "worker:1"},
            "Placement": {"Constraints": ["node.hostname==w2"]},
        },
    });
    site.world.create(&worker.to_string());
    site.run(20, GOOD);
    site.world.silence("w2");
    site.run(40, GOOD);
    edit(&mut site.world, new_image);
    site.run(60, BROKEN);
    let all = site.status().problems;
    assert!(all.iter().any(|it| it.since.is_some() && it.cause.is_empty()), "{all:?}");
}

#[test]
fn outage_that_was_announced_ends_although_its_cause_lasts() {
    let mut site = Site::new("");
    let summary = [HostAlert::CLOSED_RELAYS, "w1"].concat();
    site.describe("m1", |it| {
        it.alerts.push(HostAlert { critical: true, summary, ..HostAlert::default() })
    });
    site.run(50, GOOD);
    site.expect_notice("CRITICAL: On m1");
    site.run(60, BROKEN);
    site.expect_notice("CRITICAL: web");
    site.run(120, GOOD);
    site.expect_notice("RESOLVED: web");
}

#[test]
fn one_closed_port_of_two_is_one_problem_with_an_outage() {
    let mut site = Site::new("");
    edit(&mut site.world, |spec| {
        spec.labels.insert("swarmctl.route.admin.host".to_owned(), "admin.test".to_owned());
        spec.labels.insert("swarmctl.route.admin.port".to_owned(), "81".to_owned());
    });
    let task = site.world.newest("web", 1);
    site.world.describe(&task, |container| {
        let status = container.port_status.as_mut().expect("checked");
        status.ports.insert(81);
        status.closed.insert(81);
        status.timed_out = true;
    });
    site.run(45, IDLE);
    site.expect_notice("WARNING: web");
    site.run(60, BROKEN);
    site.expect_cause("web");
    let open = &site.world.state.cluster().expect("a cluster").notifications.open;
    assert_eq!(open.values().filter(|it| it.escalates.is_none()).count(), 1, "{open:?}");
}

#[test]
fn stray_errors_do_not_prolong_an_outage() {
    let mut site = Site::new("");
    site.run(120, |_| (0, 10));
    site.run(45, |round| if round % 5 == 3 { (9, 1) } else { (10, 0) });
    assert_eq!(site.status().health, ClusterHealth::Healthy);
}

#[test]
fn stray_errors_neither_date_an_outage_back_nor_dilute_it() {
    let mut site = Site::new("");
    site.run(30, |round| if round == 1 { (8, 2) } else { (10, 0) });
    let began = site.world.now;
    site.run(60, |_| (0, 10));
    site.expect_notice("CRITICAL: web");
    assert!(site.world.state.incidents().all(|(_, it)| it.since > began));
}

#[test]
fn stopped_service_is_a_problem_only_while_it_has_visitors() {
    let mut site = Site::new("");
    edit(&mut site.world, |spec| spec.mode = routed_spec(0, "", "").mode);
    site.run(120, IDLE);
    assert_eq!(site.status().health, ClusterHealth::Healthy);
    site.run(60, BROKEN);
    assert_eq!(site.status().health, ClusterHealth::Warning);
    site.expect_notice("It is scaled to 0");
    site.run(720, IDLE);
    site.expect_notice("RESOLVED");
    site.run(60, BROKEN);
    site.expect_notice("WARNING");
    edit(&mut site.world, |spec| spec.mode = routed_spec(1, "", "").mode);
    site.run(60, IDLE);
    site.expect_notice("RESOLVED");
}

#[test]
fn invalid_route_is_one_problem_with_its_failed_requests() {
    let mut site = Site::new("");
    site.set_route(&[("forward_auth", "http://absent/verify")]);
    site.run(90, BROKEN);
    site.expect_cause("web");
    let open = &site.world.state.cluster().expect("a cluster").notifications.open;
    assert_eq!(open.values().filter(|it| it.escalates.is_none()).count(), 1, "{open:?}");
}

#[test]
fn failed_requests_name_the_authentication_server() {
    let mut site = Site::new("");
    site.set_route(&[("forward_auth", "https://login.example.com/verify")]);
    site.run(60, BROKEN);
    site.expect_notice("authentication server login.example.com");
}

#[test]
fn outage_of_one_route_is_no_problem_of_another() {
    let mut site = Site::new("");
    site.set_route(&[("admin.host", "admin.localhost"), ("admin.port", "80")]);
    site.run(150, BROKEN);
    for route in site.routes() {
        assert_eq!(
            route.problems.concat().contains("failed"),
            route.rule == site.rule,
            "{route:?}"
        );
    }
}

#[test]
fn lost_node_is_announced_once_whatever_becomes_of_its_data() {
    let mut site = Site::new("");
    let id = site.world.create(
        r#"{"Name": "db", "TaskTemplate": {"Placement": {"Constraints": ["node.hostname==w2"]},
            "ContainerSpec": {"Image": "db", "Mounts": [{"Type": "volume", "Source": "a", "Target": "/a"}]}}}"#,
    );
    site.run(20, GOOD);
    site.world.silence("w2");
    site.run(60, GOOD);
    site.expect_notice("w2 has been down");
    site.world.client(Command::RemoveService { id }).expect("accepted");
    site.run(90, GOOD);
    assert_eq!(site.messages, [""; 0]);
}
