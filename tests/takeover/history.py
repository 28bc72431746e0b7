"""Seeded Swarms with a history are taken over, changed and given back.

Each ends with its current data and secret, or is refused while everything still runs.
"""

import os
import random
import signal
import sys

from swarm import CLUSTER, HOSTS, SWARM, Failure, attempt, expect, form_swarm, get, lab, run, say, until

CREATE = f"{SWARM} service create -d --no-resolve-image --stop-grace-period 1s"
BOX = "localhost/box:1"
OWN_IMAGE = "localhost/crowded:1"
# These two have their node's id in a variable.
TAKEOVER = "swarmctl takeover --yes --timeout 45s --accept volume:fussy,volume:impatient"


def containers() -> dict[str, list[tuple[str, str]]]:
    """The hosts and ids of the running containers, by service."""
    found: dict[str, list[tuple[str, str]]] = {}
    for host in HOSTS:
        for it in get(host, SWARM, "/containers/json"):
            name = it["Labels"].get("com.docker.swarm.service.name", "")
            if not name.startswith("swarmctl-takeover-"):
                found.setdefault(name, []).append((host, it["Id"]))
    return found


def hosts_of(name: str) -> list[str]:
    return [host for host, _ in containers().get(name, [])]


def inside(name: str, script: str) -> str:
    until(f"{name} runs once", lambda: len(hosts_of(name)) == 1)
    [(host, container)] = containers()[name]
    return run(host, f"{SWARM} exec {container} sh -ec '{script}'")


def refused(flags: str, text: str, code: int = 2) -> None:
    before, done = containers(), attempt("m1", f"{TAKEOVER} {flags}")
    output = (done.stdout + done.stderr).decode()
    expect(done.returncode == code and text in output, f"{flags} is not refused for {text}:\n{output}")
    expect(containers() == before, f"{flags} was refused after something had stopped")
    say(f"refused: {text}")


class Database:
    """A service whose volume gets a line at each stage."""

    def __init__(self, name: str, draw: random.Random):
        self.name, self.draw, self.lines = name, draw, []
        self.home, self.other, stale = draw.sample(HOSTS, 3)
        self.constraint = draw.choice([f"node.hostname=={self.home}", f"node.labels.{name}==yes"])
        run("m1", f"{SWARM} node update --label-add {name}=yes {self.home}")
        run(stale, f"{SWARM} run --rm --network none -v {name}:/data {BOX} sh -c 'echo stale >/data/log'")
        run("m1", f"{CREATE} --name {name} --constraint {self.constraint} --mount src={name},dst=/data {BOX} sleep 9999")

    def write(self, word: str) -> None:
        self.lines.append(word)
        found = inside(self.name, f"echo {word} >>/data/log; cat /data/log").split()
        expect(found == self.lines, f"{self.name} has {found} in place of {self.lines}")

    def move(self, to: str) -> None:
        run("m1", f"swarmctl volume move {self.name} {to}")
        self.write(f"on-{to}")

    def change(self) -> list[str]:
        """Moves it where Swarm would not put it, and resolves that. Returns the losses to accept."""
        run("m1", f"{CLUSTER} service update -d --constraint-rm {self.constraint} {self.name}")
        self.move(self.other)
        refused("--back", f"does not meet `{self.constraint}`")
        if "labels" in self.constraint:
            run("m1", f"{SWARM} node update --label-add {self.name}=yes {self.other}")
        else:
            self.move(self.home)
        if self.draw.random() < 0.7:
            run("m1", f"swarmctl scale {self.name}=0")
        return [f"update:{self.name}"]


def paused_update() -> None:
    run("m1", f"{CREATE} --name api --replicas 2 --update-delay 600s -e MODE=good {BOX} sh -c '[ $MODE = good ] && exec sleep 9999'")
    until("api runs", lambda: len(hosts_of("api")) == 2)
    run("m1", f"{SWARM} service update -d --restart-condition none --env-add MODE=typo api")
    until("the update pauses", lambda: get("m1", SWARM, "/services/api").get("UpdateStatus", {}).get("State") == "paused")
    refused("", "docker service rollback api")
    run("m1", f"{SWARM} service rm api")
    until("api has gone", lambda: not hosts_of("api"))


