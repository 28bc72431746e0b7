//! Connections that the kernel carries, and those that fall back to the proxy.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use agent::dataplane::{DataPlaneConfig, Networking, process};
use model::{Id, TaskId};
use socket2::{Domain, SockRef, Socket, Type};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::hosts::{PORT, TestNetwork, address, ask_again, possible, published, wait_until};
use crate::{answers, runtime};

pub const ANSWER: &str = "c11 192.0.2.100";

/// Runs a test on two hosts, with the service's only task on the first.
pub fn on_two_hosts(test: impl FnOnce(&mut TestNetwork, &Runtime)) {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(2);
    world.container(1, 11);
    world.serve(11);
    world.set_backends(&[(1, 11)]);
    test(&mut world, &runtime);
}

fn connect(world: &TestNetwork, to: SocketAddr) -> TcpStream {
    let mut stream = world.inside("client", || TcpStream::connect(to).expect("connects"));
    assert_eq!(ask_again(&mut stream).expect("an answer"), ANSWER);
    stream
}

/// On busy processors a handshake may time out, and the proxy takes the connection.
pub fn connect_offloaded(world: &TestNetwork, runtime: &Runtime, host: u8) -> TcpStream {
    let mut stream = None;
    wait_until("a connection is offloaded", || {
        let before = metric(world, runtime, host, "offloaded_total");
        stream = Some(connect(world, published(host)));
        metric(world, runtime, host, "offloaded_total") > before
    });
    stream.expect("connected")
}

fn metric(world: &TestNetwork, runtime: &Runtime, host: u8, name: &str) -> u64 {
    let page = runtime.block_on(process::measured(&world.socket(host))).expect("a page");
    let series = format!("swarmctl_ingress_connections_{name}{{service=\"demo_web\"}} ");
    let value = page.lines().find_map(|line| line.strip_prefix(&series));
    value.map_or(0, |value| value.parse().expect("a number"))
}

pub fn iptables(world: &TestNetwork, host: &str, rule: &str) {
    world.output(host, "iptables", &rule.split(' ').collect::<Vec<_>>());
}

#[test]
fn offloaded_connections_are_counted_and_outlive_the_data_planes() {
    on_two_hosts(|world, runtime| {
        let mut streams = [1, 2].map(|host| connect_offloaded(world, runtime, host));
        for host in [1, 2] {
            wait_until("one is open", || metric(world, runtime, host, "open") == 1);
        }
        for host in world.hosts.values_mut() {
            host.process.kill().expect("killed");
            host.process.wait().expect("dead");
        }
        for stream in &mut streams {
            assert_eq!(ask_again(stream).expect("still served"), ANSWER);
        }
    });
}

#[test]
fn a_drain_waits_for_offloaded_connections_and_a_removed_task_resets_them() {
    on_two_hosts(|world, runtime| {
        let task = TaskId(Id(11));
        let drains = |world: &TestNetwork, limit| {
            let drained = world.hosts[&1].data_plane.drained(task);
            runtime.block_on(timeout(Duration::from_millis(limit), drained)).is_ok()
        };
        let mut stream = connect_offloaded(world, runtime, 2);
        world.set_backends(&[]);
        assert!(!drains(world, 300));
        assert_eq!(ask_again(&mut stream).expect("still served"), ANSWER);
        drop(stream);
        assert!(drains(world, 20_000));

        world.set_backends(&[(1, 11)]);
        let streams = [1, 2].map(|host| connect_offloaded(world, runtime, host));
        world.unplug_containers(1);
        world.orders.tasks.remove(&task);
        world.set_backends(&[]);
        for mut stream in streams {
            let error = ask_again(&mut stream).expect_err("the task is gone");
            assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        }
    });
}

