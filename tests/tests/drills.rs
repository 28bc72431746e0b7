//! Runs the recovery drills of the manual on one cluster, with its own commands in order.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

/// Long enough for anything that should take seconds, on two busy cores.
const SOON: Duration = Duration::from_secs(60);

const HOSTS: [&str; 4] = ["m1", "m2", "m3", "w1"];

const PAGES: [&str; 2] =
    [include_str!("../../docs/guides/hosts.md"), include_str!("../../docs/guides/managers.md")];

/// A section of a page, which is read from its beginning to its end.
struct Section(String);

impl Section {
    fn named(heading: &str) -> Section {
        let line = format!("\n## {heading}\n");
        let (_, rest) = PAGES.iter().find_map(|it| it.split_once(&line)).expect("the section");
        Section(rest.split("\n## ").next().unwrap_or_default().to_owned())
    }

    /// Advances to a command, which is on a line of its own or between backticks, and runs it on a
    /// host, as root would type it there. `filled` has values for the upper-case placeholders.
    #[track_caller]
    fn run(&mut self, on: (&TestCluster, &str), command: &str, filled: &[(&str, &str)]) -> String {
        let quoted = self.0.find(&format!("`{command}`"));
        let at = self.0.find(&format!("\n{command}\n")).into_iter().chain(quoted).min();
        let at = at.unwrap_or_else(|| panic!("the page does not go on with `{command}`"));
        self.0.drain(..=at);
        let mut line = command.to_owned();
        for (word, meant) in filled {
            line = line.replace(word, meant);
        }
        run(on, &line)
    }
}

/// Runs a line on a host, in a directory of its own. There is no systemd, so its actions on the
/// agent are emulated.
#[track_caller]
fn run((cluster, host): (&TestCluster, &str), line: &str) -> String {
    println!("{host}# {line}");
    let said = match line {
        "systemctl stop swarmctl-agent" => cluster.exec(host, &["sh", "-c", STOP]),
        "systemctl start swarmctl-agent" => cluster.run(&["restart", "agent", host]),
        _ => cluster.exec(host, &["sh", "-c", &format!("cd /var && ({line}) 2>&1")]),
    };
    println!("{said}");
    said
}

/// Stops the agent but not its data plane.
const STOP: &str = "for pid in $(pidof agent); do grep -qz '^dataplane$' /proc/$pid/cmdline || main=$pid; done; \
                    kill $main; tail --pid=$main -f /dev/null";

/// The line for other hosts that `swarmctl token` has printed.
fn join_line(said: &str) -> &str {
    said.lines().find(|line| line.contains("swarmctl join")).expect("the line").trim()
}

/// The service's containers on hosts.
fn containers<const N: usize>(cluster: &TestCluster, hosts: [&str; N]) -> [String; N] {
    let filter = "label=com.docker.swarm.service.name=web";
    let arguments = ["ps", "-q", "--no-trunc", "--filter", filter];
    hosts.map(|host| cluster.engine(host, &arguments).expect("containers"))
}

/// Waits until a manager knows exactly these nodes, all well, and a task of the service on each.
#[track_caller]
fn well(cluster: &TestCluster, asked: &str, managers: &[&str], workers: &[&str]) {
    let all = managers.len() + workers.len();
    eventually(&format!("{managers:?} and {workers:?} are well"), SOON, || {
        let format = "{{.Hostname}} {{.Status}} {{.ManagerStatus}}";
        let text = cluster.docker(asked, &["node", "ls", "--format", format])?;
        let nodes: BTreeMap<&str, &str> =
            text.lines().filter_map(|line| line.split_once(' ')).collect();
        let is = |host: &str, wanted: &[&str]| {
            nodes.get(host).is_some_and(|is| wanted.contains(&is.trim()))
        };
        ensure!(managers.iter().all(|m| is(m, &["Ready Leader", "Ready Reachable"])), "{text}");
        ensure!(workers.iter().all(|w| is(w, &["Ready"])) && nodes.len() == all, "{text}");
        let running = cluster.running(asked, "web")?;
        ensure!(running.len() == all, "{running:?}");
        for host in managers.iter().chain(workers) {
            cluster.swarmctl(asked, &["explain", "node", host])?;
        }
        Ok(())
    });
}

