//! Plans of small Swarms, and the order of the steps under interruptions.

use model::api::Backup;
use model::object::{Volume, VolumeClaim, VolumeContent};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::findings::Findings;
use super::journal::{AnonymousVolume, Journal, Ports};
use super::snapshot::Snapshot;
use super::steps::{Direction, Progress, Step};

fn read<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("well-formed")
}

fn swarm() -> Snapshot {
    let node = |name| {
        read(
            json!({"ID": name, "Description": {"Hostname": name, "Platform": {"OS": "linux"}}, "Status": {"State": "ready", "Addr": "10.200.0.1"}}),
        )
    };
    let network = |(name, driver)| {
        read(
            json!({"Id": name, "Name": name, "Driver": driver, "IPAM": {"Config": [{"Subnet": "10.0.1.0/24"}]}}),
        )
    };
    Snapshot {
        nodes: ["m1", "w1"].map(node).into(),
        networks: [("front", "overlay"), ("back", "overlay")].map(network).into(),
        ..Snapshot::default()
    }
}

/// Adds a service with a running task on w1. Mounts are `SOURCE[:ro]`.
fn add(swarm: &mut Snapshot, name: &str, networks: &[&str], mounts: &[&str]) {
    let mount = |it: &&str| json!({"Type": if it.starts_with('/') { "bind" } else { "volume" }, "Source": it.trim_end_matches(":ro"), "Target": "/data", "ReadOnly": it.ends_with(":ro")});
    let task = json!({"ContainerSpec": {"Image": "i", "Mounts": Vec::from_iter(mounts.iter().map(mount))}, "Networks": Vec::from_iter(networks.iter().map(|it| json!({"Target": it})))});
    swarm.services.push(read(json!({"ID": name, "Spec": {"Name": name, "TaskTemplate": task}})));
    swarm.tasks.push(read(json!({"ServiceID": name, "Slot": 1, "NodeID": "w1", "Spec": task, "DesiredState": "running", "Status": {"State": "running"}})));
}

fn plan(swarm: &Snapshot) -> (Journal, Findings) {
    super::plan::plan(swarm, Ports::default(), String::new())
}

#[test]
fn services_that_share_a_network_or_data_move_together() {
    let mut swarm = swarm();
    add(&mut swarm, "proxy", &["front"], &["/var/run/docker.sock"]);
    add(&mut swarm, "db", &["back"], &["rows{{.Task.Slot}}"]);
    add(&mut swarm, "web", &["front", "back"], &[]);
    add(&mut swarm, "vacuum", &[], &["rows1"]);
    add(&mut swarm, "files", &[], &["/srv/a"]);
    add(&mut swarm, "thumbs", &[], &["/srv/a/b"]);
    add(&mut swarm, "monitor", &[], &["/:ro", "/srv/ab", "/var/run/docker.sock"]);
    let (journal, found) = plan(&swarm);
    let titles = Vec::from_iter(journal.groups.iter().map(|it| super::report::title(&journal, it)));
    assert_eq!(titles, ["monitor", "files, thumbs", "db, proxy, vacuum, web"]);
    assert_eq!((found.refusal(&[]), &*journal.address_pool), (None, "10.128.0.0/10"));
}

#[test]
fn each_loss_needs_its_own_name() {
    let mut swarm = swarm();
    swarm.networks[0].driver = "macvlan".to_owned();
    add(&mut swarm, "dhcp", &["front"], &[]);
    add(&mut swarm, "cache", &[], &["c-{{.Node.ID}}"]);
    let found = plan(&swarm).1;
    let names = ["network:front", "service:dhcp", "volume:cache"].map(String::from);
    assert!(
        found
            .refusal(&names[..1])
            .expect("refused")
            .ends_with("--accept service:dhcp,volume:cache")
    );
    assert_eq!(found.refusal(&names), None);
}

