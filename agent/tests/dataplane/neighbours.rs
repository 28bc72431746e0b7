//! Other programs change the host's network while the data plane runs.

use crate::hosts::{NET, ask_again, published, wait_until};
use crate::offload::{ANSWER, connect_offloaded, iptables, on_two_hosts};
use crate::udp;

#[test]
fn deleted_kernel_state_returns_before_the_periodic_pass() {
    on_two_hosts(|world, runtime| {
        let bridge = agent_core::net::overlay::bridge_name(NET);
        let tunnel = format!("ov{}", &bridge[2..]);
        let entries = format!("bridge fdb show dev {tunnel} | grep dst | sort");
        let filter = format!("/proc/sys/net/ipv4/conf/{bridge}/rp_filter");
        for (show, damage) in [
            ("ip rule", "ip rule del pref 100; ip rule del pref 101"),
            ("ip route show table 4242", "ip route flush table 4242"),
            ("ip route show table 4243", "ip route flush table 4243"),
            ("cat /proc/sys/net/ipv4/ip_forward", "echo 0 >/proc/sys/net/ipv4/ip_forward"),
            ("nft list chain ip swarmctl pre", "nft flush chain ip swarmctl pre"),
            (&format!("cat {filter}"), &format!("echo 1 >{filter}")),
            ("nft list tables | sort", "nft delete table ip swarmctl-offload"),
            (
                &format!("ip neigh show dev {bridge} | sort"),
                &*format!("ip neigh flush dev {bridge} nud permanent"),
            ),
            (
                &entries,
                &format!("bridge fdb del $({entries} | tail -n 1 | cut -c-17) dev {tunnel} self"),
            ),
        ] {
            let run = |script| world.output("h2", "sh", &["-c", script]);
            let before = run(show);
            assert!(!before.is_empty(), "{show}");
            run(damage);
            wait_until(damage, || run(show) == before);
        }
        connect_offloaded(world, runtime, 2);
    });
}

#[test]
fn published_ports_work_with_the_settings_of_tailscale() {
    on_two_hosts(|world, runtime| {
        for host in ["h1", "h2"] {
            world.ip(host, "route add default via 192.0.2.100");
            world.output(host, "sh", &["-c", "echo 1 >/proc/sys/net/ipv4/conf/all/src_valid_mark"]);
            for rule in [
                "OUTPUT -m conntrack --ctstate NEW -m mark ! --mark 0/0xff0000 -j CONNMARK --save-mark",
                "PREROUTING -m conntrack --ctstate ESTABLISHED,RELATED -m connmark ! --mark 0/0xff0000 -j CONNMARK --restore-mark",
            ] {
                iptables(
                    world,
                    host,
                    &format!("-t mangle -I {rule} --nfmask 0xff0000 --ctmask 0xff0000"),
                );
            }
        }
        for host in [1, 2] {
            assert_eq!(
                ask_again(&mut connect_offloaded(world, runtime, host)).expect("served"),
                ANSWER
            );
            assert!(
                world
                    .inside("client", || udp::ask(&udp::bind(0), published(host)))
                    .starts_with("c11")
            );
        }
    });
}
