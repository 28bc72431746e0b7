//! The commands of every day: `events --since`, `stats`, `edit`, and views that follow the cluster.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use crate::world::{TestCluster, lines};

const CREATE: &str = "service create --name web --replicas 2 --verify 0s demo/web:1";

/// A command that keeps running.
struct Follower {
    _child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Follower {
    fn start(world: &TestCluster, line: &str) -> Follower {
        let mut command = Command::new(env!("CARGO_BIN_EXE_swarmctl"));
        command
            .args(["-H", &world.host()])
            .args(line.split(' '))
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        let mut child = command.spawn().expect("it starts");
        Follower {
            output: BufReader::new(child.stdout.take().expect("piped")).lines(),
            _child: child,
        }
    }

    async fn expect(&mut self, text: &str) {
        let found = async {
            while !self.output.next_line().await.expect("text").expect("more").contains(text) {}
        };
        tokio::time::timeout(Duration::from_secs(60), found).await.expect(text);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_since_a_time_have_the_tasks_of_all_hosts_and_end() {
    let world = TestCluster::start(1);
    world.ok(CREATE).await;
    let out = world.ok("events --since 2020-01-01").await;
    assert!(lines(&out)[0].ends_with("info service web created"), "{out}");
    assert!(out.contains("started on m1") && out.contains("started on w1"), "{out}");
    assert_eq!(world.ok("events --node w1 --kind task --format {{.Action}}").await, "started\n");
    assert_eq!(world.run("events --level error").await.err, "No events.\n");
    assert_eq!(world.run("events --follow --filter type=node").await.code, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_events_and_top_follow_a_service_that_is_scaled() {
    let world = TestCluster::start(1);
    world.ok(CREATE).await;
    let [mut list, mut events, mut top] =
        ["service ls -w", "events --follow", "top"].map(|line| Follower::start(&world, line));
    list.expect("2/2").await;
    events.expect("web created").await;
    // `top` prints only changes, so one shows that it is connected.
    let changes = async {
        for number in 0..u32::MAX {
            world
                .ok(&format!("service create -d --replicas 0 --name idle{number} demo/web:1"))
                .await;
        }
    };
    tokio::select! {
        () = top.expect("service idle") => {}
        () = changes => {}
    }
    world.ok("scale --detach web=4").await;
    list.expect("4/4").await;
    events.expect("web updated: replicas 2 -> 4").await;
    top.expect("service web 4/4").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stats_show_what_is_used_reserved_and_available() {
    let world = TestCluster::start(1);
    world.ok(&CREATE.replace("--name", "--reserve-cpu 0.5 --limit-memory 128M --name")).await;
    let out = world.ok("stats").await;
    assert_eq!(lines(&out)[1], "m1 1.00/0.5/2 1.0G/-/8.0G 0/0 0/0 0/1.0T");
    assert_eq!(lines(&out)[5], "web 0.50/1/- 128M/-/256M 0/0 0/0");
    let out = world.ok("stats web").await;
    assert!(out.contains("web.2") && out.contains("LAST HOUR"), "{out}");
    assert!(out.lines().all(|line| line.chars().count() <= 80), "{out}");
    assert!(world.ok("top --once").await.contains("128M/-/256M"));
}

#[tokio::test(flavor = "multi_thread")]
async fn edit_applies_what_was_saved_and_keeps_what_it_refuses() {
    let world = TestCluster::start(1);
    world.ok(CREATE).await;
    let folder = world.folder.path().display().to_string();
    let edit = async |name: &str, editor: &str| {
        world
            .with_input(&["edit", "--detach", name], "", &[("VISUAL", editor), ("TMPDIR", &folder)])
            .await
    };
    for name in ["web", "w1", "cluster"] {
        assert_eq!(edit(name, "true").await.out, "No changes.\n", "{name}");
    }
    let done = edit("web", "sed -i 's/Replicas: 2/Replicas: 3/'").await;
    assert_eq!(done.out, "changed Mode.Replicated.Replicas\n", "{}", done.err);
    let meanwhile =
        format!("{} restart --detach web; sed -i s/web:1/web:2/", env!("CARGO_BIN_EXE_swarmctl"));
    for (editor, message) in [
        ("sed -i 's/Replicas: 3/Replicas: many/'", " at line "),
        ("sed -i s/Replicas/Replica/", "unknown key Replica"),
        (&meanwhile, "was changed while you edited it"),
    ] {
        let done = edit("web", editor).await;
        assert!(
            done.code != 0 && done.err.contains(message) && done.err.contains("is saved in"),
            "{done:?}"
        );
    }
    assert_eq!(
        world.ok("service ls --format {{.Image}}:{{.Spec.Mode.Replicated.Replicas}}").await,
        "demo/web:1:3\n"
    );
    edit("cluster", "sed -i 's/^Labels: {}/Labels: {swarmctl.cluster-name: prod}/'").await;
    assert_eq!(world.run("status --format {{.Name}}").await.out, "prod\n");
}