def sidecar() -> None:
    """A second writer in the directory of a database."""
    mount = "--constraint node.hostname==w1 --mount src=pages,dst=/var/lib/mysql"
    for name in ("server", "sidecar"):
        run("m1", f"{CREATE} --name {name} {mount} {BOX} sleep 9999")
        inside(name, "true")
    refused("", "--container-label-add swarmctl.exclusive./var/lib/mysql=false")
    before = containers()["sidecar"]
    run("m1", f"{SWARM} service update --container-label-add swarmctl.exclusive./var/lib/mysql=false sidecar")
    until("the sidecar is replaced", lambda: containers().get("sidecar", before) != before)


def single_sqlite_file() -> None:
    run("w2", "touch /var/app.db")
    mount = "--constraint node.hostname==w2 --mount type=bind,src=/var/app.db,dst=/app.db"
    run("m1", f"{CREATE} --name lite {mount} {BOX} sleep 9999")
    inside("lite", "echo commit >/app.db-wal")
    refused("", "--accept journal:lite", code=1)
    inside("lite", "rm /app.db-wal")


def reader_of_unordered_copies() -> None:
    for host in ("w1", "w2"):
        run(host, f"{SWARM} run --rm --network none -v site:/data {BOX} sh -c 'echo {host} >/data/index'")
    run("m1", f"{CREATE} --name builder --replicas 0 --mount src=site,dst=/data {BOX} sleep 9999")
    run("m1", f"{CREATE} --name reader --constraint node.hostname==w1 --mount src=site,dst=/data,readonly {BOX} sleep 9999")
    inside("reader", "true")
    refused("", "reader would wait", code=1)
    run("w2", f"{SWARM} volume rm site")


def starting_task_without_its_file() -> None:
    run("w1", "touch /var/app.conf")
    mount = "--constraint node.hostname==w1 --mount type=bind,src=/var/app.conf,dst=/app.conf,readonly"
    run("m1", f"{CREATE} --name slow --health-cmd true --health-interval 10m {mount} {BOX} sleep 9999")
    inside("slow", "true")
    run("w1", "rm /var/app.conf")
    refused("", "/var/app.conf is gone from w1", code=1)
    run("m1", f"{SWARM} service rm slow")
    until("slow has gone", lambda: not hosts_of("slow"))


def database_between_two_tasks() -> None:
    """It gets its first anonymous volume in the new cluster."""
    script = "[ -e /gate/open ] || exit 1; echo row >/var/lib/mysql/row; exec sleep 9999"
    mounts = "--mount dst=/var/lib/mysql --container-label swarmctl.exclusive./var/lib/mysql=true --mount type=bind,src=/var/late,dst=/gate,readonly"
    run("w2", "mkdir /var/late")
    run("m1", f"{CREATE} --name late --restart-delay 1h --constraint node.hostname==w2 {mounts} {BOX} sh -c '{script}'")
    until("late has failed", lambda: "Failed" in run("m1", f"{SWARM} service ps late"))
    run("w2", "touch /var/late/open")