#[test]
fn a_client_port_whose_last_connection_was_reset_reaches_the_next_task() {
    on_two_hosts(|world, runtime| {
        let mut stream = connect_offloaded(world, runtime, 2);
        let port = stream.local_addr().expect("bound");
        world.unplug_containers(1);
        world.orders.tasks.clear();
        world.container(1, 12);
        world.serve(12);
        world.set_backends(&[(1, 12)]);
        ask_again(&mut stream).expect_err("the task is gone");
        drop(stream);
        let socket = world.inside("client", || Socket::new(Domain::IPV4, Type::STREAM, None));
        let socket = socket.expect("a socket");
        socket.bind(&port.into()).expect("the port is free");
        socket.connect_timeout(&published(2).into(), Duration::from_secs(8)).expect("connects");
        assert_eq!(ask_again(&mut socket.into()).expect("an answer"), "c12 192.0.2.100");
    });
}

#[test]
fn clients_do_not_notice_tasks_that_refuse_or_ignore_connections() {
    on_two_hosts(|world, _| {
        for last in [12, 13, 14] {
            world.container(1, last);
        }
        iptables(world, "c13", "-A INPUT -p tcp -j DROP");
        iptables(world, "c14", "-A INPUT -p tcp -j REJECT --reject-with icmp-host-prohibited");
        world.set_backends(&[(1, 11), (1, 12), (1, 13), (1, 14)]);
        for host in [1, 2] {
            assert_eq!(answers(world, "client", published(host), 4), [(ANSWER.into(), 4)].into());
        }
    });
}

#[test]
fn a_node_that_does_not_offload_is_reached_through_the_proxy() {
    on_two_hosts(|world, runtime| {
        let config = DataPlaneConfig { no_offload: true, ..world.config(1) };
        world.hosts[&1].data_plane.start(config);
        let old = &mut world.hosts.get_mut(&1).expect("the host").process;
        wait_until("the old process ends", || old.try_wait().expect("a child").is_some());
        world.set_backends(&[(1, 11)]);
        for host in [1, 2] {
            assert_eq!(answers(world, "client", published(host), 5), [(ANSWER.into(), 5)].into());
            assert_eq!(metric(world, runtime, host, "offloaded_total"), 0);
            assert_eq!(metric(world, runtime, host, "total"), 5);
        }
    });
}

#[test]
fn the_hosts_own_firewall_and_translations_still_apply() {
    on_two_hosts(|world, runtime| {
        iptables(world, "h2", "-A INPUT -p tcp --dport 8080 -j REJECT --reject-with tcp-reset");
        let refused = world.ask("client", published(2)).expect_err("closed");
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        iptables(world, "h2", "-F INPUT");

        iptables(world, "h2", "-t nat -A PREROUTING -p tcp --dport 80 -j REDIRECT --to-port 8080");
        connect(world, (address(2), 80).into());
        iptables(world, "h2", "-I FORWARD -j DROP");
        connect(world, published(2));
        assert_eq!(metric(world, runtime, 2, "offloaded_total"), 0);
        iptables(world, "h2", "-D FORWARD -j DROP");
        connect_offloaded(world, runtime, 2);

        // This rule would let the handshake pass and drop the data.
        iptables(world, "h1", "-N DOCKER-USER");
        iptables(world, "h1", "-I FORWARD -j DOCKER-USER");
        iptables(world, "h1", &format!("-A DOCKER-USER -p tcp --dport {PORT} -j DROP"));
        wait_until("the offload is off", || {
            !world.output("h1", "nft", &["list", "ruleset"]).contains("goto queue_syn")
        });
        for host in [1, 2] {
            connect(world, published(host));
        }
    });
}

#[test]
fn segments_fit_the_smallest_link_between_the_nodes() {
    on_two_hosts(|world, runtime| {
        world.ip("h1", "route add 192.0.2.2 dev eth0 mtu 1200");
        let stream = connect_offloaded(world, runtime, 2);
        let mss = SockRef::from(&stream).tcp_mss().expect("an option");
        assert!(mss <= 1_160, "{mss}");
    });
}
