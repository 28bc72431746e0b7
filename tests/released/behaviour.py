#!/usr/bin/env python3
"""Plays the same everyday scenes on a release, after its upgrade to this build, and after finalizing.

    tests/released/behaviour.py RELEASE RELEASED_PROGRAMS NEW_PROGRAMS IMAGE_ARCHIVE

The release deploys one copy of the stack for each of the three rounds. Any difference from the
release's own outcome fails, unless behaviour.tsv lists it. Needs root.
"""

import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

RELEASE, OLD, NEW = sys.argv[1], Path(sys.argv[2]).resolve(), Path(sys.argv[3]).resolve()
LAB = f"behaviour-{RELEASE}"
HOSTS = ["w1", "w2", "m1"]
ROUNDS = ["released", "upgraded", "finalized"]
# How long a service gets to reach its replicas, before it counts as waiting.
PATIENCE = 40
# Later releases never start one beside its database.
SIDECARS = int(RELEASE == "11aa27a")
DOCKER = "docker -H unix:///run/swarmctl/docker.sock"
ENGINE = "docker -H unix:///run/docker.sock"
VOLUMES = "/var/lib/docker/volumes"

STACK = """
version: "3.8"
x-box: &box {image: "localhost/box:1", command: [sleep, "9999"], stop_grace_period: 1s}
services:
  web: {<<: *box, deploy: {replicas: 2}}
  db:
    <<: *box
    image: localhost/postgres:1
    command: [sh, -c, "sleep 9999; exec postgres"]
    volumes: ["rows:/var/lib/postgresql/data"]
    deploy: {placement: {constraints: [node.hostname == m1]}}
  archiver:
    <<: *box
    image: localhost/postgres:1
    volumes: ["rows:/var/lib/postgresql/data"]
    deploy: {replicas: SIDECARS, placement: {constraints: [node.hostname == m1]}}
  logger:
    <<: *box
    volumes: ["/var/applogs:/logs"]
    deploy: {placement: {constraints: [node.role == worker]}}
  cache:
    <<: *box
    volumes: ["cache:/cache"]
    ports: [{target: 80, published: PORT, mode: host}]
  notes:
    <<: *box
    volumes: ["notes:/notes"]
    deploy: {placement: {constraints: [node.hostname == m1]}}
  files: {<<: *box, volumes: ["files:/files"]}
  seed:
    <<: *box
    command: [sh, -c, "echo run >>/runs/STACK"]
    volumes: ["./sql:/sql:ro", "/var/runs:/runs"]
    deploy: {mode: replicated-job, placement: {constraints: [node.hostname == m1]}}
volumes: {rows: , cache: , notes: , files: }
"""