fn leader(cluster: &TestCluster) -> Result<&'static str> {
    let format = "{{.Hostname}} {{.ManagerStatus}}";
    let nodes = cluster.docker("m1", &["node", "ls", "--format", format])?;
    let leads = |host: &&str| nodes.lines().any(|line| line == format!("{host} Leader"));
    HOSTS.into_iter().find(leads).with_context(|| nodes.clone())
}

/// Gives a host another address.
fn readdress(cluster: &TestCluster, host: &str) -> String {
    let show = "ip -4 -o addr show dev eth0 | sed 's/.* inet //; s/[/].*//'";
    let old: Ipv4Addr = cluster.exec(host, &["sh", "-c", show]).parse().expect("an address");
    let mut octets = old.octets();
    octets[3] += 20;
    let new = Ipv4Addr::from(octets).to_string();
    run((cluster, host), &format!("ip addr flush dev eth0; ip addr add {new}/24 brd + dev eth0"));
    new
}

/// A failure, the documented recovery, and a healthy cluster afterwards.
type Drill = fn(&TestCluster);

mod on_real_hosts {
    use super::*;

    #[test]
    fn the_operations_page_does_what_it_says() {
        let cluster = TestCluster::up("drills", 3, 1);
        cluster.load_probe();
        let create = ["service", "create", "--detach", "--name", "web", "--mode", "global"];
        cluster.docker("m1", &[&create[..], &[PROBE, "sleep"]].concat()).expect("create");
        well(&cluster, "m1", &["m1", "m2", "m3"], &["w1"]);
        let drills: [(&str, Drill); 7] = [
            ("saved disk", saved_disk),
            ("lost disk", lost_disk),
            ("rotated authority", rotated_authority),
            ("changed address", changed_address),
            ("changed addresses", changed_addresses),
            ("lost majority", lost_majority),
            ("lost majority with autolock", lost_majority_with_autolock),
        ];
        for (name, drill) in drills {
            let began = std::time::Instant::now();
            drill(&cluster);
            println!("== {name}: {:.1} s", began.elapsed().as_secs_f32());
        }
    }

    fn saved_disk(cluster: &TestCluster) {
        let before = containers(cluster, HOSTS);
        let (mut page, m2) = (Section::named("Backup"), (cluster, "m2"));
        for number in 0..5 {
            run((cluster, "m1"), &format!("swarmctl config create before{number} /etc/hostname"));
        }
        page.run(m2, "swarmctl backup --disk m2.tar.gz", &[]);
        assert_eq!(run(m2, "stat -c %a m2.tar.gz"), "600");
        for number in 0..5 {
            run((cluster, "m1"), &format!("swarmctl config create after{number} /etc/hostname"));
        }
        page.run(m2, "systemctl stop swarmctl-agent", &[]);
        page.run(m2, "rm -rf /var/lib/swarmctl/manager", &[]);
        page.run(m2, "tar -C /var/lib -xzf m2.tar.gz", &[]);
        page.run(m2, "systemctl start swarmctl-agent", &[]);
        well(cluster, "m1", &["m1", "m2", "m3"], &["w1"]);
        eventually("m2 has everything", SOON, || {
            let configs = cluster.swarmctl("m2", &["config", "ls", "-q"])?;
            ensure!(configs.lines().count() == 10, "{configs}");
            Ok(())
        });
        assert_eq!(containers(cluster, HOSTS), before, "no container was restarted");
    }

