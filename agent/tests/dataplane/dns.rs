//! Name lookups from containers, and their forwarding to the host's server.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use crate::hosts::{TestNetwork, possible};
use crate::runtime;

const NXDOMAIN: u8 = 3;

fn question(name: &str) -> Vec<u8> {
    let mut question = vec![0x42, 0x42, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        question.push(u8::try_from(label.len()).expect("a label"));
        question.extend_from_slice(label.as_bytes());
    }
    question.extend_from_slice(&[0, 0, 1, 0, 1]);
    question
}

/// One DNS question of type A to the container's own server; the addresses, or the code.
pub fn lookup(world: &TestNetwork, from: &str, name: &str) -> Result<Vec<Ipv4Addr>, u8> {
    try_lookup(world, from, name).expect("an answer")
}

/// The same; `None` if no server answers.
pub fn try_lookup(
    world: &TestNetwork,
    from: &str,
    name: &str,
) -> Option<Result<Vec<Ipv4Addr>, u8>> {
    let question = question(name);
    let length = question.len();
    let answer = world.inside(from, move || {
        let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
        socket.set_read_timeout(Some(Duration::from_secs(5))).expect("a timeout");
        socket.send_to(&question, "127.0.0.11:53").expect("sent");
        let mut buffer = [0; 2048];
        let (length, from) = socket.recv_from(&mut buffer).ok()?;
        assert_eq!(from, "127.0.0.11:53".parse().expect("an address"));
        Some(buffer[..length].to_vec())
    })?;
    if answer[3] & 0x0f != 0 {
        return Some(Err(answer[3] & 0x0f));
    }
    let mut list: Vec<Ipv4Addr> = answer[length..]
        .chunks(16)
        .map(|record| Ipv4Addr::new(record[12], record[13], record[14], record[15]))
        .collect();
    list.sort();
    Some(Ok(list))
}

#[test]
fn a_container_whose_lookups_hang_does_not_fail_those_of_others() {
    if !possible() {
        return;
    }
    let runtime = runtime();
    let _inside = runtime.enter();
    let mut world = TestNetwork::new(1);
    world.container(1, 11);
    world.container(1, 12);
    std::fs::write(world.config(1).resolv_conf, "nameserver 192.0.2.100\n").expect("written");
    let server = world.inside("client", || UdpSocket::bind("192.0.2.100:53").expect("a port"));
    server.set_read_timeout(Some(Duration::from_secs(5))).expect("a timeout");
    let mut query = [0; 512];

    let crawler = world.inside("c11", || UdpSocket::bind("0.0.0.0:0").expect("a socket"));
    for _ in 0..512 {
        crawler.send_to(&question("slow.example"), "127.0.0.11:53").expect("sent");
        server.recv(&mut query).expect("forwarded");
    }
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let (length, from) = server.recv_from(&mut query).expect("forwarded");
            (query[2], query[3]) = (0x81, 0x80 | NXDOMAIN);
            server.send_to(&query[..length], from).expect("sent");
        });
        assert_eq!(lookup(&world, "c12", "other.example"), Err(NXDOMAIN));
    });
}