#[test]
fn down_node_with_a_writer_cannot_be_accepted() {
    for (mount, is_refused) in [("rows", true), ("rows:ro", false)] {
        let mut swarm = swarm();
        add(&mut swarm, "db", &[], &[mount]);
        swarm.nodes[1].status.state = "down".to_owned();
        assert_eq!(plan(&swarm).1.refusal(&["node:w1".to_owned()]).is_some(), is_refused);
    }
}

#[test]
fn stale_entry_of_a_host_that_has_joined_again_is_named_by_its_id() {
    let mut swarm = swarm();
    swarm.nodes.push(read(
        json!({"ID": "stale", "Description": {"Hostname": "w1"}, "Status": {"State": "down"}}),
    ));
    assert!(plan(&swarm).1.losses["node:w1"].contains("docker node rm stale"));
}

#[test]
fn plan_says_when_no_task_tells_which_copy_is_meant() {
    let mut swarm = swarm();
    add(&mut swarm, "db", &[], &["rows"]);
    std::sync::Arc::make_mut(&mut swarm.services[0].spec).mode = read(json!({"Replicated": {}}));
    swarm.tasks[0].status.container_status = read(json!({"ContainerID": "c"}));
    for has_task in [true, false] {
        swarm.tasks.retain(|_| has_task);
        let text = super::report::plan(&plan(&swarm).0, &swarm);
        assert_eq!(text.contains("for you to choose"), !has_task, "{text}");
    }
}

#[test]
fn gap_in_slots_with_their_own_volumes_is_refused() {
    let mut swarm = swarm();
    add(&mut swarm, "db", &[], &["rows{{.Task.Slot}}"]);
    swarm.tasks[0].slot = 3;
    assert!(plan(&swarm).1.obstacles[0].contains("scale db=3"));
}

#[test]
fn job_moves_only_once_it_has_ended_and_without_tasks() {
    let mut swarm = swarm();
    add(&mut swarm, "migrate", &[], &[]);
    std::sync::Arc::make_mut(&mut swarm.services[0].spec).mode = read(json!({"ReplicatedJob": {}}));
    assert_eq!(plan(&swarm).1.obstacles.len(), 1);
    swarm.tasks[0].status.state = "complete".to_owned();
    let (journal, found) = plan(&swarm);
    let spec = journal.groups[0].services[0].moved("").expect("it moves");
    assert_eq!((model::takeover::count(&spec), found.refusal(&[])), (Some(0), None));
}

#[test]
fn paused_update_is_refused_while_a_task_has_the_old_spec() {
    let mut swarm = swarm();
    add(&mut swarm, "api", &[], &[]);
    swarm.services[0].update_status = read(json!({"State": "paused"}));
    std::sync::Arc::make_mut(&mut swarm.services[0].spec).task_template.runtime =
        "container".into();
    assert_eq!(plan(&swarm).1.refusal(&[]), None);
    let spec = std::sync::Arc::make_mut(&mut swarm.services[0].spec);
    spec.task_template.container_spec.get_or_insert_default().env.push("MODE=typo".to_owned());
    assert!(plan(&swarm).1.obstacles[0].contains("docker service rollback api"));
}

#[test]
fn way_back_tests_the_node_against_the_swarms_constraints() {
    for (constraint, is_met) in [
        ("node.hostname == m1", false),
        ("node.hostname == w1", true),
        ("node.labels.data == yes", false),
        ("node.id == w1", true),
        ("node.id != w1", false),
    ] {
        let mut swarm = swarm();
        add(&mut swarm, "db", &[], &["rows"]);
        let spec = std::sync::Arc::make_mut(&mut swarm.services[0].spec);
        model::takeover::constraints(spec).push(constraint.to_owned());
        let journal = plan(&swarm).0;
        let why = super::homes::objection(&journal, &swarm, &journal.groups[0].services[0], "w1");
        assert_eq!(why, (!is_met).then(|| format!("does not meet `{constraint}`")));
    }
}

