//! Tests of the data plane with real packets, on hosts built from network namespaces.

mod dns;
mod hosts;
mod internal_http;
mod mesh;
mod neighbours;
mod offload;
mod routes;
mod udp;

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use agent::dataplane::{DataPlaneConfig, Networking, probe};
use agent_core::net::probe::Probes;
use dns::{lookup, try_lookup};
use hosts::{
    PORT, PUBLISHED, TestNetwork, VIP, WEB, ask, ask_again, possible, published, wait_until,
};

/// Two servers and a client container on three hosts.
fn world() -> TestNetwork {
    let mut world = TestNetwork::new(3);
    for (host, last) in [(1, 11), (2, 12), (3, 13), (1, 20)] {
        world.container(host, last);
    }
    for last in [11, 12, 13] {
        world.serve(last);
    }
    world
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime")
}

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, last)
}

/// Sends enough requests to reach every task, and counts the responses of each.
fn answers(world: &TestNetwork, from: &str, to: SocketAddr, times: u32) -> BTreeMap<String, u32> {
    let mut seen = BTreeMap::new();
    for _ in 0..times {
        let answer = world.ask(from, to).expect("an answer");
        *seen.entry(answer).or_default() += 1;
    }
    seen
}

#[test]
fn containers_reach_each_other_their_services_and_names_across_hosts() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = world();
    let vip = SocketAddr::from((VIP, PORT));

    // Directly, with the sender's own address.
    assert_eq!(world.ask("c20", (ip(13), PORT).into()).expect("an answer"), "c13 10.77.0.20");

    // No task: refused at once, not after a time.
    let began = Instant::now();
    let error = world.ask("c20", vip).expect_err("nobody serves yet");
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
    assert!(began.elapsed() < Duration::from_secs(1));

    // All three tasks, about equally often, from another host and from a task of the service.
    world.set_backends(&[(1, 11), (2, 12), (3, 13)]);
    for from in ["c20", "c12"] {
        let seen = answers(&world, from, vip, 90);
        assert_eq!(seen.len(), 3, "{seen:?}");
        assert!(seen.values().all(|count| *count > 10), "{seen:?}");
    }

    // Names.
    assert_eq!(lookup(&world, "c20", "demo_web"), Ok(vec![VIP]));
    assert_eq!(lookup(&world, "c20", "WEB"), Ok(vec![VIP]));
    assert_eq!(lookup(&world, "c12", "tasks.web"), Ok(vec![ip(11), ip(12), ip(13)]));
    assert_eq!(lookup(&world, "c12", "no.such.name.example"), Err(3));

    // A removed task gets no new connections; existing ones continue.
    let mut kept = world.inside("c20", || {
        std::iter::repeat_with(|| TcpStream::connect(vip).expect("connected"))
            .find_map(|mut stream| {
                ask_again(&mut stream).expect("an answer").starts_with("c11").then_some(stream)
            })
            .expect("c11 answers sooner or later")
    });
    world.set_backends(&[(2, 12), (3, 13)]);
    let seen = answers(&world, "c20", vip, 40);
    assert!(seen.keys().all(|answer| !answer.starts_with("c11")), "{seen:?}");
    assert_eq!(ask_again(&mut kept).expect("still served"), "c11 10.77.0.20");
    assert_eq!(lookup(&world, "c20", "tasks.web"), Ok(vec![ip(12), ip(13)]));
}

#[test]
fn every_host_takes_connections_and_tasks_see_who_the_client_is() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = world();
    // Host 3 has no task of the service.
    world.set_backends(&[(1, 11), (2, 12)]);
    for host in [1, 2, 3] {
        let seen = answers(&world, "client", published(host), 20);
        let expected = BTreeMap::from([
            ("c11 192.0.2.100".to_owned(), 10),
            ("c12 192.0.2.100".to_owned(), 10),
        ]);
        assert_eq!(seen, expected, "through host {host}");
    }
    // From the host itself, by its own address.
    assert!(world.ask("h1", published(1)).expect("an answer").starts_with("c1"));
}