def group_that_fails(failure: str) -> None:
    """While its gate is closed, it starts only with the node id of the Swarm. It has an anonymous volume."""
    script = "[ ! -e /gate/closed ] || [ $NODE = $(cat /gate/closed) ] && exec sleep 9999; " + failure
    mounts = "--restart-condition on-failure --mount dst=/kept --mount type=bind,src=/var/gate,dst=/gate,readonly"
    node = get("w1", SWARM, "/info")["Swarm"]["NodeID"]
    run("w1", f"mkdir -p /var/gate; echo {node} >/var/gate/closed")
    run("m1", f"{CREATE} --name fussy --constraint node.hostname==w1 {mounts} -e 'NODE={{{{.Node.ID}}}}' {BOX} sh -c '{script}'")
    inside("fussy", "echo before >/kept/row")
    done = attempt("m1", TAKEOVER)
    expect(done.returncode == 1 and b"runs in the Swarm again" in done.stderr, f"no return:\n{done.stderr.decode()}")
    expect(inside("fussy", "cat /kept/row; echo $NODE").split() == ["before", node], "fussy is not back with its data")
    run("w1", "rm /var/gate/closed")
    say("a group that failed has returned by itself")


def group_that_fails_with_an_idle_database() -> None:
    """The database first gets a volume of the cluster, then one of the Swarm, which counts."""
    run("w2", "mkdir /var/idle")
    run("m1", f"{SWARM} network create -d overlay pair")
    common = "--network pair --endpoint-mode dnsrr --constraint node.hostname==w2 --mount type=bind,src=/var/idle,dst=/gate,readonly"
    script = "[ -e /gate/open ] || exit 1; date >>/var/lib/mysql/starts; exec sleep 9999"
    run("m1", f"{CREATE} --name idle --restart-delay 1h --mount dst=/var/lib/mysql --container-label swarmctl.exclusive./var/lib/mysql=true {common} {BOX} sh -c '{script}'")
    until("idle has failed", lambda: "Failed" in run("m1", f"{SWARM} service ps idle"))
    node = get("w2", SWARM, "/info")["Swarm"]["NodeID"]
    run("w2", "touch /var/idle/open")
    script = f"[ $NODE = {node} -o -e /gate/all ] && exec sleep 9999"
    run("m1", f"{CREATE} --name partner -e 'NODE={{{{.Node.ID}}}}' {common} {BOX} sh -c '{script}'")
    inside("partner", "true")
    expect(attempt("m1", TAKEOVER).returncode == 1, "partner has come up")
    inside("idle", "echo current >/var/lib/mysql/row")
    run("w2", "touch /var/idle/all")


def impatient_app() -> None:
    """It has one further attempt, and needs a file that its slow partner writes after each start."""
    run("w1", "mkdir /var/ready")
    common = "--init --constraint node.hostname==w1 --mount type=bind,src=/var/ready,dst=/ready"
    script = 'trap "rm /ready/db; exit" TERM; sleep 20; touch /ready/db; sleep 9999 & wait'
    run("m1", f"{CREATE} --name patient {common} --health-cmd 'test -e /ready/db' --health-interval 2s --health-start-period 60s {BOX} sh -c '{script}'")
    until("patient is ready", lambda: not attempt("w1", "test -e /var/ready/db").returncode)
    # Only the Swarm's task gives up.
    node = get("w1", SWARM, "/info")["Swarm"]["NodeID"]
    script = f"[ -e /ready/db -o $NODE != {node} ] && exec sleep 9999"
    run("m1", f"{CREATE} --name impatient {common} --restart-max-attempts 1 --restart-delay 1s -e 'NODE={{{{.Node.ID}}}}' {BOX} sh -c '{script}'")
    inside("impatient", "true")


def replicas_that_fail_at_first() -> dict[str, str]:
    """More replicas than nodes, which the Swarm would shuffle. Returns the host of each one's volume."""
    script = "[ ! -e /data/fail ] || { rm /data/fail; sleep 1; exit 1; }; exec sleep 9999"
    run("m1", f"{CREATE} --name spread --replicas {len(HOSTS) + 2} --mount 'src=part{{{{.Task.Slot}}}},dst=/data' {BOX} sh -c '{script}'")
    until("spread runs", lambda: len(hosts_of("spread")) == len(HOSTS) + 2)
    return volumes_of("spread")


