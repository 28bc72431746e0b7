//! Tests of what channels receive, and when.

use model::object::{Incident, IncidentEvidence, IncidentKind};
use model::wire::traffic::RequestOutcomes;
use serde_json::{Value, json};

use super::*;
use crate::admission::{Context, stack};
use crate::diagnosis::status;
use crate::test_kit::TestCluster;

struct Watched {
    world: TestCluster,
    notifier: Notifier,
    is_receiver_up: bool,
}

fn spec(kind: ChannelKind) -> ChannelSpec {
    let url = "https://a.test/s3cret/sendMessage?chat_id=%40ops".to_owned();
    ChannelSpec { name: "ops".into(), kind, url, critical_only: false }
}

fn set(spec: ChannelSpec) -> Command {
    Command::Notifications(Box::new(NotificationChange::SetChannel(spec)))
}

impl Watched {
    fn new(kind: ChannelKind) -> Watched {
        let mut world = TestCluster::with_workers(5);
        world.client(set(spec(kind))).expect("accepted");
        Watched { world, notifier: Notifier::default(), is_receiver_up: true }
    }

    /// Deploys a stack of two services.
    fn deploy(&mut self, image: &str, failure_action: &str) {
        let services = ["a", "b"].map(|name| {
            json!({
                "Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}},
                "UpdateConfig": {"FailureAction": failure_action},
            })
        });
        self.deploy_services(&services);
    }

    fn deploy_services(&mut self, services: &[Value]) {
        let request = serde_json::from_value(json!({"Services": services})).expect("a stack");
        let context = Context::simulated(self.world.now);
        let plan = stack::deploy(&self.world.state, "shop", &request, &Default::default(), context);
        let _ = self.world.entry(plan.expect("valid").batch.expect("a change").into_batch());
    }

    /// The bodies of all attempts in that time.
    fn run(&mut self, seconds: u64) -> Vec<String> {
        let mut bodies = Vec::new();
        for _ in 0..seconds * 1_000 / INTERVAL.0 {
            self.world.advance(INTERVAL);
            let (state, now) = (&self.world.state, self.world.now);
            let inquiry = self.notifier.inquire(state, now);
            bodies.extend(
                inquiry.deliveries.iter().map(|it| it.request(now).body.unwrap_or_default()),
            );
            let outcome = if self.is_receiver_up { Ok(()) } else { Err(DeliveryError::default()) };
            let findings = Findings {
                problems: inquiry
                    .problems
                    .then(|| status::assess(state, &Default::default(), &[], None, now).problems),
                deliveries: vec![outcome; inquiry.deliveries.len()],
                ..Findings::default()
            };
            for batch in self.notifier.decide(state, &inquiry, findings, now) {
                let _ = self.world.entry(batch);
            }
        }
        bodies
    }
}

#[test]
fn problems_are_grouped_and_announced_once_across_leaders() {
    let mut it = Watched::new(ChannelKind::Ntfy);
    it.world.silence("w1");
    assert!(it.run(10).is_empty());
    it.world.silence("w2");
    let sent = it.run(120);
    assert!(matches!(&sent[..], [one] if one.matches("CRITICAL").count() == 2), "{sent:?}");
    it.notifier = Notifier::default();
    assert!(it.run(120).is_empty());
    it.world.hear("w1");
    assert!(
        matches!(&it.run(120)[..], [one] if one.contains("RESOLVED: w1") && !one.contains("w2"))
    );
}

#[test]
fn brief_problem_is_not_announced() {
    let mut it = Watched::new(ChannelKind::Ntfy);
    it.world.silence("w1");
    assert!(it.run(20).is_empty());
    it.world.hear("w1");
    assert!(it.run(120).is_empty());
}

#[test]
fn receiver_that_was_down_gets_what_it_missed_from_the_next_leader() {
    let mut it = Watched::new(ChannelKind::Ntfy);
    it.is_receiver_up = false;
    it.world.silence("w1");
    assert_eq!(it.run(300).len(), 6, "pauses double");
    it.world.hear("w1");
    it.run(60);
    (it.notifier, it.is_receiver_up) = (Notifier::default(), true);
    let sent = it.run(5).concat();
    assert!(
        ["CRITICAL: w1", "channel ops", "RESOLVED: w1"].iter().all(|it| sent.contains(it)),
        "{sent}"
    );
    assert!(it.world.state.channels().all(|it| it.pending.is_empty() && it.error.is_none()));
}