def lab(*arguments: str) -> str:
    done = subprocess.run([NEW / "swarmctl", "lab", "--name", LAB, *arguments], capture_output=True, text=True, timeout=600, check=False)
    if done.returncode:
        raise RuntimeError(f"{arguments}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


def on(host: str, script: str) -> str:
    return lab("exec", host, "sh", "-ec", script)


def outcome(host: str, script: str) -> str:
    return on(host, f"({script}) >/dev/null 2>&1 && echo succeeds || echo fails")


def holds(condition: Callable[[], bool], seconds: int = PATIENCE) -> bool:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            return False
        time.sleep(1)
    return True


def tasks(service: str) -> dict[str, str]:
    """The host of each running task, by its id."""
    lines = on("m1", f"{DOCKER} service ps -f desired-state=running --format '{{{{.ID}}}} {{{{.Node}}}} {{{{.CurrentState}}}}' {service}")
    return {it[0]: it[1] for it in map(str.split, lines.splitlines()) if it[2:3] == ["Running"]}


def reaches(service: str, count: int, without: dict[str, str] | None = None) -> str:
    return "runs" if holds(lambda: len(tasks(service).keys() - (without or {}).keys()) == count) else "waits"


def play(stack: str, client: Path) -> dict[str, str]:
    seen = {}
    deploy = f"cd /var/{stack}; {client} deploy --timeout 60s --resolve-image never -c stack.yml {stack}"
    names = [f"{stack}_{it}" for it in ("web", "db", "archiver", "logger", "cache", "notes")]
    before = [tasks(it) for it in names]
    seen["deploy again"] = outcome("m1", deploy)
    seen["tasks after it"] = "stay" if [tasks(it) for it in names] == before else "are replaced"
    seen["runs of the job"] = on("m1", f"wc -l </var/runs/{stack}")

    for name, count in (("web", 2), ("db", 1)):
        old = dict([tasks(f"{stack}_{name}").popitem()])
        for task, host in old.items():
            on(host, f"{ENGINE} kill $({ENGINE} ps -qf name={task})")
        seen[f"crash of {name}"] = reaches(f"{stack}_{name}", count, old)

    for name, count in (("web", 3), ("cache", 2)):
        on("m1", f"{DOCKER} service scale -d {stack}_{name}={count}")
        seen[f"scaling of {name}"] = reaches(f"{stack}_{name}", count)
    on("m1", f"{DOCKER} service scale -d {stack}_cache=1")

    old = tasks(f"{stack}_logger")
    [host] = old.values()
    on("m1", f"{DOCKER} node update --availability drain {host}")
    seen["drain of logger"] = reaches(f"{stack}_logger", 1, old)
    on("m1", f"{DOCKER} node update --availability active {host}")

    volume = f"{stack}_notes"
    stop(volume, "m1")
    seen["removal of a volume"] = outcome("m1", f"{client} volume rm {volume}")
    seen["deploy after it"] = outcome("m1", deploy)
    stop(volume, "m1", "rm")
    on("m1", f"{ENGINE} volume rm -f {volume}")
    seen["deploy after removing a service and its volume"] = outcome("m1", deploy)

    volume = f"{stack}_files"
    [home] = tasks(volume).values()
    stop(volume, home)
    on(home, f"cd {VOLUMES}/{volume}; mv _data old; cp -a old _data")
    seen["start on a copy in the volume's place"] = start(volume)
    stop(volume, home)
    on(next(it for it in HOSTS if it != home), f"{ENGINE} volume create {volume}; touch {VOLUMES}/{volume}/_data/row")
    seen["start after another host has got such a volume"] = start(volume)
    return seen


def stop(name: str, host: str, command: str = "scale") -> None:
    """Writes to the service's volume, which has its name, and leaves that without a container."""
    on(host, f"touch {VOLUMES}/{name}/_data/row || true")
    on("m1", f"{DOCKER} service " + (f"rm {name}" if command == "rm" else f"scale -d {name}=0"))
    holds(lambda: not on(host, f"{ENGINE} ps -qf name={name}"))
    holds(lambda: not on(host, f"{ENGINE} ps -aqf name={name} | xargs -r {ENGINE} rm -f 2>&1 || true"))


def start(name: str) -> str:
    on("m1", f"{DOCKER} service scale -d {name}=1")
    return reaches(name, 1)


def install(programs: Path, into: Path) -> None:
    for name in ("container-gate", "container-init", "orchestrator", "agent"):
        (into / name).unlink(missing_ok=True)
        if (programs / name).exists():
            shutil.copy(programs / name, into / name)


def is_ready() -> bool:
    return on("m1", f"{DOCKER} node ls --format '{{{{.Status}}}}' 2>&1 || true").split() == ["Ready"] * len(HOSTS)


def rounds(installed: Path) -> list[dict[str, str]]:
    install(OLD, installed)
    lab("up", "--agent", str(installed / "agent"))
    lab("load", sys.argv[4])
    on("m1", f"{ENGINE} tag localhost/box:1 localhost/postgres:1")
    for host in HOSTS:
        on(host, "mkdir -p /var/applogs /var/runs")
    for port, stack in enumerate(ROUNDS, 8101):
        text = STACK.replace("PORT", str(port)).replace("STACK", stack).replace("SIDECARS", str(SIDECARS))
        on("m1", f"mkdir -p /var/{stack}/sql; cd /var/{stack}; echo select >sql/a; cat >stack.yml <<'END'{text}END")
        outcome("m1", f"cd /var/{stack}; {OLD}/swarmctl deploy --timeout 60s --resolve-image never -c stack.yml {stack}")
    seen = [play(ROUNDS[0], OLD / "swarmctl")]
    install(NEW, installed)
    for host in HOSTS:
        lab("restart", "agent", host)
        if not holds(is_ready, 120):
            raise RuntimeError(f"{host} does not come back")
    seen.append(play(ROUNDS[1], NEW / "swarmctl"))
    plan = on("m1", f"{NEW}/swarmctl cluster finalize --plan").rpartition("\n")[0]
    done = on("m1", f"{NEW}/swarmctl cluster finalize")
    print(done)
    if plan not in done:
        raise RuntimeError(f"the plan was another:\n{plan}")
    return [*seen, play(ROUNDS[2], NEW / "swarmctl")]


def main() -> int:
    with tempfile.TemporaryDirectory(dir="target") as installed:
        try:
            released, *later = rounds(Path(installed).resolve())
        finally:
            lab("down")
    print(json.dumps(released, indent=2))
    rows = [it.split("\t") for it in Path(__file__).with_suffix(".tsv").read_text().splitlines()[1:]]
    listed = {tuple(it[1:4]) for it in rows if it[0] == RELEASE}
    found = {(name, scene, it) for name, seen in zip(ROUNDS[1:], later) for scene, it in seen.items() if it != released[scene]}
    for what, differences in (("differs", found - listed), ("is listed, but does not occur", listed - found)):
        for difference in sorted(differences):
            print(f"FAILED: {RELEASE} {what}: {', '.join(difference)}")
    return int(found != listed)


if __name__ == "__main__":
    sys.exit(main())