def clients_of_another_group() -> list[str]:
    """They fail whenever their server pauses. Smaller groups move first, and return last."""
    run("m1", f"{CREATE} --name host --init --constraint node.hostname==m1 --publish mode=host,target=80,published=8099 {BOX} httpd -f -h /etc")
    address = get("m1", SWARM, "/info")["Swarm"]["NodeAddr"]
    probe = f"nc -w 5 {address} 8099 </dev/null"
    inside("host", "true")
    run("m1", f"{SWARM} network create -d overlay clients")
    common = f"--network clients --endpoint-mode dnsrr --mount 'src={{{{.Service.Name}}}},dst=/data' --mount dst=/own {BOX}"
    names = ["client1", "client2"]
    for name in names:
        run("m1", f"{CREATE} --name {name} {common} sh -c 'until {probe}; do sleep 1; done; while {probe}; do sleep 0.3; done; exit 1'")
        inside(name, "echo before >/data/row; echo before >/own/row")
    return names


def volumes_of(name: str) -> dict[str, str]:
    return {get(host, SWARM, f"/containers/{it}/json")["Mounts"][0]["Name"]: host for host, it in containers()[name]}


def replace_config_in_the_swarm() -> None:
    run("m1", f"{SWARM} service update -d --no-resolve-image --config-rm conf shaky")
    until("the config is free", lambda: not attempt("m1", f"{SWARM} config rm conf").returncode)
    refused("--back", "shaky needs the config conf")
    run("m1", f"echo text | {SWARM} config create conf -")


def move_data_of_a_stopped_service() -> None:
    run("m1", "swarmctl scale archive=1; swarmctl exec archive touch /data/row; swarmctl scale archive=0")
    run("m1", "swarmctl node update --label-add archive=yes w1; swarmctl volume move archive w1")
    refused("--back", "the data of archive in archive is on w1")
    refused("--back", "archive on m1")
    run("m1", f"{SWARM} node update --label-add archive=yes w1")


def image_that_is_gone(accepted: str) -> None:
    run("w2", f"{SWARM} rmi {OWN_IMAGE}")
    refused(f"--back {accepted}", "--accept image:crowded", code=1)
    run("w2", f"{SWARM} tag {BOX} {OWN_IMAGE}")


