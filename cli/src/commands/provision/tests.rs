//! Tests of the plans and checks, without hosts.

use model::api::{
    ClusterHealth, ClusterProblem, ClusterStatus, ManagerStatus, Node, Share, SwarmInfo,
};
use model::spec::Role;

use super::api::{ApiArgs, ApiPlan};
use super::facts::{Facts, Problems, TcpApi};
use super::plan::{HostPlan, Wishes, decide};
use super::release::ReleaseArgs;
use super::remote::{BEGIN, Destination, script};
use super::{health, upgrade};

/// Like a Vagrant machine, whose first address all others have too.
fn blank(number: usize) -> Facts {
    let text = format!(
        "hostname=h{number}\nfree_kib=9000000\nsystemd=\narchitecture=amd64\naddress=eth0 10.0.2.15\n\
         address=docker0 172.{number}.0.1\naddress=eth1 192.0.2.{number}\nengine=\nagent=\n"
    );
    Facts { name: format!("root@h{number}"), ..Facts::parse(&text, "root") }
}

fn enrol(host: &mut Facts, role: Role) -> Node {
    let mut node = Node { id: host.hostname.clone(), ..Node::default() };
    (node.spec.role, node.status.state) = (role, "ready".into());
    node.manager_status = (role == Role::Manager)
        .then(|| ManagerStatus { reachability: "reachable".into(), ..Default::default() });
    host.agent = Some(SwarmInfo {
        node_id: node.id.clone(),
        local_node_state: "active".into(),
        ..Default::default()
    });
    host.package = Some("0.9.0".into());
    node
}

fn plans(hosts: &[Facts], nodes: &[Node]) -> Result<Vec<HostPlan>, String> {
    let mut problems = Problems::default();
    let plans = decide(hosts, nodes, &Wishes::default(), &mut problems);
    problems.check("").map(|()| plans).map_err(|error| error.to_string())
}

/// A release whose package is empty.
fn release(content: &str) -> (tempfile::TempDir, ReleaseArgs) {
    let (folder, name) = (tempfile::tempdir().expect("a directory"), "swarmctl_0.10.0_amd64.deb");
    let sums = format!(
        "00  swarmctl_0.9.0_amd64.deb\r\ne3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855 *{name}\r\n"
    );
    std::fs::write(folder.path().join("SHA256SUMS"), sums).expect("written");
    std::fs::write(folder.path().join(name), content).expect("written");
    let from = Some(folder.path().display().to_string());
    (folder, ReleaseArgs { from })
}

#[test]
fn up_interrupted_after_every_step_ends_with_one_cluster_and_odd_managers() {
    for (size, managers) in [(1, 1), (2, 1), (3, 3), (4, 3), (9, 3), (10, 5)] {
        let (mut hosts, mut nodes) = (Vec::from_iter((1..=size).map(blank)), Vec::new());
        loop {
            let plans = plans(&hosts, &nodes).expect("a plan");
            if let Some(next) = plans.iter().position(|it| it.new_address.is_some()) {
                assert_eq!(plans[next].creates_cluster, next == 0);
                nodes.push(enrol(
                    &mut hosts[next],
                    if next == 0 { Role::Manager } else { Role::Worker },
                ));
            } else if let Some(next) = plans.iter().position(|it| it.is_promoted) {
                nodes[next].spec.role = Role::Manager;
            } else {
                break;
            }
        }
        assert_eq!(nodes.len(), size);
        assert_eq!(nodes.iter().filter(|it| it.spec.role == Role::Manager).count(), managers);
    }
}

#[test]
fn added_host_gets_a_unique_address_and_makes_no_second_manager() {
    let mut hosts = [blank(1), blank(3)];
    let nodes = [enrol(&mut hosts[0], Role::Manager), enrol(&mut blank(2), Role::Worker)];
    let expected = HostPlan { new_address: Some([192, 0, 2, 3].into()), ..HostPlan::default() };
    assert_eq!(plans(&hosts, &nodes).expect("a plan")[1], expected);
}

#[test]
fn new_manager_serves_the_api_under_the_dead_ones_name_too() {
    let mut hosts = [4, 2, 3].map(blank);
    let nodes = [1, 2].map(|it| enrol(&mut hosts[it], Role::Manager));
    hosts[1].agent.get_or_insert_default().control_available = true;
    let planned = |hosts: &[Facts], api| {
        let (args, mut problems) = (ApiArgs { api, ..ApiArgs::default() }, Problems::default());
        let plan = args.decide(
            hosts,
            &plans(hosts, &nodes).expect("a plan"),
            &nodes,
            false,
            &mut problems,
        );
        problems.check("").map(|()| plan).map_err(|error| error.to_string())
    };
    assert_eq!(planned(&hosts, false), Ok(ApiPlan::default()));
    (hosts[1].api, hosts[1].api_names) = (TcpApi::Managed, vec!["DNS:h1".into()]);
    hosts[2].api = TcpApi::Other;
    let names = "DNS:h1,DNS:h2,DNS:h3,DNS:h4,IP:192.0.2.4".to_owned();
    assert_eq!(planned(&hosts, false), Ok(ApiPlan { hosts: vec![0, 1], source: Some(1), names }));
    assert!(planned(&hosts, true).expect_err("refused").contains("h3: has API settings"));
}

