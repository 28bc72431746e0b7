//! The leader's part of the WireGuard mesh for test hosts, and routers with NAT.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use agent::dataplane::Networking;
use model::wire::mesh::{Coverage, MeshMember, MeshOrder, MeshPath, MeshPhase, MeshReport};

use super::{TestNetwork, node, run, wait_until};

/// The hosts that relay.
const MANAGERS: [u8; 2] = [1, 2];

pub fn mesh_address(host: u8) -> Ipv4Addr {
    Ipv4Addr::new(241, 0, 0, host)
}

impl TestNetwork {
    /// Takes the steps by which a leader turns encryption on.
    pub fn encrypt(&mut self, coverage: &Coverage) {
        self.step(|order| order.phase = MeshPhase::Checking);
        self.step(|order| {
            drop_old_keys(order);
            order.encrypted = coverage.clone();
        });
        self.step(|order| order.enforced = coverage.clone());
    }

    pub fn rotate(&mut self) {
        self.step(|order| order.phase = MeshPhase::Rotating);
        self.step(drop_old_keys);
    }

    /// Orders a step, and passes the hosts' keys on until all have acknowledged it.
    pub fn step(&mut self, change: impl FnOnce(&mut MeshOrder)) {
        let order = self.orders.cluster.mesh.get_or_insert_default();
        change(order);
        order.step += 1;
        let order = order.clone();
        self.publish_orders();
        wait_until(&format!("all acknowledge {order:?}"), || {
            let is_done = self.hosts.keys().all(|host| self.report(*host).step == order.step);
            let members = self.hosts.keys().map(|host| (node(*host), self.member(*host))).collect();
            if self.orders.mesh != members {
                self.orders.mesh = members;
                self.publish_orders();
            }
            is_done
        });
    }

    pub fn report(&self, host: u8) -> MeshReport {
        self.hosts[&host].data_plane.mesh().borrow().clone().unwrap_or_default()
    }

    pub fn path(&self, from: u8, to: u8) -> MeshPath {
        let paths =
            tokio::runtime::Handle::current().block_on(self.hosts[&from].data_plane.mesh_paths());
        paths.into_iter().flatten().find(|it| it.hostname == format!("h{to}")).unwrap_or_default()
    }

    /// Puts hosts at 192.168.1.2 and up behind a router at 192.0.2.`last`, which translates by `rule`.
    pub fn hide(&mut self, hosts: &[u8], last: u8, rule: &str) {
        let router = format!("r{last}");
        self.plug(&router, last);
        self.ip(&router, "link add lan up type bridge");
        self.ip(&router, "addr add 192.168.1.1/24 dev lan");
        self.inside(&router, || std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")).expect("set");
        self.nft(&router, &format!(
            "table ip router {{ chain post {{ type nat hook postrouting priority 100; oifname eth0 {rule}; }}; \
             chain input {{ type filter hook input priority 0; iifname eth0 drop; }}; }}"
        ));
        for (host, last) in hosts.iter().zip(2..) {
            let (name, address) = (format!("h{host}"), IpAddr::from([192, 168, 1, last]));
            self.ip("sw", &format!("link set p{host} netns {}", self.name(&router)));
            self.ip(&router, &format!("link set p{host} master lan up"));
            self.ip(&name, "addr flush dev eth0");
            self.ip(&name, &format!("addr add {address}/24 dev eth0"));
            self.ip(&name, "route add default via 192.168.1.1");
            self.private.insert(*host, address);
            self.hosts[host].data_plane.start(self.config(*host));
        }
    }

    pub fn nft(&self, name: &str, command: &str) {
        run("ip", &["netns", "exec", &self.name(name), "nft", command]);
    }

    fn member(&self, host: u8) -> Arc<MeshMember> {
        Arc::new(MeshMember {
            hostname: format!("h{host}"),
            address: mesh_address(host),
            host: self.own_address(host),
            keys: self.report(host).keys,
            is_relay: MANAGERS.contains(&host),
            alive: true,
        })
    }
}

fn drop_old_keys(order: &mut MeshOrder) {
    (order.phase, order.generation) = (MeshPhase::Steady, order.generation.next());
}