#[test]
fn a_port_with_addresses_is_open_only_there() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = world();
    world.set_backends(&[(1, 11), (2, 12)]);
    assert!(world.ask("client", published(1)).is_ok());
    let mut only_on = |address: &str| {
        let service = world.orders.services.get_mut(&WEB).expect("the service");
        for port in &mut std::sync::Arc::make_mut(service).ports {
            address.clone_into(&mut port.host_ip);
        }
        world.set_backends(&[(1, 11), (2, 12)]);
        let here = SocketAddr::from((Ipv4Addr::LOCALHOST, PUBLISHED));
        let here6 = SocketAddr::from((std::net::Ipv6Addr::LOCALHOST, PUBLISHED));
        // Host 3 has no task of the service.
        let asked = [("client", published(3)), ("h3", published(3)), ("h3", here), ("h3", here6)];
        asked.map(|(from, to)| world.ask(from, to).is_ok())
    };
    assert_eq!(only_on("127.0.0.1"), [false, false, true, false]);
    assert_eq!(only_on("127.0.0.1,::1"), [false, false, true, true]);
    assert_eq!(only_on(&published(3).ip().to_string()), [true, true, false, false]);
    assert_eq!(only_on(&published(1).ip().to_string()), [false; 4]);
    assert_eq!(only_on("0.0.0.0"), [true, true, true, false]);
    assert_eq!(only_on("::"), [false, false, false, true]);
    assert_eq!(only_on(""), [true; 4]);
}

#[test]
fn a_host_goes_on_reaching_other_hosts_in_the_range_of_an_overlay_network() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(2);
    // A host of the same range behind the router of host 1, with the address that this has on the network.
    let same_range = SocketAddr::from((ip(201), PORT));
    world.ip("client", "addr add 10.77.0.201/32 dev lo");
    world.ip("h1", "route add default via 192.0.2.100");
    world.serve_in("client");
    assert_eq!(world.ask("h1", same_range).expect("an answer"), "client 192.0.2.1");

    for (host, last) in [(1, 11), (2, 12), (1, 20)] {
        world.container(host, last);
        world.serve(last);
    }
    world.set_backends(&[(1, 11)]);
    wait_until("the host's own address hides nobody", || {
        world.ask("h1", same_range).is_ok_and(|answer| answer == "client 192.0.2.1")
    });

    // The engine's proxy for a published port is a program of the host.
    let task = world.orders.tasks.values_mut().find(|task| task.attachments[0].address == ip(20));
    task.expect("a task").host_ports.push(Default::default());
    world.publish_orders();
    wait_until("the host reaches a container whose port the engine publishes", || {
        world.ask("h1", (ip(20), PORT).into()).is_ok_and(|answer| answer == "c20 10.77.0.201")
    });

    let outside = SocketAddr::from((hosts::address(100), PORT));
    assert_eq!(world.ask("c20", outside).expect("an answer"), "client 192.0.2.1");
    for from in ["client", "c20", "c12", "h1", "h2"] {
        assert!(world.ask(from, published(1)).expect("an answer").starts_with("c11"), "{from}");
    }
    assert_eq!(world.ask("client", published(2)).expect("an answer"), "c11 192.0.2.100");

    // As earlier builds gave the bridge its address, and engines do: with a route among the host's own.
    let bridge = agent_core::net::overlay::bridge_name(hosts::NET);
    world.ip("h1", &format!("addr del 10.77.0.201/24 dev {bridge}"));
    world.ip("h1", &format!("addr replace 10.77.0.201/24 dev {bridge}"));
    wait_until("the host's own route holds again", || {
        world.ask("h1", same_range).is_ok_and(|answer| answer.starts_with("client"))
    });
    wait_until("the port answers", || world.ask("client", published(1)).is_ok());
}

#[test]
fn containers_stay_reachable_when_somebody_empties_the_hosts_firewall() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(2);
    // The data plane has switched forwarding on, for containers only.
    assert_eq!(
        world.output("h1", "iptables", &["-S", "FORWARD"]).lines().next(),
        Some("-P FORWARD DROP")
    );
    for (host, last) in [(1, 11), (2, 12), (1, 20)] {
        world.container(host, last);
        world.serve(last);
    }
    world.serve_in("client");
    world.set_backends(&[(1, 11), (2, 12)]);
    let outside = SocketAddr::from((hosts::address(100), PORT));
    // Its address is translated though there is no engine that would do it.
    let leaves =
        |world: &TestNetwork| world.ask("c20", outside).is_ok_and(|a| a == "client 192.0.2.1");
    wait_until("containers get out", || leaves(&world));
    for command in [&["iptables", "-F"][..], &["nft", "flush", "ruleset"]] {
        world.output("h1", command[0], &command[1..]);
        // Here the policy goes with the rules.
        world.output("h1", "iptables", &["-P", "FORWARD", "DROP"]);
        wait_until("containers get out again", || leaves(&world));
        assert!(world.ask("c20", (ip(12), PORT).into()).is_ok());
        wait_until("the port answers with the client's address", || {
            world.ask("client", published(1)).is_ok_and(|answer| answer.ends_with("192.0.2.100"))
        });
    }
}

