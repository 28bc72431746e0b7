//! Against the kernel, each test in a network namespace of its own, with `nft` as the reader.

use std::collections::BTreeMap;
use std::net::{SocketAddrV4, TcpListener, TcpStream, UdpSocket};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::dataplane::kernel::test_namespace::{self, nft};

fn in_new_namespace(test: fn(ContainerRules)) {
    test_namespace::run(move || test(ContainerRules::open().expect("a socket")));
}

/// The table's sets and chains, whatever order they were created in.
fn listed() -> Vec<String> {
    let text = nft("list table ip swarmctl");
    let (_, body) = text.split_once('{').expect("a table");
    let mut objects: Vec<_> = body.split("\n\t}\n").map(|one| one.trim().to_owned()).collect();
    objects.sort();
    objects
}

fn address(number: u32) -> Ipv4Addr {
    Ipv4Addr::from(0x0a01_0000 + number)
}

fn table(services: impl IntoIterator<Item = (u32, std::ops::Range<u32>)>) -> VipTable {
    let services = services
        .into_iter()
        .map(|(vip, to)| (address(vip), std::sync::Arc::new(to.map(address).collect())));
    VipTable { services: services.collect(), ..VipTable::default() }
}

#[test]
fn the_table_is_the_one_that_nft_would_load() {
    in_new_namespace(|mut rules| {
        rules.load(table([(5, 10..12), (6, 12..13), (7, 0..0)])).expect("loads");
        let ours = listed();
        nft("flush ruleset
            table ip swarmctl {
              chain svc_0a010005 {
                dnat to numgen random mod 2 map { 0 : 10.1.0.10, 1 : 10.1.0.11 }
                dnat to 10.1.0.10
              }
              chain svc_0a010006 { dnat to 10.1.0.12; }
              chain dns {
                meta mark 0x530000 return
                udp dport 53 dnat to 127.0.0.11:5300
                tcp dport 53 dnat to 127.0.0.11:5300
              }
              map vips {
                type ipv4_addr : verdict
                elements = { 127.0.0.11 : goto dns, 10.1.0.5 : goto svc_0a010005, 10.1.0.6 : goto svc_0a010006 }
              }
              set live { type ipv4_addr; elements = { 10.1.0.5, 10.1.0.6 }; }
              set dead { type ipv4_addr; elements = { 10.1.0.7 }; }
              set held { type ipv4_addr; }
              chain hold {
                type filter hook input priority 101; policy accept;
                tcp flags == rst | ack tcp sequence 0 ip saddr @held drop
              }
              chain output {
                type nat hook output priority -105; policy accept;
                ip daddr vmap @vips
              }
              chain refuse {
                type filter hook output priority 0; policy accept;
                ip daddr @dead meta l4proto tcp reject with tcp reset
                ip daddr @dead reject with icmp type port-unreachable
                ip daddr @live drop
              }
              chain prerouting {
                type nat hook prerouting priority -105; policy accept;
                ip daddr vmap @vips
              }
              chain refuse_forward {
                type filter hook forward priority 0; policy accept;
                ip daddr @dead meta l4proto tcp reject with tcp reset
                ip daddr @dead reject with icmp type port-unreachable
                ip daddr @live drop
              }
            }
            ");
        assert_eq!(ours, listed());
    });
}

#[test]
fn an_update_gives_the_same_table_as_a_replacement() {
    in_new_namespace(|mut rules| {
        let mut random = StdRng::seed_from_u64(1);
        let mut old = VipTable::default();
        rules.load(old.clone()).expect("loads");
        for _ in 0..25 {
            let services: BTreeMap<_, _> = (0..8)
                .map(|_| (random.random_range(1..9), 20..random.random_range(20..24)))
                .collect();
            let mut new = table(services);
            new.held = new.services.keys().take(random.random_range(0..3)).copied().collect();
            let proxied = new.services.keys().take(random.random_range(0..3));
            new.proxied =
                proxied.map(|vip| (SocketAddrV4::new(*vip, 80), Default::default())).collect();
            new.proxy = (!new.proxied.is_empty()).then_some(SocketAddrV4::new(DNS_ADDRESS, 40_000));
            rules.update(&old, &new).expect("updates");
            let updated = listed();
            rules.loaded = None;
            rules.load(new.clone()).expect("loads");
            assert_eq!(updated, listed(), "from {old:?}");
            old = new;
        }
    });
}

#[test]
fn connection_to_a_held_address_waits_for_a_task_that_listens() {
    in_new_namespace(|mut rules| {
        let vip = std::net::SocketAddr::from((address(5), 80));
        let mut load = |tasks: &[u8], is_held: bool| {
            let tasks = tasks.iter().map(|last| Ipv4Addr::new(127, 0, 0, *last)).collect();
            let services = [(address(5), std::sync::Arc::new(tasks))].into();
            let held = is_held.then_some(address(5)).into_iter().collect();
            rules.load(VipTable { services, held, ..VipTable::default() }).expect("loads");
        };
        let failure = |limit| TcpStream::connect_timeout(&vip, limit).expect_err("closed").kind();
        for tasks in [&[][..], &[2]] {
            load(tasks, false);
            assert_eq!(failure(Duration::from_secs(10)), io::ErrorKind::ConnectionRefused);
            load(tasks, true);
            assert_eq!(failure(Duration::from_millis(20)), io::ErrorKind::TimedOut);
        }
        let caller = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None)
            .expect("a socket");
        caller.connect_timeout(&vip.into(), Duration::from_millis(20)).expect_err("still waits");
        let _listener = TcpListener::bind("127.0.0.3:80").expect("listens");
        load(&[3], true);
        caller.set_write_timeout(Some(Duration::from_secs(10))).expect("set");
        caller.send(b"?").expect("reaches the next task");
    });
}

