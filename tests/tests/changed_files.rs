//! A config's file changes, as users change it: containers have the new text, the old one after a
//! rollback, and nothing is left over. Templates are expanded for each task.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

/// Long enough for anything that should take seconds, on two busy cores.
const SOON: Duration = Duration::from_secs(60);

const STACK: &str = "\
services:
  web:
    image: PROBE
    command: [serve, --port, '8000']
    environment: {COLOUR: red}
    configs: [{source: site, target: /etc/site}, {source: task, target: /etc/task}]
    secrets: [word]
    stop_grace_period: 1s
    deploy: {replicas: 2, labels: {tier: front}, update_config: {parallelism: 0, monitor: 1s}}
configs:
  site: {file: site.txt}
  task: {file: task.txt, template_driver: golang}
secrets:
  word: {file: word.txt}
";

const TEMPLATE: &str = "\
{{.Service.Name}} {{.Task.Slot}} {{.Node.Hostname}} {{.Service.Labels.tier}} {{env \"COLOUR\"}}
{{if eq .Task.Slot \"1\"}}first{{else}}other{{end}} {{secret \"word\" | printf \"<%s>\"}}";

/// The content of a file in each task's container, by slot.
fn texts(cluster: &TestCluster, path: &str) -> Vec<String> {
    let mut tasks = cluster.running("m1", "shop_web").expect("tasks");
    tasks.sort();
    assert_eq!(tasks.len(), 2, "{tasks:?}");
    let cat = |(task, _): &(String, String)| {
        cluster.swarmctl("m1", &["exec", task, "/bin/probe", "cat", path]).expect("it is there")
    };
    tasks.iter().map(cat).collect()
}

fn configs(cluster: &TestCluster) -> BTreeSet<String> {
    let listed = cluster.docker("m1", &["config", "ls", "--format", "{{.Name}}"]).expect("a list");
    listed.lines().map(str::to_owned).collect()
}

fn write(directory: &Path, name: &str, text: &str) -> String {
    let path = directory.join(name);
    std::fs::write(&path, text).expect("a file");
    path.display().to_string()
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn a_changed_config_reaches_the_containers_and_goes_back() {
        let directory = tempfile::tempdir().expect("a directory");
        let directory = directory.path();
        let cluster = TestCluster::up("files", 1, 1);
        cluster.load_probe();
        write(directory, "site.txt", "one");
        write(directory, "word.txt", "open sesame");
        write(directory, "task.txt", TEMPLATE);
        let file = write(directory, "compose.yml", &STACK.replace("PROBE", PROBE));
        let deploy = ["deploy", "shop", "--prune=all", "-c", &file];
        cluster.swarmctl("m1", &deploy).expect("it deploys");
        assert_eq!(texts(&cluster, "/etc/site"), ["one", "one"]);
        let mut nodes = BTreeSet::new();
        for (slot, text) in (1..).zip(texts(&cluster, "/etc/task")) {
            let words: Vec<&str> = text.split_whitespace().collect();
            let place = if slot == 1 { "first" } else { "other" };
            let slot = slot.to_string();
            nodes.insert(words[2].to_owned());
            let rest = [&words[..2], &words[3..]].concat();
            assert_eq!(rest, ["shop_web", &slot, "front", "red", place, "<open", "sesame>"]);
        }
        assert_eq!(nodes, BTreeSet::from(["m1".to_owned(), "w1".to_owned()]));

        write(directory, "site.txt", "two");
        let plan = cluster.swarmctl("m1", &[&deploy[..], &["--plan"]].concat()).expect("a plan");
        assert!(plan.contains("config shop_site: new version"), "{plan}");
        assert!(plan.contains("replaces shop_web.1 on "), "{plan}");
        cluster.swarmctl("m1", &deploy).expect("it deploys");
        assert_eq!(texts(&cluster, "/etc/site"), ["two", "two"]);
        cluster.swarmctl("m1", &["stack", "rollback", "shop"]).expect("it goes back");
        assert_eq!(texts(&cluster, "/etc/site"), ["one", "one"]);

        let other = "services: {other: {image: PROBE, command: [serve, --port, '8000']}}\n";
        write(directory, "compose.yml", &other.replace("PROBE", PROBE));
        cluster
            .swarmctl("m1", &[&deploy[..], &["--verify=0s"]].concat())
            .expect("what the file does not have goes");
        eventually("no config is left", SOON, || {
            let left = configs(&cluster);
            ensure!(left.is_empty(), "{left:?}");
            Ok(())
        });
    }
}