#[test]
fn rules_in_docker_user_keep_clients_from_published_ports() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(1);
    world.container(1, 11);
    world.serve(11);
    world.set_backends(&[(1, 11)]);
    assert!(world.ask("client", published(1)).is_ok());
    let iptables =
        |rule: &str| world.output("h1", "iptables", &rule.split(' ').collect::<Vec<_>>());
    iptables("-N DOCKER-USER");
    iptables("-A DOCKER-USER -s 192.0.2.100 -p tcp -j REJECT --reject-with tcp-reset");
    wait_until("the port is closed", || world.ask("client", published(1)).is_err());
    assert!(world.ask("h1", published(1)).is_ok());
    iptables("-F DOCKER-USER");
    assert!(world.ask("client", published(1)).is_ok());
}

#[test]
fn a_closed_port_between_hosts_is_noticed_through_the_tunnel() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(3);
    for (host, last) in [(1, 11), (2, 12), (3, 13)] {
        world.container(host, last);
    }
    let orders = world.orders_of(1);
    let questions = Probes::default().ask(&orders, Duration::ZERO);
    let nodes: Vec<_> = questions.iter().map(|question| question.node).collect();
    assert_eq!(nodes.len(), 2);
    let ask = || {
        world.inside("h1", || {
            let asked = probe::ask(hosts::address(1), 4789, &questions);
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(asked).expect("sockets")
        })
    };
    // The inner packets are none of the host's firewall's business.
    world.output("h2", "iptables", &["-A", "INPUT", "-i", "ob+", "-j", "DROP"]);
    assert_eq!(ask().into_iter().collect::<Vec<_>>(), nodes);
    world.output("h3", "iptables", &["-A", "INPUT", "-p", "udp", "--dport", "4789", "-j", "DROP"]);
    assert_eq!(ask().into_iter().collect::<Vec<_>>(), nodes[..1]);
}

#[test]
fn a_change_of_tasks_under_load_loses_nothing() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = world();
    world.set_backends(&[(1, 11), (2, 12)]);
    let stop = AtomicBool::new(false);
    let done = AtomicU32::new(0);
    let failed = AtomicU32::new(0);
    let targets = [
        ("c20", SocketAddr::from((VIP, PORT))),
        ("client", published(3)),
        ("client", published(1)),
    ];
    let namespaces: Vec<_> = targets.iter().map(|(from, to)| (world.open(from), *to)).collect();
    std::thread::scope(|scope| {
        let stops = Stops(&stop);
        for (namespace, to) in &namespaces {
            let (stop, done, failed) = (&stop, &done, &failed);
            scope.spawn(move || {
                namespace.enter();
                while !stop.load(Ordering::Relaxed) {
                    match ask(*to) {
                        Ok(_) => done.fetch_add(1, Ordering::Relaxed),
                        Err(error) => {
                            eprintln!("{to}: {error}");
                            failed.fetch_add(1, Ordering::Relaxed)
                        }
                    };
                }
            });
        }
        for round in 0..20 {
            match round % 3 {
                0 => world.set_backends(&[(3, 13), (2, 12)]),
                1 => world.set_backends(&[(1, 11)]),
                _ => world.set_backends(&[(1, 11), (2, 12), (3, 13)]),
            }
            // On busy processors the changes could outrun the load.
            wait_until("the load keeps up", || done.load(Ordering::Relaxed) > 5 * (round + 1));
        }
        drop(stops);
    });
    let (done, failed) = (done.load(Ordering::Relaxed), failed.load(Ordering::Relaxed));
    eprintln!("{done} answers, {failed} failures in 20 changes");
    assert_eq!(failed, 0);
    assert!(done > 100, "{done}");
}

#[test]
fn after_clearing_up_nothing_is_left() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(2);
    let before = [world.traces(1), world.traces(2)];
    world.container(1, 11);
    world.container(2, 12);
    world.serve(11);
    world.set_backends(&[(1, 11)]);
    assert_ne!(world.traces(2), before[1]);
    for host in [1, 2] {
        world.unplug_containers(host);
        runtime.block_on(world.hosts[&host].data_plane.clear()).expect("cleared");
    }
    assert!(!world.output("c11", "nft", &["list", "tables"]).contains("swarmctl"));
    for host in [1u8, 2] {
        let after = world.traces(host);
        assert_eq!(strip(&after), strip(&before[usize::from(host) - 1]), "host {host}");
        let refused = world.ask("client", published(host)).expect_err("closed");
        assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
    }
}