    fn lost_disk(cluster: &TestCluster) {
        let others = ["m1", "m2", "w1"];
        let before = containers(cluster, others);
        cluster.run(&["kill", "m3"]);
        let disk = format!("/var/lib/swarmctl-lab/{}/m3/var/lib/swarmctl", cluster.name());
        std::fs::remove_dir_all(disk).expect("the disk is lost");
        eventually("m3 is down", SOON, || {
            let format = "{{.Hostname}} {{.Status}}";
            let nodes = cluster.docker("m1", &["node", "ls", "--format", format])?;
            ensure!(nodes.lines().any(|line| line == "m3 Down"), "{nodes}");
            Ok(())
        });
        cluster.run(&["start", "m3"]);
        eventually("its agent answers", SOON, || cluster.docker("m3", &["version"]));
        let (mut page, m1) = (Section::named("Losing managers"), (cluster, "m1"));
        page.run(m1, "swarmctl node demote m3", &[]);
        page.run(m1, "swarmctl node rm m3", &[]);
        let said = page.run(m1, "swarmctl token manager", &[]);
        run((cluster, "m3"), join_line(&said));
        well(cluster, "m1", &["m1", "m2", "m3"], &["w1"]);
        assert_eq!(containers(cluster, others), before, "no container was restarted");
    }

    fn rotated_authority(cluster: &TestCluster) {
        let others = ["m1", "m2", "m3"];
        let before = containers(cluster, others);
        let (mut page, m1) = (Section::named("Certificates"), (cluster, "m1"));
        cluster.run(&["kill", "w1"]);
        run(m1, "swarmctl ca --rotate --detach");
        eventually("only w1 is waited for", SOON, || {
            let format = "{{.Hostname}} {{.Status}} {{.TLSStatus}}";
            let nodes = cluster.docker("m1", &["node", "ls", "--format", format])?;
            let behind: Vec<&str> = nodes.lines().filter(|n| !n.ends_with(" Ready")).collect();
            ensure!(behind == ["w1 Down Needs Rotation"], "{nodes}");
            Ok(())
        });
        let old_root = run(m1, "swarmctl ca");
        page.run(m1, "swarmctl node rm NAME", &[("NAME", "w1")]);
        eventually("the old authority is dropped", SOON, || {
            ensure!(cluster.swarmctl("m1", &["ca"])?.trim() != old_root, "not yet");
            Ok(())
        });
        cluster.run(&["start", "w1"]);
        cluster.wait_until_resumed("w1");
        page.run((cluster, "w1"), "swarmctl leave --force", &[]);
        let said = run(m1, "swarmctl token worker");
        run((cluster, "w1"), join_line(&said));
        well(cluster, "m1", &["m1", "m2", "m3"], &["w1"]);
        assert_eq!(containers(cluster, others), before, "no container was restarted");
    }

    fn changed_address(cluster: &TestCluster) {
        let before = containers(cluster, HOSTS);
        for host in ["w1", "m2"] {
            let new = readdress(cluster, host);
            eventually("the leader knows the new address", SOON, || {
                let format = "{{.Status.Addr}}";
                let shown = cluster.docker("m1", &["node", "inspect", "--format", format, host])?;
                ensure!(shown.trim() == new, "{shown}");
                Ok(())
            });
        }
        well(cluster, "m1", &["m1", "m2", "m3"], &["w1"]);
        assert_eq!(containers(cluster, HOSTS), before, "no container was restarted");
    }

    fn changed_addresses(cluster: &TestCluster) {
        let mut page = Section::named("When a host's address changes");
        let newest = leader(cluster).expect("a leader");
        let before = containers(cluster, [newest]);
        let new: BTreeMap<&str, String> =
            HOSTS.into_iter().map(|host| (host, readdress(cluster, host))).collect();
        let force = "swarmctl init --force-new-cluster --advertise-addr NEW";
        page.run((cluster, newest), force, &[("NEW", &new[newest])]);
        let mut page = Section::named("Losing managers");
        let said = page.run((cluster, newest), "swarmctl token worker", &[]);
        for host in HOSTS.into_iter().filter(|host| *host != newest) {
            run((cluster, host), join_line(&said));
        }
        well(cluster, newest, &["m1", "m2", "m3"], &["w1"]);
        // The others may have counted as lost for a moment.
        assert_eq!(containers(cluster, [newest]), before, "no container was restarted");
    }