#[test]
fn heartbeats_and_open_alerts_repeat_each_minute() {
    assert_eq!(Watched::new(ChannelKind::Heartbeat).run(180), [""; 3]);
    let mut it = Watched::new(ChannelKind::Alertmanager);
    it.world.silence("w1");
    it.run(60);
    assert_eq!(it.run(180).concat().matches("SwarmctlProblem").count(), 3);
    it.world.hear("w1");
    assert_eq!(it.run(180).concat().matches("endsAt").count(), 1);
}

#[test]
fn texts_keep_to_the_limits_and_mention_nobody() {
    let body = |kind| {
        let notice =
            Notice { summary: "<!channel> [é](x)\n🙂".repeat(200), ..Notice::default() };
        let test = Delivery::test(spec(kind), "c".into(), Timestamp(0));
        Delivery { notices: vec![notice; 9], ..test }.request(Timestamp(0)).body.expect("a body")
    };
    let read = |kind| body(kind).parse::<Value>().expect("JSON");
    for (kind, key, limit, part) in [
        (ChannelKind::Slack, "text", 4_000, "&lt;!channel&gt; "),
        (ChannelKind::Discord, "content", 2_000, r"\[é\](x) 🙂"),
        (ChannelKind::Telegram, "text", 4_096, "<!channel> [é]"),
    ] {
        let text = read(kind)[key].as_str().expect("text").to_owned();
        assert!(
            text.len() <= limit && text.contains(part) && text.contains("And 8 more"),
            "{text}"
        );
    }
    assert!(body(ChannelKind::Ntfy).len() < 4_096);
    assert_eq!(read(ChannelKind::Discord)["allowed_mentions"], json!({"parse": []}));
    assert_eq!(read(ChannelKind::Telegram)["chat_id"], "@ops");
}

#[test]
fn channel_is_refused_below_level_3_and_never_shows_its_url() {
    let command = set(spec(ChannelKind::Slack));
    assert!(!format!("{command:?}").contains("s3cret"));
    assert!(TestCluster::at_level(model::FeatureLevel::V2, 1).client(command).is_err());
}

#[test]
fn second_critical_problem_of_a_node_is_announced_too() {
    let mut it = Watched::new(ChannelKind::Ntfy);
    let node = it.world.node("w1");
    let mut description = Box::new(it.world.state.node(node).expect("there").description.clone());
    description.alerts.push(model::object::HostAlert { critical: true, ..Default::default() });
    it.world.propose(Command::DescribeNode { node, description }).expect("accepted");
    assert_eq!(it.run(60).len(), 1);
    it.world.silence("w1");
    assert!(matches!(&it.run(120)[..], [one] if one.contains("down") && !one.contains("RESOLVED")));
}