#[test]
fn unfit_hosts_are_all_refused_in_one_message() {
    let mut hosts = [1, 2, 3, 4, 5, 1].map(blank);
    hosts[1].is_in_swarm =
        Facts::parse(r#"engine={"Swarm":{"LocalNodeState":"locked"}}"#, "root").is_in_swarm;
    enrol(&mut hosts[2], Role::Manager);
    hosts[3].has_ledger = true;
    hosts[4].architecture = None;
    let message = plans(&hosts, &[]).expect_err("refused");
    for part in [
        "h2: is a node of a Docker Swarm",
        "h3: belongs to a cluster",
        "h4: is a node whose agent",
        "h5: is not a Debian",
        "same host",
    ] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn host_name_is_taken_unless_its_node_is_down() {
    let mut hosts = [blank(1), Facts { hostname: "h1".into(), ..blank(2) }];
    assert!(plans(&hosts, &[]).expect_err("refused").contains("name h1, and so has root@h1"));
    hosts[1].hostname = "h3".into();
    let mut nodes = [enrol(&mut hosts[0], Role::Manager), enrol(&mut blank(3), Role::Worker)];
    nodes[1].description.hostname = "h3".into();
    assert!(plans(&hosts, &nodes).expect_err("refused").contains("so has a node of the cluster"));
    nodes[1].status.state = "down".into();
    plans(&hosts, &nodes).expect("it was reinstalled");
}

#[tokio::test]
async fn package_is_refused_if_damaged_missing_or_not_over_https() {
    let (_folder, damaged) = release("x");
    let plain = ReleaseArgs { from: Some("http://127.0.0.1:1".into()) };
    for (source, architecture, part) in [
        (&damaged, "amd64", "does not match"),
        (&damaged, "arm64", "has none"),
        (&plain, "amd64", "https://"),
    ] {
        let error = source.package(architecture).await.map(drop).expect_err(part);
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[tokio::test]
async fn upgrade_takes_workers_first_and_needs_all_managers() {
    let mut hosts = [1, 2, 3].map(blank);
    let roles = [Role::Manager, Role::Manager, Role::Worker];
    let mut nodes = Vec::from_iter(hosts.iter_mut().zip(roles).map(|(it, role)| enrol(it, role)));
    nodes[0].manager_status.get_or_insert_default().leader = true;
    let ((_folder, source), mut problems) = (release(""), Problems::default());
    let packages = source.load(hosts.iter(), &mut problems).await;
    let order = upgrade::order(&hosts, &nodes, &packages, &mut problems);
    assert_eq!(Vec::from_iter(order.iter().map(|it| it.0)), [2, 1, 0]);
    problems.check("").expect("no problem");

    nodes[1].manager_status.get_or_insert_default().behind = 5;
    upgrade::order(&hosts[..1], &nodes, &packages, &mut problems);
    assert!(problems.check("").expect_err("refused").to_string().contains("the quorum"));
}

#[test]
fn health_check_fails_only_for_new_faults() {
    let status = |good, kind: &str| ClusterStatus {
        tasks: Share { good, all: 5 },
        problems: vec![ClusterProblem {
            severity: ClusterHealth::Critical,
            kind: kind.into(),
            ..Default::default()
        }],
        ..ClusterStatus::default()
    };
    for (good, kind, passes) in
        [(4, "node", true), (3, "node", false), (5, "cluster", false), (4, "service", true)]
    {
        assert_eq!(health::is_no_worse(&status(4, "node"), &status(good, kind)).is_ok(), passes);
    }
}

#[test]
fn arguments_and_host_names_never_reach_a_shell_as_code() {
    let text = "it's $(false) `x` \\ \"a\"\nb";
    let output =
        std::process::Command::new("sh").args(["-c", &script(&["printf", "%s", text])]).output();
    assert_eq!(output.expect("a shell").stdout, format!("{BEGIN}{text}").as_bytes());
    for invalid in ["-oProxyCommand=x", "root@-x", "a;b", "a,b", "root@", ""] {
        assert!(invalid.parse::<Destination>().is_err(), "{invalid}");
    }
    let url = |text: &str| text.parse::<Destination>().expect(text).url();
    assert_eq!(
        [url("ssh://ann@a:22/"), url("ann@fd00::1")],
        ["ssh://ann@a:22", "ssh://ann@[fd00::1]"]
    );
}