    fn lost_majority(cluster: &TestCluster) {
        let (stay, m1) = (["m1", "w1"], (cluster, "m1"));
        let before = containers(cluster, stay);
        let mut page = Section::named("Losing managers");
        cluster.run(&["kill", "m2", "m3"]);
        page.run(m1, "swarmctl init --force-new-cluster", &[]);
        page.run(m1, "swarmctl node demote m2 m3", &[]);
        page.run(m1, "swarmctl node rm m2 m3", &[]);
        page.run(m1, "swarmctl node promote w1 w2", &[(" w2", "")]);
        well(cluster, "m1", &["m1", "w1"], &[]);
        assert_eq!(containers(cluster, stay), before, "no container was restarted");

        cluster.run(&["start", "m2", "m3"]);
        let said = page.run(m1, "swarmctl token manager", &[]);
        for host in ["m2", "m3"] {
            eventually("a host that was removed leaves by itself", SOON, || {
                // An agent also says "inactive" before it has loaded its membership.
                let gone = ["exec", host, "test", "!", "-e", "/var/lib/swarmctl/ledger/node.json"];
                ensure!(cluster.output(&gone).status.success(), "it is still a member");
                let state =
                    cluster.docker(host, &["info", "--format", "{{.Swarm.LocalNodeState}}"])?;
                ensure!(state.trim() == "inactive", "{state}");
                Ok(())
            });
            run((cluster, host), join_line(&said));
        }
        run(m1, "swarmctl node demote w1");
        // It is listed as a worker at once, but the next drill counts the voters.
        eventually("the manager of w1 has ended", SOON, || {
            let left = cluster.exec("w1", &["sh", "-c", "pidof orchestrator || true"]);
            ensure!(left.is_empty(), "process {left}");
            Ok(())
        });
        well(cluster, "m1", &["m1", "m2", "m3"], &["w1"]);
        assert_eq!(containers(cluster, stay), before, "no container was restarted");
    }

    fn lost_majority_with_autolock(cluster: &TestCluster) {
        let stay = ["m1", "w1"];
        let before = containers(cluster, stay);
        let m1 = (cluster, "m1");
        let said = Section::named("Autolock").run(m1, "swarmctl autolock on", &[]);
        let key = said.lines().find(|line| line.trim().starts_with("SWMKEY-1-")).expect("the key");
        let unlock = format!("echo {} | swarmctl unlock", key.trim());
        eventually("m1 is locked on its disk", SOON, || {
            let file = cluster.exec("m1", &["cat", "/var/lib/swarmctl/manager/data-key.json"]);
            ensure!(file.contains("\"wrapped\":true"), "not yet");
            Ok(())
        });
        let mut page = Section::named("Losing managers");
        let force = "swarmctl init --force-new-cluster";
        // Nothing is lost yet.
        run(m1, force);
        let refused = run(m1, &format!("{unlock} || true"));
        assert!(refused.contains("3 of 3 managers answer"), "{refused}");
        eventually("m1 takes part again", SOON, || {
            let _ = run(m1, &format!("{unlock} || true"));
            cluster.swarmctl("m1", &["node", "ls"])
        });

        cluster.run(&["kill", "m2", "m3"]);
        let said = page.run(m1, force, &[]);
        assert!(said.contains("swarmctl unlock"), "{said}");
        run(m1, &unlock);
        page.run(m1, "swarmctl node demote m2 m3", &[]);
        page.run(m1, "swarmctl node rm m2 m3", &[]);
        page.run(m1, "swarmctl node promote w1 w2", &[(" w2", "")]);
        well(cluster, "m1", &["m1", "w1"], &[]);
        assert_eq!(containers(cluster, stay), before, "no container was restarted");
    }
}