#[test]
fn first_deploy_that_keeps_failing_is_announced_once() {
    let mut it = Watched::new(ChannelKind::Ntfy);
    it.world.break_image("web:1", 1);
    let web = json!({"Name": "s_web", "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}}});
    it.world.create(&web.to_string());
    let request = serde_json::from_value(json!({"Services": [web]})).expect("a request");
    let (name, outcome) = ("s".to_owned(), Some(model::object::DeployOutcome::Pending));
    let record = Command::RecordStack {
        terms: None,
        name,
        number: 1,
        at: None,
        rollback_to: None,
        author: None,
        outcome,
        request,
    };
    it.world.propose(record).expect("accepted");
    let sent = it.run(300).concat();
    assert!(sent.matches("\n\n").count() == 1 && sent.contains("s_web: 0 of 1"), "{sent}");
}

#[test]
fn failed_deploy_and_its_paused_update_are_one_failure() {
    for head_start in [0, 30] {
        let (mut it, _) = paused();
        it.world.advance(Millis::from_secs(10));
        let web = it.world.state.service_named("web").expect("there").clone();
        let mut sent = it.run(head_start);
        let record = Command::RecordStack {
            terms: None,
            name: "s".to_owned(),
            number: 1,
            at: web.rollout.as_ref().map(|it| it.started_at),
            rollback_to: None,
            author: None,
            outcome: Some(model::object::DeployOutcome::Failed),
            request: serde_json::from_value(json!({"Services": [{"Name": "web"}]}))
                .expect("a request"),
        };
        it.world.propose(record).expect("accepted");
        sent.extend(it.run(300));
        assert_eq!(sent.len(), 1, "{sent:?}");
        let body: Value = sent[0].parse().expect("JSON");
        assert_eq!(body["notifications"].as_array().map(Vec::len), Some(1), "{body}");
    }
}

#[test]
fn failed_deploy_is_one_notice_and_what_it_leaves_has_one_end() {
    for (action, expected) in
        [("rollback", &["failed"][..]), ("pause", &["failed", "resolved"][..])]
    {
        let mut it = Watched::new(ChannelKind::Webhook);
        it.world.break_image("web:2", 1);
        let mut sent: Vec<Value> = Vec::new();
        for image in ["web:1", "web:2", "web:3"] {
            it.deploy(image, action);
            for seconds in [15, 200] {
                it.notifier = Notifier::default();
                for body in it.run(seconds) {
                    let body: Value = body.parse().expect("JSON");
                    sent.extend_from_slice(body["notifications"].as_array().expect("a list"));
                }
            }
        }
        let statuses = Vec::from_iter(sent.iter().filter_map(|it| it["status"].as_str()));
        assert_eq!(statuses, expected, "{sent:#?}");
        for field in ["key", "kind", "name", "severity"] {
            assert!(sent.iter().all(|it| it[field] == sent[0][field]), "{sent:#?}");
        }
    }
}

/// A service whose update is paused while its old task runs.
fn paused() -> (Watched, model::ServiceId) {
    let mut it = Watched::new(ChannelKind::Webhook);
    it.world.break_image("web:2", 1);
    let web = json!({
        "Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
        "UpdateConfig": {"FailureAction": "pause", "Order": "start-first"},
    });
    let id = it.world.create(&web.to_string());
    it.run(60);
    it.world.update("web", |spec| {
        let template = json!({"ContainerSpec": {"Image": "web:2"}});
        spec.task_template = serde_json::from_value(template).expect("a template");
    });
    (it, id)
}

fn outage(since: Timestamp, at: Timestamp) -> Incident {
    let outcomes = RequestOutcomes { errors: 17, ..RequestOutcomes::default() };
    let evidence = IncidentEvidence::Requests { outcomes, span: at.since(since), at };
    Incident::new(since, evidence)
}

#[test]
fn paused_update_hides_no_outage_and_does_not_end_with_one() {
    for head_start in [0, 15] {
        let (mut it, id) = paused();
        let mut sent = it.run(head_start);
        let key = (id.0, IncidentKind::Errors);
        let incident = Some(Box::new(outage(it.world.now, it.world.now)));
        it.world.propose(Command::RecordIncident { key, incident }).expect("accepted");
        sent.extend(it.run(15));
        assert_eq!(sent.len(), if head_start == 0 { 1 } else { 2 }, "{sent:?}");
        assert!(sent.concat().contains("17 of 17"), "{sent:?}");
        it.world.propose(Command::RecordIncident { key, incident: None }).expect("accepted");
        let end = it.run(120).concat();
        assert!(end.contains("RESOLVED") && !end.contains("/update/"), "{end}");
    }
}

impl Watched {
    /// Deploys `app` behind these routed services, without `depends_on`.
    fn deploy_behind(&mut self, fronts: &[&str], image: &str) {
        let task = |image: &str| json!({"ContainerSpec": {"Image": image}});
        let mut services = Vec::from_iter(fronts.iter().map(|name| {
            let host = format!("{name}.localhost");
            let labels = json!({"swarmctl.route.host": host, "swarmctl.route.port": "80"});
            json!({"Name": name, "Labels": labels, "TaskTemplate": task("proxy:1")})
        }));
        let update = json!({"FailureAction": "pause", "Order": "stop-first"});
        services.push(json!({"Name": "app", "TaskTemplate": task(image), "UpdateConfig": update}));
        self.deploy_services(&services);
    }

    fn record(&mut self, name: &str, kind: IncidentKind, incident: Option<Incident>) {
        let key = (self.world.state.service_named(name).expect("there").id.0, kind);
        let incident = incident.map(Box::new);
        self.world.propose(Command::RecordIncident { key, incident }).expect("accepted");
    }

    fn causes(&self) -> Vec<String> {
        let all = status::assess(&self.world.state, &Default::default(), &[], None, self.world.now);
        all.problems.into_iter().filter(|it| it.cause.is_empty()).map(|it| it.name).collect()
    }

    /// Exactly one notice arrives in that time. Returns its message.
    #[track_caller]
    fn one_notice(&mut self, seconds: u64) -> String {
        let sent = self.run(seconds).concat();
        assert_eq!(sent.matches("\n\n").count(), 1, "{sent}");
        sent
    }
}

/// `app` has just begun to crash, in a deploy if the image is not `app:1`.
fn crashing_backend(fronts: &[&str], image: &str) -> (Watched, Timestamp) {
    let mut it = Watched::new(ChannelKind::Ntfy);
    it.deploy_behind(fronts, "app:1");
    it.run(60);
    let outcome = model::object::DeployOutcome::Served;
    let served = Command::RecordOutcome { stack: "shop".to_owned(), number: 1, outcome };
    it.world.propose(served).expect("accepted");
    it.world.break_image(image, 1);
    if image == "app:1" {
        it.world.kill("app", 1, 1);
    } else {
        it.deploy_behind(fronts, image);
    }
    let since = it.world.now;
    let ids = fronts.iter().filter_map(|name| it.world.state.service_named(name));
    it.notifier.failing = ids.map(|front| (front.id, since)).collect();
    (it, since)
}

#[test]
fn backend_that_crashes_behind_proxies_is_one_problem_with_one_start_and_one_end() {
    for (fronts, image) in [(&["a", "b"][..], "app:1"), (&["a"][..], "app:2")] {
        let (mut it, since) = crashing_backend(fronts, image);
        assert_eq!(it.run(30), [""; 0]);
        for front in fronts {
            assert_eq!(it.run(10), [""; 0]);
            it.record(front, IncidentKind::Errors, Some(outage(since, it.world.now)));
        }
        let start = it.one_notice(10);
        assert_eq!(start.matches("17 of 17").count(), fronts.len(), "{start}");
        assert_eq!(it.causes(), ["app"]);
        it.notifier = Notifier::default();
        assert_eq!(it.run(200), [""; 0]);
        it.deploy_behind(fronts, "app:3");
        assert_eq!(it.run(30), [""; 0]);
        for front in fronts {
            it.record(front, IncidentKind::Errors, None);
        }
        assert!(it.one_notice(120).contains("RESOLVED"));
    }
}

#[test]
fn notice_of_a_backend_hides_no_later_outage() {
    for has_warned in [false, true] {
        let (mut it, since) = crashing_backend(&["a"], "app:1");
        it.run(20);
        let outcomes = RequestOutcomes { served: 80, errors: 20, timeouts: 0 };
        let evidence = IncidentEvidence::Requests { outcomes, span: INTERVAL, at: it.world.now };
        let warning = Incident { evidence, ..outage(since, since) };
        it.record("a", IncidentKind::Errors, has_warned.then_some(warning));
        assert!(it.one_notice(60).contains("CRITICAL: app"));
        it.record("a", IncidentKind::Errors, Some(outage(since, it.world.now)));
        assert!(it.one_notice(10).contains("CRITICAL: a: 17 of 17"));
    }
}

#[test]
fn outage_of_one_site_hides_not_that_another_gets_worse() {
    let (mut it, since) = crashing_backend(&["a", "b"], "app:1");
    it.run(20);
    it.record("a", IncidentKind::Errors, Some(outage(since, it.world.now)));
    assert!(it.one_notice(90).contains("a: 17 of 17"));
    let outcomes = RequestOutcomes { served: 80, errors: 20, timeouts: 0 };
    let evidence = IncidentEvidence::Requests { outcomes, span: INTERVAL, at: it.world.now };
    it.record("b", IncidentKind::Errors, Some(Incident { evidence, ..outage(since, since) }));
    it.run(60);
    it.record("b", IncidentKind::Errors, Some(outage(since, it.world.now)));
    assert!(it.one_notice(60).contains("b: 17 of 17"));
}

#[test]
fn backend_waits_only_in_the_first_minute_of_failed_requests() {
    for age in [None, Some(Millis::from_secs(30))] {
        let (mut it, since) = crashing_backend(&["a"], "app:1");
        let front = it.world.state.service_named("a").expect("there").id;
        it.notifier.failing = age.map(|age| (front, since - age)).into_iter().collect();
        assert!(it.one_notice(45).contains("CRITICAL: app"));
    }
}

#[test]
fn notice_names_the_outages_that_it_has_no_room_to_quote() {
    let fronts = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let (mut it, since) = crashing_backend(&fronts, "app:1");
    it.run(20);
    for front in fronts {
        it.record(front, IncidentKind::Errors, Some(outage(since, it.world.now)));
    }
    assert!(it.one_notice(120).contains("g fails most requests. h fails most requests."));
}

#[test]
fn old_crashes_explain_no_new_errors_of_their_stack() {
    let (mut it, since) = crashing_backend(&["a"], "app:1");
    let evidence = IncidentEvidence::Occurrences(vec![since]);
    it.record("app", IncidentKind::Crashes, Some(Incident { evidence, ..outage(since, since) }));
    it.run(300);
    it.record("a", IncidentKind::Errors, Some(outage(it.world.now, it.world.now)));
    assert_eq!(it.causes(), ["a", "app"]);
}

#[test]
fn problem_tells_of_nothing_worse_and_of_no_other_service() {
    use NoticeStatus::{Failed, Firing};

    let mut it = Watched::new(ChannelKind::Webhook);
    it.deploy("web:1", "pause");
    let ids = Vec::from_iter(it.world.state.live_services().map(|it| it.id));
    let notices = |key: &str, status, critical, service: usize| {
        let cause = Some(model::object::NoticeCause::Deploy { stack: "shop".into(), revision: 1 });
        let services = BTreeSet::from([ids[service]]);
        let notice =
            Notice { key: key.into(), status, critical, services, cause, ..Notice::default() };
        BTreeMap::from([(key.to_owned(), notice)])
    };
    for (was_critical, status, service, is_sent) in [
        (true, Failed, 0, false),
        (false, Failed, 0, true),
        (true, Failed, 1, true),
        (true, Firing, 0, false),
        (true, Firing, 1, true),
    ] {
        let mut new = notices("new", status, status == Failed, service);
        causes::leave_to_first(&mut new, &notices("first", Firing, was_critical, 0));
        assert_eq!(new.values().any(|it| it.told_by.is_none()), is_sent, "{new:?}");
    }
    // A warning about requests tells of the failure of their deploy, but not of their outage.
    for (status, witness, is_sent) in
        [(Failed, 0, false), (Failed, 1, false), (Firing, 0, true), (Firing, 1, true)]
    {
        let (mut open, mut new) =
            (notices("first", Firing, false, 0), notices("new", status, true, 1));
        open.values_mut().for_each(|it| it.requests = [ids[0]].into());
        new.values_mut().for_each(|it| it.requests = [ids[witness]].into());
        causes::leave_to_first(&mut new, &open);
        assert_eq!(new.values().any(|it| it.told_by.is_none()), is_sent, "{new:?}");
    }
}

#[test]
fn deploy_that_fails_for_an_earlier_pause_says_so() {
    let (mut it, _) = paused();
    it.run(300);
    let record = Command::RecordStack {
        terms: None,
        name: "s".to_owned(),
        number: 1,
        at: Some(it.world.now),
        rollback_to: None,
        author: None,
        outcome: Some(model::object::DeployOutcome::Failed),
        request: serde_json::from_value(json!({"Services": [{"Name": "web"}]})).expect("a request"),
    };
    it.world.propose(record).expect("accepted");
    let sent = it.run(15).concat();
    assert!(sent.contains("The deploy of s") && sent.contains("of web is paused"), "{sent}");
}

#[test]
fn cause_that_spreads_is_announced_again_only_for_its_first_route() {
    let (mut it, since) = crashing_backend(&["a", "b"], "app:1");
    it.one_notice(80);
    it.record("a", IncidentKind::Errors, Some(outage(since, it.world.now)));
    it.one_notice(10);
    it.notifier = Notifier::default();
    it.record("b", IncidentKind::Errors, Some(outage(since, it.world.now)));
    assert_eq!(it.run(20), [""; 0]);
    it.deploy_behind(&["a", "b"], "app:3");
    for front in ["a", "b"] {
        it.record(front, IncidentKind::Errors, None);
    }
    assert!(it.one_notice(120).contains("RESOLVED: app"));
}

#[test]
fn notice_of_a_node_that_names_a_service_as_degraded_hides_not_its_outage() {
    let mut it = Watched::new(ChannelKind::Ntfy);
    let task = json!({"ContainerSpec": {"Image": "web:1"}, "Placement": {"MaxReplicas": 1}});
    let labels = json!({"swarmctl.route.host": "web.test", "swarmctl.route.port": "80"});
    let mode = json!({"Replicated": {"Replicas": 6}});
    it.deploy_services(&[
        json!({"Name": "web", "Labels": labels, "Mode": mode, "TaskTemplate": task}),
    ]);
    it.run(100);
    it.world.silence("w1");
    assert!(it.one_notice(70).contains("web: 5 of 6"));
    let (now, suspects) = (it.world.now, [it.world.node("w1")].into());
    it.record("web", IncidentKind::Errors, Some(Incident { suspects, ..outage(now, now) }));
    assert!(it.one_notice(20).contains("requests failed"));
}

#[test]
fn notice_of_a_node_hides_no_share_of_failed_requests() {
    for is_known_in_time in [false, true] {
        let mut it = Watched::new(ChannelKind::Ntfy);
        it.deploy_behind(&["a"], "app:1");
        it.run(200);
        it.world.silence("w1");
        let (since, suspects) = (it.world.now, [it.world.node("w1")].into());
        let outcomes = RequestOutcomes { served: 80, errors: 20, timeouts: 0 };
        let evidence = IncidentEvidence::Requests { outcomes, span: INTERVAL, at: since };
        let share = Incident { evidence, suspects, ..outage(since, since) };
        let mut sent = it.run(if is_known_in_time { 25 } else { 70 });
        it.record("a", IncidentKind::Errors, Some(share));
        sent.extend(it.run(100));
        assert_eq!(sent.concat().matches("20 of 100 requests").count(), 1, "{sent:?}");
    }
}

#[test]
fn proxies_of_an_app_that_answers_with_errors_are_one_problem() {
    for fronts in [["a", "b"], ["b", "a"]] {
        let mut it = Watched::new(ChannelKind::Ntfy);
        it.deploy_behind(&["a", "b"], "app:1");
        it.run(60);
        let since = it.world.now;
        it.record(fronts[0], IncidentKind::Errors, Some(outage(since, since)));
        it.one_notice(20);
        it.record(fronts[1], IncidentKind::Errors, Some(outage(since, it.world.now)));
        assert_eq!(it.causes().len(), 1);
        assert_eq!(it.run(200), [""; 0]);
        it.record(fronts[0], IncidentKind::Errors, None);
        assert_eq!(it.run(40), [""; 0]);
        it.record(fronts[1], IncidentKind::Errors, None);
        assert!(it.one_notice(120).contains("RESOLVED"));
    }
}

#[test]
fn deploy_that_fails_by_an_unchanged_route_is_one_cause_with_its_figures() {
    use model::object::{AnswerVerdict, Answers, RouteAnswers, RouteUsage};

    let judge = |it: &mut Watched, verdict| {
        let answers = Answers { verdict, requests: 40, errors: 39, ..Answers::default() };
        let route =
            RouteAnswers { answers, usage: Some(RouteUsage::default()), ..RouteAnswers::default() };
        let routes = BTreeMap::from([("a".to_owned(), route)]);
        let record = Command::RecordRoutes { stack: "shop".to_owned(), number: 2, routes };
        it.world.propose(record).expect("accepted");
    };
    for is_verdict_first in [true, false] {
        let mut it = Watched::new(ChannelKind::Ntfy);
        it.deploy_behind(&["a"], "app:1");
        it.run(60);
        it.deploy_behind(&["a", "b"], "app:1");
        let since = it.world.now;
        judge(
            &mut it,
            if is_verdict_first { AnswerVerdict::Worse } else { AnswerVerdict::Doubtful },
        );
        let mut sent = it.run(20);
        it.record("a", IncidentKind::Errors, Some(outage(since, it.world.now)));
        sent.extend(it.run(20));
        judge(&mut it, AnswerVerdict::Worse);
        sent.extend(it.run(200));
        assert_eq!(sent.concat().matches("\n\n").count(), 1, "{sent:?}");
        it.record("a", IncidentKind::Errors, None);
        sent.push(it.one_notice(120));
        assert!(sent.concat().contains("a: 39 of 40 requests failed"), "{sent:?}");
    }
}

#[test]
fn lost_pages_are_announced_once_and_end_even_if_the_deploy_is_repeated_at_once() {
    use model::object::{AnswerVerdict, Answers, RouteAnswers};

    let mut it = Watched::new(ChannelKind::Ntfy);
    it.deploy_behind(&["a"], "app:1");
    it.run(60);
    it.deploy_behind(&["a", "b"], "app:1");
    for (verdict, text) in
        [(AnswerVerdict::Doubtful, "a: 40 of 40"), (AnswerVerdict::Good, "RESOLVED")]
    {
        let answers = Answers { verdict, requests: 40, errors: 40, ..Answers::default() };
        let route =
            RouteAnswers { answers, dead_ends: 40, is_retried: true, ..RouteAnswers::default() };
        let routes = BTreeMap::from([("a".to_owned(), route)]);
        let record = Command::RecordRoutes { stack: "shop".to_owned(), number: 2, routes };
        it.world.propose(record).expect("accepted");
        assert!(it.one_notice(200).contains(text));
    }
}
