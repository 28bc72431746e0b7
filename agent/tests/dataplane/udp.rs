//! Published UDP ports: many short-lived clients, long-lived ones, and planned changes.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use agent::dataplane::ingress::{NodeIdentity, dial};
use agent_core::net::relay::{RelayHeader, RelayMode};
use model::{Id, NodeId, TaskId};

use crate::hosts::{PORT, PUBLISHED, TestNetwork, address, possible, published, wait_until};
use crate::runtime;

/// Runs a test on two hosts with a container each, `c11` and `c12`. Neither serves yet.
fn on_two_hosts(test: impl FnOnce(&mut TestNetwork)) {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(2);
    world.container(1, 11);
    world.container(2, 12);
    test(&mut world);
}

pub fn bind(port: u16) -> UdpSocket {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).expect("a socket");
    socket.set_read_timeout(Some(Duration::from_secs(8))).expect("a timeout");
    socket
}

fn receive(socket: &UdpSocket) -> (Vec<u8>, SocketAddr) {
    let mut buffer = vec![0; 65_535];
    let (length, from) = socket.recv_from(&mut buffer).expect("a datagram");
    buffer.truncate(length);
    (buffer, from)
}

pub fn ask(socket: &UdpSocket, to: SocketAddr) -> String {
    socket.send_to(b"?", to).expect("sent");
    let (answer, from) = receive(socket);
    assert_eq!(from, to);
    String::from_utf8(answer).expect("text")
}

#[test]
fn short_lived_clients_do_not_use_up_the_ports_between_hosts() {
    on_two_hosts(|world| {
        world.serve(11);
        world.set_backends(&[(1, 11)]);
        let range = "/proc/sys/net/ipv4/ip_local_port_range";
        world.inside("h2", || std::fs::write(range, "40000 40099").expect("set"));
        world.inside("client", || {
            for port in 20_000..20_500 {
                assert_eq!(ask(&bind(port), published(2)), "c11 192.0.2.100");
            }
        });
        assert_eq!(world.ask("h2", published(2)).expect("TCP works"), "c11 192.0.2.2");
    });
}

/// As with SIP, NTP and WireGuard.
#[test]
fn a_client_that_sends_from_the_published_port_keeps_its_address() {
    on_two_hosts(|world| {
        world.serve(11);
        world.set_backends(&[(1, 11)]);
        let socket = world.inside("client", || bind(PUBLISHED));
        for host in [1, 2] {
            assert_eq!(ask(&socket, published(host)), "c11 192.0.2.100");
        }
    });
}

#[test]
fn clients_keep_their_tasks_when_the_data_plane_is_replaced() {
    on_two_hosts(|world| {
        world.serve(11);
        world.serve(12);
        world.set_backends(&[(1, 11), (2, 12)]);
        let mut clients: Vec<_> = world.inside("client", || (20_000..20_032).map(bind).collect());
        let before: Vec<_> = clients.iter().map(|client| ask(client, published(1))).collect();
        assert_eq!(before.iter().collect::<BTreeSet<_>>().len(), 2, "both tasks have clients");

        let successor = world.start_process(1, &["--take-over"]);
        let host = world.hosts.get_mut(&1).expect("the host");
        let mut old = std::mem::replace(&mut host.process, successor);
        wait_until("the old process ends", || old.try_wait().expect("a child").is_some());
        // In another order, so that taking turns cannot give the same result.
        clients.swap(0, 1);
        let mut after: Vec<_> = clients.iter().map(|client| ask(client, published(1))).collect();
        after.swap(0, 1);
        assert_eq!(after, before);
    });
}

#[test]
fn a_task_that_gets_no_new_requests_still_answers_its_last_ones() {
    on_two_hosts(|world| {
        let task = world.inside("c11", || bind(PORT));
        world.serve(12);
        for host in [1, 2] {
            let port = 20_000 + u16::from(host);
            let client = world.inside("client", || bind(port));
            world.set_backends(&[(1, 11)]);
            client.send_to(b"slow", published(host)).expect("sent");
            let (_, from) = receive(&task);
            assert_eq!(from, (address(100), port).into());

            world.set_backends(&[(2, 12)]);
            assert_eq!(ask(&client, published(host)), "c12 192.0.2.100");
            task.send_to(b"late", from).expect("sent");
            assert_eq!(receive(&client), (b"late".to_vec(), published(host)));
        }
    });
}

#[test]
fn datagrams_of_every_size_arrive_whole_and_in_order() {
    on_two_hosts(|world| {
        let task = world.inside("c11", || bind(PORT));
        world.set_backends(&[(1, 11)]);
        let datagrams = [0, 1, 1_472, 9_000, 65_507].map(|size| vec![size as u8; size]);
        for host in [1, 2] {
            let client = world.inside("client", || bind(0));
            for datagram in &datagrams {
                client.send_to(datagram, published(host)).expect("sent");
                let (arrived, from) = receive(&task);
                task.send_to(&arrived, from).expect("sent");
                assert!(receive(&client).0 == *datagram, "{} bytes", datagram.len());
            }
            for number in 0..100 {
                client.send_to(&[number], published(host)).expect("sent");
            }
            assert!((0..100).all(|number| receive(&task).0 == [number]));
        }
    });
}

#[test]
fn a_client_of_two_hosts_gets_each_reply_from_the_host_that_it_asked() {
    on_two_hosts(|world| {
        world.serve(11);
        world.set_backends(&[(1, 11)]);
        let socket = world.inside("client", || bind(0));
        for host in [1, 2, 1, 2] {
            assert_eq!(ask(&socket, published(host)), "c11 192.0.2.100");
        }
    });
}

#[test]
fn an_older_node_relays_one_client_on_each_connection() {
    on_two_hosts(|world| {
        world.serve(11);
        world.set_backends(&[(1, 11)]);
        let relay_key = world.orders.cluster.relay_key.clone().into_bytes();
        let header = RelayHeader {
            mode: RelayMode::Udp,
            client: ([198, 51, 100, 7], 5_353).into(),
            task: TaskId(Id(11)),
            port: PORT,
            node: NodeId(Id(1)),
            nonce: [0; 16],
        };
        let header = dial::signed(&NodeIdentity { relay_key, ..NodeIdentity::default() }, &header);
        let mut stream =
            world.inside("h2", || TcpStream::connect((address(1), 4_789)).expect("open"));
        stream.set_read_timeout(Some(Duration::from_secs(8))).expect("a timeout");
        stream.write_all(&[&header[..], b"\0\x01?"].concat()).expect("sent");
        let mut reply = [0; 19];
        stream.read_exact(&mut reply).expect("a status and a frame");
        assert_eq!(&reply, b"\0\0\x10c11 198.51.100.7");
    });
}
