//! The socket in containers and at the default path, through restarts and crashes; prunes through it.

use std::time::Duration;

use anyhow::ensure;
use cluster_tests::cluster::{TestCluster, eventually};
use cluster_tests::lab::PROBE;

/// `state` asks a socket whether its host is a node, which the engine's own denies.
const PRELUDE: &str = r#"
export DOCKER_HOST=unix:///run/swarmctl/docker.sock
state() { docker -H "unix://$1" info -f '{{.Swarm.LocalNodeState}}'; }
pid() { docker inspect -f '{{.State.Pid}}' "$(docker ps -qf "name=$1")"; }
mounted() { state "/proc/$(pid "$1")/root/s"; }
"#;

fn run(cluster: &TestCluster, host: &str, script: &str) -> String {
    cluster.exec(host, &["sh", "-ec", &format!("{PRELUDE}image={PROBE}\n{script}")])
}

fn wait_for(cluster: &TestCluster, script: &str, expected: &str) {
    eventually(script, Duration::from_secs(90), || {
        let found = run(cluster, "w1", &format!("set +e; echo $({script})"));
        ensure!(found.trim() == expected, "{found}");
        Ok(())
    });
}

mod on_real_hosts {
    use super::*;

    #[test]
    fn mounted_socket_survives_restarts_crashes_and_prunes() {
        let cluster = TestCluster::up("mounted", 1, 1);
        cluster.load_probe();
        let on_worker = |script| run(&cluster, "w1", script);
        run(&cluster, "m1", "docker network create -d overlay front
             docker service create -d --no-resolve-image --name task --network front \
               --constraint node.role==worker --restart-delay 5s --stop-grace-period 1s \
               --mount type=bind,src=/var/run/docker.sock,dst=/s,ro --mount src=data,dst=/d $image sleep");
        on_worker(
            "flags='-d --restart always --stop-timeout 1 -v /var/run/docker.sock:/s'
             docker run $flags --name plain $image sleep
             docker -H unix:///run/docker.sock run $flags --name direct $image sleep",
        );
        let all = "mounted task; mounted plain; mounted direct; state /run/docker.sock";
        let (off, on) = ("active active inactive inactive", "active active active active");
        wait_for(&cluster, all, off);

        let pids = on_worker("pid task; pid plain; pid direct");
        let enable =
            "mkdir -p /etc/swarmctl; echo 'default-socket = true' >/etc/swarmctl/agent.toml";
        on_worker(enable);
        cluster.run(&["restart", "agent", "w1"]);
        wait_for(&cluster, all, on);
        // With the data plane. The host has a PID namespace of its own.
        on_worker("rm /etc/swarmctl/agent.toml; kill -KILL $(pidof agent)");
        wait_for(&cluster, all, off);
        assert_eq!(on_worker("pid task; pid plain; pid direct"), pids);
        wait_for(&cluster, "grep -o ' /s r.' /proc/$(pid task)/mountinfo", "/s ro");

        on_worker(enable);
        cluster.run(&["kill", "w1"]);
        cluster.run(&["start", "w1"]);
        wait_for(&cluster, all, on);
        cluster.run(&["restart", "engine", "w1"]);
        wait_for(&cluster, all, on);

        // The replacement is created at once, and starts after the restart delay.
        on_worker("docker kill $(docker ps -qf name=task)");
        wait_for(
            &cluster,
            "docker ps -qf name=task -f status=created -f status=running | wc -l",
            "1",
        );
        on_worker("docker -H unix:///run/docker.engine network prune --force");
        wait_for(&cluster, "mounted task", "active");
        let tasks = run(&cluster, "m1", "docker service ps --no-trunc task");
        assert!(!tasks.contains("not found"), "{tasks}");

        // The service has no running task, as while it is stopped for a backup.
        run(&cluster, "m1", "docker node update --availability drain w1");
        wait_for(&cluster, "docker ps -qf name=task; echo stopped", "stopped");
        on_worker("docker commit plain swarmctl.invalid/built:$(printf %032d 1); docker commit direct unused
             docker create --name unused $image; docker network create unused
             docker system prune --all --force; docker volume prune --force --all || docker volume prune --force
             docker volume inspect data; docker image inspect swarmctl.invalid/built:$(printf %032d 1)
             test -z \"$(docker ps -aqf status=created)\"
             ! docker inspect unused");
    }
}