#[test]
fn both_sides_get_the_chosen_port_and_the_named_volume() {
    let mut swarm = swarm();
    add(&mut swarm, "db", &[], &[""]);
    std::sync::Arc::make_mut(&mut swarm.services[0].spec).endpoint_spec =
        read(json!({"Ports": [{"TargetPort": 80}]}));
    swarm.services[0].endpoint.ports = read(json!([{"TargetPort": 80, "PublishedPort": 30007}]));
    let mut member = plan(&swarm).0.groups.remove(0).services.remove(0);
    member.anonymous.push(AnonymousVolume {
        node: "w1".into(),
        slot: 1,
        target: "/data".into(),
        volume: "0f".into(),
        inode: 1,
    });
    for mut spec in [member.moved("s").expect("it moves"), member.returned("s")] {
        assert_eq!(spec.endpoint_spec.as_ref().expect("ports").ports[0].published_port, 30007);
        let sources = Vec::from_iter(
            spec.task_template.mounts().map(|it| it.source.replace("{{.Task.Slot}}", "1")),
        );
        assert_eq!(sources, [member.volume_name("s", "/data", Some(1))]);
        model::takeover::unname_volumes(&mut spec);
        assert_eq!(spec.task_template, member.original.task_template);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Side {
    #[default]
    Swarm,
    /// Told to stop, and still writing.
    LeavingSwarm,
    Neither,
    Cluster,
}

/// A service with an anonymous volume. Each replacement of its task puts the data in a new place.
#[derive(Clone, Debug, Default)]
struct Writer {
    side: Side,
    place: u64,
    /// What the journal says.
    located: Option<u64>,
    /// The place of the volume that has a name.
    named: Option<u64>,
    has_returned: bool,
}

impl Writer {
    fn step(&mut self, step: Step, own: usize) {
        match (step, self.side) {
            (Step::Locate(it), Side::Swarm) | (Step::Relocate(it), Side::Cluster) if it == own => {
                self.located = Some(self.place)
            }
            (Step::NameVolumes(it), Side::Swarm) if it == own => self.named = self.located,
            (Step::StopInSwarm(it), Side::Swarm) if it == own => {
                assert_eq!(self.named, Some(self.place), "Swarm deletes the data");
                self.side = Side::LeavingSwarm;
            }
            (Step::AwaitSwarmStop(it), Side::LeavingSwarm) | (Step::Remove(it), Side::Cluster)
                if it == own =>
            {
                self.side = Side::Neither
            }
            (Step::Start(it), _) if it == own => {
                self.start(Side::Cluster);
                self.has_returned = false;
            }
            (Step::StartInSwarm(it), _) if it == own => {
                self.start(Side::Swarm);
                self.has_returned = true;
            }
            (Step::Dissolve, side) => assert_eq!(side, Side::Swarm),
            (Step::Fence | Step::LeaveSwarm, side) => assert_eq!(side, Side::Cluster),
            _ => {}
        }
    }

    fn start(&mut self, side: Side) {
        if self.side != side {
            assert_eq!(self.side, Side::Neither, "two writers");
            assert_eq!(self.located, Some(self.place), "it starts without its data");
            self.side = side;
        }
    }
}

/// The first run ends within step `first`, the next within `second`, and later ones at random.
fn interrupted_runs(seed: u64, first: u64, second: u64) {
    let mut draws = 0..;
    let mut draw = |below: u64| {
        (model::Id::derive(seed, first * 100 + second, draws.next().unwrap_or(0)).0
            % u128::from(below)) as u64
    };
    let mut groups = vec![vec![Writer::default(); 3]; 2];
    let mut progress = Progress::new(groups.len());
    let mut lengths = [first, second].into_iter();
    for _ in 0..1_000 {
        let length = lengths.next().unwrap_or_else(|| draw(20));
        for done in 0..=length {
            let Some(step) = progress.current() else { break };
            for (index, group) in groups.iter_mut().enumerate() {
                let reached = if done == length { draw(4) as usize } else { group.len() };
                group.iter_mut().take(reached).for_each(|it| it.step(step, index));
            }
            if done < length {
                progress.advance();
            }
        }
        let down = groups
            .iter()
            .filter(|it| it.iter().any(|it| matches!(it.side, Side::Neither | Side::LeavingSwarm)));
        assert!(down.count() <= 1, "seed {seed}: several groups are down");
        if progress.current().is_none() && progress.direction != Direction::Forward {
            return;
        }
        for it in groups
            .iter_mut()
            .flatten()
            .filter(|it| matches!(it.side, Side::Swarm | Side::Cluster) && !it.has_returned)
        {
            it.place += draw(2);
        }
        if draw(3) == 0 {
            let paused = progress.paused_group();
            progress.retreat();
            assert_eq!(progress.paused_group(), paused, "seed {seed}: a group is down unnoticed");
        }
        let wish = [Direction::Forward, Direction::Forward, Direction::Back, Direction::Finish]
            [draw(4) as usize];
        progress = read::<Progress>(json!(progress))
            .resume(wish)
            .or_else(|_| progress.resume(progress.direction))
            .expect("it can go on");
    }
    panic!("seed {seed}: no end");
}

#[test]
fn interruption_at_any_step_keeps_one_writer_and_the_data() {
    for seed in 0..20 {
        for first in 0..=15 {
            (0..=15).for_each(|second| interrupted_runs(seed, first, second));
        }
    }
}

#[test]
fn slot_that_never_had_a_container_is_a_gap() {
    let mut swarm = swarm();
    add(&mut swarm, "queue", &[], &["q-{{.Task.Slot}}"]);
    swarm.tasks[0].slot = 2;
    swarm.tasks.push(read(
        json!({"ServiceID": "queue", "Slot": 1, "Spec": swarm.tasks[0].spec, "DesiredState": "running", "Status": {"State": "pending"}}),
    ));
    assert!(plan(&swarm).1.obstacles.concat().contains("have gaps"));
}

#[test]
fn way_back_names_a_global_service_that_would_run_on_other_data() {
    let mut swarm = swarm();
    add(&mut swarm, "db", &[], &["rows"]);
    let mut journal = plan(&swarm).0;
    let member = &mut journal.groups[0].services[0];
    (member.original.mode, member.in_swarm) =
        (read(json!({"Global": {}})), super::journal::InSwarm::Stopped);
    model::takeover::constraints(&mut member.original).push("node.hostname==w1".to_owned());
    journal.hosts.iter_mut().for_each(|(id, it)| it.node = Some(id.clone()));
    for (host, is_lost) in [("w1", false), ("m1", true)] {
        let (mut found, mut tasks) = (Findings::default(), swarm.tasks.clone());
        host.clone_into(&mut tasks[0].node_id);
        found.displaced_global(&journal, &swarm, &swarm.services, &tasks);
        assert_eq!(found.is_lost("volume", "db"), is_lost, "{host}");
    }
}

#[test]
fn way_back_needs_room_for_each_replica_on_the_node_with_its_data() {
    let mut swarm = swarm();
    add(&mut swarm, "queue", &[], &["q-{{.Task.Slot}}"]);
    let mut member = plan(&swarm).0.groups[0].services[0].clone();
    let homes = [(1, "w1".to_owned()), (2, "w1".to_owned())].into();
    for (limit, expected) in [(0, None), (1, Some("w1")), (2, None)] {
        member.original.task_template.placement.get_or_insert_default().max_replicas = limit;
        assert_eq!(super::homes::crowded(&member, &homes), expected);
    }
}

#[test]
fn way_back_needs_what_the_replicas_on_a_node_reserve() {
    let mut swarm = swarm();
    add(&mut swarm, "db", &[], &["rows"]);
    swarm.nodes.iter_mut().for_each(|it| it.description.resources.memory_bytes = 100);
    let mut member = plan(&swarm).0.groups[0].services[0].clone();
    member.original.task_template.resources = read(json!({"Reservations": {"MemoryBytes": 60}}));
    for (nodes, expected) in [(["m1", "w1"], &[][..]), (["w1", "w1"], &["w1"])] {
        let placed = nodes.map(|it| (&member, it.to_owned()));
        assert_eq!(super::homes::overbooked(&swarm, &placed), expected);
    }
}

#[test]
fn task_that_swarm_will_retry_has_not_completed() {
    let mut swarm = swarm();
    add(&mut swarm, "queue", &[], &[]);
    let spec = std::sync::Arc::make_mut(&mut swarm.services[0].spec);
    spec.task_template.restart_policy = read(json!({"Condition": "on-failure"}));
    swarm.tasks[0].status.state = "rejected".into();
    for (desired, is_completed) in [("ready", false), ("shutdown", true)] {
        swarm.tasks[0].desired_state = desired.into();
        assert_eq!(super::plan::has_completed(&swarm.services[0], &swarm.tasks), is_completed);
    }
}

#[test]
fn sidecar_on_the_node_of_its_database_is_refused_until_it_is_declared() {
    let label = "swarmctl.exclusive./data";
    for (node, labels, count) in
        [("w1", json!({}), 1), ("m1", json!({}), 0), ("w1", json!({label: "false"}), 0)]
    {
        let mut swarm = swarm();
        for (name, command, labels) in
            [("dump", json!(["sh", "/dump.sh"]), labels), ("db", json!([]), json!({}))]
        {
            add(&mut swarm, name, &[], &[]);
            let mounts = json!([{"Type": "volume", "Source": "rows", "Target": "/data"}]);
            let container =
                json!({"Image": "redis:7", "Command": command, "Labels": labels, "Mounts": mounts});
            let spec = &mut swarm.services.last_mut().expect("added").spec;
            std::sync::Arc::make_mut(spec).task_template.container_spec = read(container);
        }
        swarm.tasks[0].node_id = node.into();
        let found = plan(&swarm).1.obstacles;
        assert_eq!(found.len(), count, "{found:?}");
        assert!(found.iter().all(|it| it.contains(&format!("{label}=false dump`"))), "{found:?}");
    }
}

#[test]
fn way_back_refuses_a_service_that_uses_what_returns_before_it() {
    let mut swarm = swarm();
    add(&mut swarm, "a", &["front"], &["pages"]);
    add(&mut swarm, "b", &["back"], &["rows"]);
    let journal = plan(&swarm).0;
    let mut changed = self::swarm();
    add(&mut changed, "a", &["front", "back"], &["pages", "rows"]);
    add(&mut changed, "b", &["back", "front"], &["rows", "pages"]);
    let crossings = |of: &Snapshot| {
        let services = Vec::from_iter(of.services.iter().map(|it| json!({"Spec": it.spec})));
        Vec::from_iter(super::groups::crossings(&journal, &read(json!({"Services": services}))))
    };
    assert!(crossings(&swarm).is_empty());
    let found = crossings(&changed);
    assert!(
        found[0].ends_with("--network-rm back a`") && found[1].contains("a now writes to rows")
    );
    assert_eq!(found.len(), 2, "{found:?}");
}

#[test]
fn way_back_refuses_a_port_that_has_gone_to_a_group_that_returns_later() {
    let mut swarm = swarm();
    add(&mut swarm, "blue", &[], &[]);
    add(&mut swarm, "green", &[], &[]);
    let ports = json!([{"TargetPort": 80, "PublishedPort": 8080}]);
    swarm.services[1].endpoint.ports = read(ports.clone());
    let journal = plan(&swarm).0;
    for (holder, count) in [("green", 0), ("blue", 1)] {
        let spec = json!({"Name": holder, "EndpointSpec": {"Ports": ports}});
        let cluster = read(json!({"Services": [{"Spec": spec}]}));
        assert_eq!(super::groups::crossings(&journal, &cluster).len(), count);
    }
}

#[test]
fn way_back_names_an_sqlite_file_that_is_mounted_alone() {
    let mut swarm = swarm();
    add(&mut swarm, "app", &[], &["/srv/app.db"]);
    let mut journal = plan(&swarm).0;
    journal.groups[0].services[0].in_swarm = super::journal::InSwarm::Stopped;
    let since = Some(model::Timestamp(0));
    for is_file in [true, false] {
        let claim =
            VolumeClaim { service: "app".into(), writes: true, since, ..Default::default() };
        let file: Volume = read(json!({"name": "/srv/app.db", "node": model::NodeId::default(),
            "hostname": "w1", "engine_id": "", "content": VolumeContent::Data, "forgotten": false,
            "is_file": is_file, "has_sqlite": true, "claims": [claim]}));
        let mut found = Findings::default();
        found.sqlite_files(&journal, &Backup { volumes: vec![file], ..Backup::default() });
        assert_eq!(found.is_lost("journal", "app"), is_file);
    }
}

#[test]
fn way_back_goes_to_the_volume_that_the_swarm_mounts() {
    let mut swarm = swarm();
    add(&mut swarm, "app", &[], &["old"]);
    let mut journal = plan(&swarm).0;
    let nodes = [("m1", model::NodeId::from(model::Id(1))), ("w1", model::Id(2).into())];
    for (host, node) in nodes {
        journal.hosts.entry(host.into()).or_default().node = Some(node.to_string());
    }
    journal.groups[0].services[0].homes = [(1, "w1".into())].into();
    journal.groups[0].services[0].original.mode = read(json!({"Replicated": {"Replicas": 1}}));
    let claim = VolumeClaim { service: "app".into(), slot: 1, writes: true, ..Default::default() };
    let copy = |name, at: usize, claims: &[&VolumeClaim]| -> Volume {
        read(json!({"name": name, "node": nodes[at].1, "hostname": "", "engine_id": "",
            "content": VolumeContent::Data, "forgotten": false, "claims": claims}))
    };
    for (volumes, home) in [
        (vec![copy("new", 0, &[&claim]), copy("old", 1, &[])], "w1"),
        (vec![copy("new", 1, &[&claim]), copy("old", 0, &[])], "m1"),
    ] {
        let homes = super::homes::of_data(&journal, &journal.groups[0].services[0], &volumes);
        assert_eq!(homes[&1], home);
        let member = &journal.groups[0].services[0];
        assert!(super::homes::apart(&journal, member, &homes, &volumes).is_none());
        let other = [(1, if home == "m1" { "w1" } else { "m1" }.to_owned())].into();
        assert!(super::homes::apart(&journal, member, &other, &volumes).is_some());
    }
}

#[test]
fn host_that_has_joined_again_is_known_by_its_new_id() {
    let mut journal = plan(&swarm()).0;
    journal.hosts.entry("w1".into()).or_default().node = Some("old".into());
    let node = |id, state| json!({"ID": id, "Description": {"Hostname": "w1"}, "Status": {"State": state}});
    for (state, expected) in [("ready", "old"), ("down", "new")] {
        let nodes: Vec<_> = read(json!([node("new", "ready"), node("old", state)]));
        super::homes::follow_rejoined(&mut journal, &nodes);
        assert_eq!(journal.hosts["w1"].node.as_deref(), Some(expected));
    }
}

#[test]
fn way_back_names_a_vanished_copy_and_keeps_the_old_one() {
    use model::api::{VolumeCopy, VolumeNodeState::Ready};
    for vanished in [true, false] {
        let copy = VolumeCopy { name: "pg".into(), node_state: Ready, ..Default::default() };
        let old = VolumeCopy { superseded: true, forgotten: true, ..copy.clone() };
        let copies = [VolumeCopy { vanished, claimed: true, ..copy }, old];
        let mut found = Findings::default();
        found.unsound_copies(&copies);
        assert_eq!(found.is_lost("copy", "pg"), vanished);
        assert_eq!(super::findings::old_copies(&copies).is_empty(), vanished);
    }
}

#[test]
fn reader_that_would_follow_its_writer_to_another_copy_is_a_loss() {
    for (node, is_lost) in [("w1", false), ("m1", true)] {
        let mut swarm = swarm();
        add(&mut swarm, "web", &[], &["site:ro"]);
        add(&mut swarm, "build", &[], &["site"]);
        swarm.tasks[0].node_id = node.into();
        assert_eq!(plan(&swarm).1.is_lost("volume", "web"), is_lost);
    }
}

#[test]
fn gap_in_slots_that_name_the_host_is_refused() {
    let mut swarm = swarm();
    add(&mut swarm, "queue", &[], &["messages"]);
    swarm.tasks[0].slot = 3;
    assert!(plan(&swarm).1.obstacles.is_empty());
    let task = &mut std::sync::Arc::make_mut(&mut swarm.services[0].spec).task_template;
    task.container_spec.as_mut().expect("one").hostname = "mq{{.Task.Slot}}".into();
    assert!(plan(&swarm).1.obstacles[0].contains("scale queue=3"));
}

#[test]
fn id_in_the_host_name_or_a_variable_of_a_writer_is_a_loss() {
    for (hostname, variable, is_global, is_lost) in [
        ("mq-{{.Node.ID}}", "A=1", false, true),
        ("mq", "NODE={{.Node.ID}}", false, true),
        ("mq-{{.Task.Slot}}", "A=1", true, true),
        ("mq-{{.Task.Slot}}", "NODE={{.Node.Hostname}}", false, false),
    ] {
        let mut swarm = swarm();
        add(&mut swarm, "queue", &[], &["messages"]);
        let spec = std::sync::Arc::make_mut(&mut swarm.services[0].spec);
        spec.mode = read(if is_global { json!({"Global": {}}) } else { json!({"Replicated": {}}) });
        let container = spec.task_template.container_spec.as_mut().expect("one");
        (container.hostname, container.env) = (hostname.into(), vec![variable.into()]);
        assert_eq!(plan(&swarm).1.is_lost("volume", "queue"), is_lost, "{hostname} {variable}");
    }
}

#[test]
fn way_back_finds_a_config_that_was_created_again_and_refuses_a_missing_one() {
    let mut swarm = swarm();
    add(&mut swarm, "web", &["front"], &[]);
    let task = &mut std::sync::Arc::make_mut(&mut swarm.services[0].spec).task_template;
    task.container_spec.as_mut().expect("one").configs =
        read(json!([{"ConfigID": "old", "ConfigName": "conf"}]));
    let mut journal = plan(&swarm).0;
    journal.groups[0].services[0].in_swarm = super::journal::InSwarm::Stopped;
    let obstacles = super::references::refresh(&mut journal, &swarm);
    assert!(matches!(&obstacles[..], [it] if it.contains("the config conf")), "{obstacles:?}");

    swarm.configs.push(read(json!({"ID": "new", "Spec": {"Name": "conf"}})));
    assert!(super::references::refresh(&mut journal, &swarm).is_empty());
    let container = journal.groups[0].services[0].returned("").task_template.container_spec;
    assert_eq!(container.expect("one").configs[0].config_id, "new");
}

#[test]
fn successor_on_another_node_is_a_stray_before_it_starts() {
    let mut swarm = swarm();
    add(&mut swarm, "queue", &[], &["messages"]);
    let journal = plan(&swarm).0;
    let mut member = journal.groups[0].services[0].clone();
    (swarm.tasks[0].desired_state, swarm.tasks[0].status.state) = ("ready".into(), "ready".into());
    for (home, count) in [("w1", 0), ("m1", 1)] {
        member.homes.insert(1, home.into());
        assert_eq!(super::strays::of(&journal, &member, &swarm.tasks).len(), count);
    }
}

#[test]
fn later_run_names_a_writer_that_swarm_has_restarted_elsewhere() {
    let mut swarm = swarm();
    add(&mut swarm, "bot", &[], &["rows"]);
    add(&mut swarm, "web", &[], &["site:ro"]);
    let (journal, mut found) = plan(&swarm);
    found.moved_in_swarm(&journal, &swarm);
    assert!(found.losses.is_empty());
    swarm.tasks.iter_mut().for_each(|it| it.node_id = "m1".into());
    found.moved_in_swarm(&journal, &swarm);
    assert_eq!(Vec::from_iter(found.losses.keys()), ["volume:bot"]);
}

#[test]
fn way_back_waits_for_a_move() {
    let mut found = Findings::default();
    let running = model::api::OperationStatus { kind: "move".into(), ..Default::default() };
    let done = model::api::OperationStatus {
        phase: model::object::OperationPhase::Done,
        ..running.clone()
    };
    found.moving_data(&[running, done]);
    assert_eq!(found.obstacles.len(), 1);
}

#[test]
fn way_back_names_each_kind_of_update() {
    let mut swarm = swarm();
    add(&mut swarm, "api", &["front"], &[]);
    let ports = json!({"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]});
    std::sync::Arc::make_mut(&mut swarm.services[0].spec).endpoint_spec = read(ports);
    let journal = plan(&swarm).0;
    let moved = json!(journal.groups[0].services[0].moved("").expect("it moves"));
    for (section, key, value, is_lost) in [
        ("TaskTemplate", "ForceUpdate", json!(1), false),
        ("TaskTemplate", "Resources", json!({"Limits": {}}), false),
        ("TaskTemplate", "Resources", json!({"Limits": {"MemoryBytes": 1}}), true),
        ("TaskTemplate", "RestartPolicy", json!({"Condition": "none"}), true),
        ("TaskTemplate", "Placement", json!({"Constraints": ["node.role==worker"]}), true),
        ("TaskTemplate", "Placement", json!({"Constraints": ["node.id==other"]}), true),
        ("TaskTemplate", "Placement", json!({"Constraints": ["NODE.ID != other"]}), false),
        ("TaskTemplate", "RestartPolicy", json!({"MaxAttempts": 0}), false),
        ("TaskTemplate", "RestartPolicy", json!({"MaxAttempts": 3}), true),
        ("TaskTemplate", "RestartPolicy", json!({"Delay": 5_000_000_000_u64}), false),
        ("TaskTemplate", "RestartPolicy", json!({"Delay": 1}), true),
        ("TaskTemplate", "Networks", json!([{"Target": "front"}]), false),
        ("TaskTemplate", "Networks", json!([{"Target": "front", "Aliases": ["a"]}]), true),
        ("EndpointSpec", "Mode", json!("vip"), false),
        ("EndpointSpec", "Mode", json!("dnsrr"), true),
        ("TaskTemplate", "LogDriver", json!({"Name": "local"}), true),
        ("TaskTemplate", "Networks", json!([]), true),
        ("EndpointSpec", "Ports", json!([{"TargetPort": 80}]), false),
        ("EndpointSpec", "Ports", json!([{"TargetPort": 80, "PublishedPort": 9090}]), true),
    ] {
        let (mut spec, mut found) = (moved.clone(), Findings::default());
        spec[section][key] = value;
        found.left_in_cluster(&journal, &swarm, &read(json!({"Services": [{"Spec": spec}]})));
        assert_eq!(found.is_lost("update", "api"), is_lost, "{spec}");
    }
}

#[test]
fn outcome_names_the_services_without_a_task() {
    let service = |name: &str, desired: u64, running: u64| -> model::api::Service {
        let status = json!({"DesiredTasks": desired, "RunningTasks": running});
        read(json!({"Spec": {"Name": name}, "ServiceStatus": status}))
    };
    let mut all = vec![service("web", 2, 1), service("stopped", 0, 0)];
    assert_eq!(super::findings::outcome(&all, "here"), "Everything runs here.");
    all.push(service("db", 1, 0));
    assert!(super::findings::outcome(&all, "here").ends_with("no task of db runs."));
}
