//! The HTTP proxy's connections to a task on another node.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use model::wire::mesh::Coverage;

use crate::hosts::capture::{Capture, Seen};
use crate::hosts::{NET, PORT, TestNetwork, address, possible, wait_until};
use crate::runtime;

/// The kernel's first port for sockets. Those of offloaded connections are lower.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// Runs a test with a routed service without published ports, whose only task is on the first of two
/// hosts. It answers each connection once, with its source.
fn with_a_route(test: impl FnOnce(&mut TestNetwork)) {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(2);
    world.container(1, 11);
    let listener =
        world.inside("c11", || TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT))).expect("a port");
    std::thread::spawn(move || {
        while let Ok((mut stream, source)) = listener.accept() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            if lines.next().as_deref() == Some("GET / HTTP/1.1")
                && lines.any(|line| line.is_empty())
            {
                let _ = write!(stream, "HTTP/1.0 200 OK\r\n\r\n{source}");
            }
        }
    });
    let service = Arc::make_mut(world.orders.services.values_mut().next().expect("a service"));
    service.ports.clear();
    service.routing.insert("swarmctl.route.port".into(), PORT.to_string());
    service.routing.insert("swarmctl.route.path".into(), "/".into());
    world.set_backends(&[(1, 11)]);
    test(&mut world);
}

/// Sends a request through the second host, which must succeed.
fn is_offloaded(world: &TestNetwork) -> bool {
    let mut stream =
        world.inside("client", || TcpStream::connect((address(2), 80))).expect("connects");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("an option");
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    let source: SocketAddr =
        response.lines().last().and_then(|body| body.parse().ok()).expect(&response);
    assert_eq!(source.ip(), Ipv4Addr::new(10, 77, 0, 201), "the task sees its own host");
    source.port() < FIRST_EPHEMERAL_PORT
}

fn set_fast_open(world: &TestNetwork, host: &str, flags: u32) {
    let write = || std::fs::write("/proc/sys/net/ipv4/tcp_fastopen", flags.to_string());
    world.inside(host, write).expect("a setting");
}

#[test]
fn the_tasks_node_offloads_them_unless_the_other_has_no_fast_open() {
    with_a_route(|world| {
        wait_until("a connection is offloaded", || is_offloaded(world));
        set_fast_open(world, "h2", 0);
        assert!(!is_offloaded(world));
    });
}

#[test]
fn the_relay_takes_them_if_a_firewall_drops_syns_with_payload() {
    with_a_route(|world| {
        let rules = "table ip strict { chain pre { type filter hook prerouting priority -300; \
                     tcp flags syn ip length > 100 drop; }; }";
        world.output("h1", "nft", &[rules]);
        assert!(!is_offloaded(world));
    });
}

#[test]
fn a_relay_is_not_taken_for_the_task_on_a_host_where_all_listeners_use_fast_open() {
    with_a_route(|world| {
        set_fast_open(world, "h1", 0x603);
        // The setting applies to new listeners.
        world.orders.cluster.data_path_port += 1;
        // Tasks on internal networks are never offloaded to.
        world.orders.networks.values_mut().for_each(|network| network.internal = true);
        world.set_backends(&[(1, 11)]);
        assert!(!is_offloaded(world));
    });
}

#[test]
fn requests_for_a_task_on_an_encrypted_network_travel_in_wireguard() {
    with_a_route(|world| {
        world.encrypt(&Coverage { everything: false, networks: [NET].into() });
        let capture = Capture::start(world);
        wait_until("a connection is offloaded", || is_offloaded(world));
        set_fast_open(world, "h2", 0);
        assert!(!is_offloaded(world));
        assert_eq!(capture.finish(), [Seen::WireGuard]);
    });
}