#[test]
fn a_large_table_that_was_flushed_is_restored_by_the_next_change() {
    in_new_namespace(|mut rules| {
        let large = |end| table((1..400).map(|vip| (vip, 500..end)).chain([(400, 1000..11_000)]));
        rules.load(large(502)).expect("loads");
        nft("flush ruleset");
        rules.load(large(503)).expect("loads");
        let text = listed().concat();
        assert_eq!(text.matches("random mod 3 ").count(), 399);
        assert!(text.contains(&format!("9999 : {}", address(10_999))));
    });
}

#[test]
fn a_resync_replaces_the_table_only_after_a_change_by_another_program() {
    in_new_namespace(|mut rules| {
        let generation = |rules: &ContainerRules| Generation::current(&rules.socket).expect("read");
        let resync = |rules: &mut ContainerRules, end| {
            rules.distrust();
            rules.load(table([(5, 10..end)])).expect("loads");
        };
        resync(&mut rules, 12);
        resync(&mut rules, 13);
        let (intact, before) = (listed(), generation(&rules));
        resync(&mut rules, 13);
        assert_eq!(generation(&rules), before);

        nft("flush chain ip swarmctl output");
        rules.load(table([(5, 10..12)])).expect("loads");
        resync(&mut rules, 13);
        assert_eq!(listed(), intact);
    });
}

#[test]
fn no_packet_misses_its_translation_while_the_backends_change() {
    in_new_namespace(|mut rules| {
        // Dropped packets leave no conntrack entry, so each one is translated anew.
        nft("table ip test {
              chain output {
                type filter hook output priority -1;
                ip daddr 10.1.0.5 counter drop
                ip daddr 10.1.0.0/24 counter drop
              }
            }");
        rules.load(table([(5, 10..12)])).expect("loads");
        let socket = UdpSocket::bind("0.0.0.0:0").expect("a socket");
        std::thread::scope(|scope| {
            let changes = scope.spawn(|| {
                for end in (12..15).cycle().take(3_000) {
                    rules.load(table([(5, 10..end)])).expect("loads");
                }
            });
            while !changes.is_finished() {
                socket.send_to(b"?", (address(5), 9)).expect_err("dropped");
            }
        });
        let counters = nft("list chain ip test output");
        assert!(counters.contains("10.1.0.5 counter packets 0 "), "{counters}");
        assert!(!counters.contains("/24 counter packets 0 "), "{counters}");
    });
}