def scenario(seed: int) -> None:
    draw = random.Random(seed)
    has_paused, has_fussy, replaces_secret, removes = (draw.random() < 0.6 for _ in range(4))
    run("m1", f"echo old | {SWARM} secret create key -; {CREATE} --name extra {BOX} sleep 9999")
    databases = [Database(f"db{it}", draw) for it in range(draw.randint(1, 2))]
    for it in databases:
        it.write("swarm")
    # Swarm leaves any two of its slots pending.
    crowded = "--replicas 3 --replicas-max-per-node 1 --constraint node.hostname==w2 --mount src=crowded,dst=/data"
    run("w2", f"{SWARM} tag {BOX} {OWN_IMAGE}")
    run("m1", f"{CREATE} --name crowded {crowded} {OWN_IMAGE} sleep 9999")
    inside("crowded", "echo before >/data/row")
    # It has no constraint, and fails once when it is told to.
    script = "[ ! -e /data/fail ] || { rm /data/fail; exit 1; }; exec sleep 9999"
    run("m1", f"echo text | {SWARM} config create conf -; {CREATE} --name shaky --config conf --mount src=shaky,dst=/data {BOX} sh -c '{script}'")
    inside("shaky", "echo before >/data/row")
    parts = replicas_that_fail_at_first() if seed % 2 else {}
    if has_paused:
        paused_update()
    else:
        sidecar()
    if seed % 3 == 0:
        single_sqlite_file()
    if seed % 3 == 1:
        reader_of_unordered_copies()
    if seed % 3 == 2:
        starting_task_without_its_file()
    if seed % 4 == 0:
        database_between_two_tasks()
    if seed % 2 == 0:
        impatient_app()
        run("m1", f"{SWARM} node update --label-add archive=yes m1")
        run("m1", f"{CREATE} --name archive --replicas 0 --constraint node.labels.archive==yes --mount src=archive,dst=/data {BOX} sleep 9999")
    # Their server must move in the same run as they do.
    clients = clients_of_another_group() if seed % 4 == 0 and not has_fussy else []
    if has_fussy:
        group_that_fails(draw.choice(["exit 1", "exit 0", "sleep 6; exit 1"]))
    has_idle = not has_fussy and seed % 4 != 0
    if has_idle:
        group_that_fails_with_an_idle_database()
    expect("Everything runs" in run("m1", TAKEOVER), "not everything runs")
    for it in databases:
        it.write("moved")
        expect(attempt("m1", f"swarmctl service rollback {it.name}").returncode, "a rollback goes to the takeover's spec")
    for name in clients:
        expect(inside(name, "cat /data/row /own/row").split() == ["before"] * 2, f"{name} has lost its data")
    expect(not has_idle or inside("idle", "cat /var/lib/mysql/row") == "current", "idle has lost its data")
    losses = ["volume:late"] if seed % 4 == 0 else []
    if seed % 2 == 0:
        move_data_of_a_stopped_service()
    if replaces_secret:
        run("m1", "swarmctl secret rm key; echo new | swarmctl secret create key -")
        losses.append("secret:key")
    if removes:
        run("m1", "swarmctl service rm extra")
        until("extra has gone", lambda: not hosts_of("extra"))
        losses.append("removal:extra")
    if seed % 2:
        plain = f"services: {{t: {{image: '{BOX}', restart: always, pull_policy: never, command: [sleep, '9999'], stop_grace_period: 1s, volumes: [/d]}}}}"
        run("m1", "mkdir -p /var/tool; cd /var/tool; cat >compose.yml; swarmctl deploy tool", plain.encode())
        losses += ["service:tool_t", "network:tool_default"]
    if has_fussy:
        expect(attempt("m1", "swarmctl restart fussy").returncode, "a restart empties a taken-over volume")
    for it in databases:
        losses += it.change()
    if seed % 2:
        replace_config_in_the_swarm()
    for loss in losses:
        refused("--back", loss)
    if seed % 2 == 0:
        run("w1", "mv /var/ready /var/away")
        refused("--back " + "".join(f" --accept {it}" for it in losses), "mounts /var/ready in the Swarm", code=1)
        run("w1", "mv /var/away /var/ready")
    else:
        image_that_is_gone("".join(f" --accept {it}" for it in losses))
    inside("shaky", "touch /data/fail")
    for volume, host in parts.items():
        run(host, f"touch /var/lib/docker/volumes/{volume}/_data/fail")
    run("m1", f"{TAKEOVER} --back " + "".join(f" --accept {it}" for it in losses))
    expect(not parts or volumes_of("spread") == parts, "a replica has returned apart from its data")
    for it in databases:
        it.write("returned")
    for name in ["crowded", "shaky", *clients]:
        expect(inside(name, "cat /data/row") == "before", f"{name} has lost its data")
    expect("NODE.ID" not in run("m1", f"{SWARM} service inspect shaky"), "the way back has left its constraints")
    expect(not has_fussy or inside("fussy", "cat /kept/row") == "before", "fussy has lost its data")
    # The first takeover's moves have left copies on other hosts.
    if draw.random() < 0.3:
        expect("Everything runs" in run("m1", TAKEOVER), "not everything runs after the second takeover")
        for it in databases:
            it.write("again")


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    first, _, last = os.environ["SEEDS"].partition("-")
    for seed in range(int(first), int(last or first) + 1):
        try:
            form_swarm()
            scenario(seed)
        except Failure as failure:
            say(f"seed {seed} FAILED: {failure}")
            return 1
        finally:
            if not os.environ.get("KEEP"):
                lab("down")
        say(f"seed {seed}: ok")
    return 0


if __name__ == "__main__":
    sys.exit(main())