/// Gives host 1 orders without any network.
fn withdraw_network(world: &TestNetwork) {
    let mut orders = world.orders_of(1);
    orders.tasks.clear();
    orders.services.clear();
    orders.networks.clear();
    orders.fence.revision.0 += 1;
    let revision = orders.fence.revision;
    world.hosts[&1].data_plane.apply(orders.into(), Vec::new());
    world.wait_applied(revision);
}

fn has_bridge(world: &TestNetwork) -> bool {
    let bridge = agent_core::net::overlay::bridge_name(hosts::NET);
    world.output("h1", "ip", &["link"]).contains(&bridge)
}

#[test]
fn a_network_that_has_left_the_orders_is_deleted_with_its_last_container() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(1);
    world.container(1, 11);
    withdraw_network(&world);
    assert!(has_bridge(&world));
    world.unplug_containers(1);
    wait_until("the bridge is deleted", || !has_bridge(&world));
}

#[test]
fn bridge_of_a_former_network_stays_while_the_engine_does_not_answer() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(1);
    let config =
        DataPlaneConfig { engine: Some(world.data_dir(1).join("none")), ..world.config(1) };
    world.hosts[&1].data_plane.start(config);
    let old = &mut world.hosts.get_mut(&1).expect("the host").process;
    wait_until("the old process ends", || old.try_wait().expect("a child").is_some());
    world.container(1, 11);
    world.unplug_containers(1);
    withdraw_network(&world);
    assert!(has_bridge(&world));
}

/// The rules for routing tables of ours are there from the start, before any order.
fn strip(traces: &str) -> Vec<&str> {
    let ours = |line: &&str| line.contains("4242") || line.contains("4243");
    traces.lines().filter(|line| !ours(line)).collect()
}

/// Ends a load when it is dropped, also by a failure: a scope waits for its threads.
struct Stops<'a>(&'a AtomicBool);

impl Drop for Stops<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn damage_is_mended_and_a_restart_or_successor_loses_nothing() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = world();
    world.set_backends(&[(1, 11), (2, 12)]);
    let to_other_host = SocketAddr::from((ip(12), PORT));

    // Delete the tunnel of host 1.
    let bridge = agent_core::net::overlay::bridge_name(hosts::NET);
    let tunnel = format!("ov{}", &bridge[2..]);
    world.output("h1", "ip", &["link", "del", &tunnel]);
    wait_until("the tunnel is back", || world.ask("c20", to_other_host).is_ok());

    // The process of host 3 is replaced by another under load.
    let stop = AtomicBool::new(false);
    let (done, failed) = (AtomicU32::new(0), AtomicU32::new(0));
    let client = world.open("client");
    // From the host itself, so that the proxy carries it.
    let mut kept = world.inside("h3", || TcpStream::connect(published(3)).expect("connected"));
    ask_again(&mut kept).expect("an answer");
    std::thread::scope(|scope| {
        let stops = Stops(&stop);
        let load = scope.spawn(|| {
            client.enter();
            while !stop.load(Ordering::Relaxed) {
                match ask(published(3)) {
                    Ok(_) => done.fetch_add(1, Ordering::Relaxed),
                    Err(error) => {
                        eprintln!("{error}");
                        failed.fetch_add(1, Ordering::Relaxed)
                    }
                };
            }
        });
        let successor = world.start_process(3, &["--take-over"]);
        let host = world.hosts.get_mut(&3).expect("the host");
        let mut old = std::mem::replace(&mut host.process, successor);
        world.publish_orders();
        // Its connection is still open, so the old process is.
        let revision = world.orders.fence.revision;
        wait_until("the successor follows", || {
            *world.hosts[&3].data_plane.applied().borrow() >= revision
        });
        ask_again(&mut kept).expect("still served");
        assert!(old.try_wait().expect("a child").is_none());
        drop(kept);
        wait_until("the old process ends", || old.try_wait().expect("a child").is_some());
        let before = done.load(Ordering::Relaxed);
        wait_until("the successor has served", || done.load(Ordering::Relaxed) > before + 20);
        drop(stops);
        load.join().expect("no panic");
    });
    assert_eq!(failed.load(Ordering::Relaxed), 0);

    // The process of host 1 is killed: overlay and virtual addresses continue; another one is
    // started, and the rest comes back.
    let host = world.hosts.get_mut(&1).expect("the host");
    host.process.kill().expect("killed");
    host.process.wait().expect("dead");
    assert!(world.ask("c20", to_other_host).is_ok());
    assert!(world.ask("c20", (VIP, PORT).into()).is_ok());
    wait_until("ingress is back", || world.ask("client", published(1)).is_ok());
    wait_until("names are back", || try_lookup(&world, "c20", "web") == Some(Ok(vec![VIP])));
}
