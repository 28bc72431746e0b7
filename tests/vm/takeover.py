"""Takes over a Swarm with its routing mesh and virtual addresses, which need IPVS. It starts on new machines."""

import shutil
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import install, is_healthy
from machine import CLONE, M1, NODES, RUN, W1, Failure, expect, say, until

# Swarm chooses the second port, 30000.
STACK = b"""
version: "3.8"
services:
  web:
    image: localhost/box:1
    command: [httpd, -f, -p, "8000", -h, /www]
    stop_signal: SIGKILL
    ports: ["8080:8000", "8000"]
    volumes: [/www/data]
    deploy:
      placement: {constraints: [node.hostname == w1]}
"""
DEPLOY = "stack deploy --resolve-image never -c - app"


def check(word: str) -> None:
    """Each host asks the other's ports. The task on w1 also asks its own virtual address."""
    W1.run(f"docker exec $(docker ps -qf name=app_web) sh -c 'echo {word} >>/www/data/log'")
    for client, server in ((M1, W1), (W1, M1)):
        script = f"for it in 8080/cgi-bin/name 30000/data/log; do timeout 20 busybox wget -qO- http://{server.address}:$it; done"
        until(f"{server.name} serves both ports", lambda: client.attempt(script).stdout.split()[:2] == [b"ok", b"before"])


def takeover(flags: str) -> None:
    say(M1.run(f"swarmctl takeover --yes {flags} 2>&1"))


def scenario(package: Path) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda machine: install(machine, package), NODES))
    M1.run("docker swarm init --advertise-addr eth1 --default-addr-pool 10.64.0.0/12 --dispatcher-heartbeat 15s")
    W1.run(f"docker swarm join --token {M1.run('docker swarm join-token -q worker')} {M1.address}:2377")
    M1.run(f"docker {DEPLOY}", STACK)
    until("the task runs", lambda: W1.run("docker ps -qf name=app_web"))
    check("before")
    for word, flags in (("moved", ""), ("returned", "--back"), ("again", "")):
        takeover(flags)
        check(word)
    container = W1.run("docker ps -qf name=app_web")
    takeover("--finish")
    M1.run(f"docker -H unix:///run/swarmctl/docker.sock {DEPLOY}", STACK)
    M1.run(f"swarmctl {DEPLOY}", STACK)
    check("finished")
    expect(W1.run("docker ps -qf name=app_web") == container, "the task was replaced")
    log = W1.run(f"busybox wget -qO- http://{M1.address}:8080/data/log").split()
    expect(log == ["before", "moved", "returned", "again", "finished"], f"the volume has {log}")
    until("the cluster is healthy", is_healthy)


def main() -> int:
    if any(machine.pid() for machine in (*NODES, CLONE)):
        say("takeover: FAILED: kept machines are on; a run without KEEP ends them")
        return 1
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    shutil.rmtree(RUN, ignore_errors=True)
    RUN.mkdir(parents=True)
    try:
        scenario(Path(sys.argv[1]))
    except Failure as failure:
        say(f"takeover: FAILED: {failure}")
        for machine in NODES:
            say(machine.attempt("journalctl -b -n 60 -u docker -u swarmctl-agent; iptables -t nat -S").stdout.decode())
        return 1
    finally:
        for machine in NODES:
            machine.kill()
        until("the machines are off", lambda: not any(machine.pid() for machine in NODES), pause=1)
    say("takeover: ok")
    return 0


if __name__ == "__main__":
    sys.exit(main())
