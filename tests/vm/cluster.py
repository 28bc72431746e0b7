"""Sets up a manager and a worker from the package, and asks them what an operator would."""

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from machine import M1, NODES, W1, Machine, say, until

HERE = Path(__file__).parent


def install(machine: Machine, package: Path) -> None:
    """A machine that was kept only gets the package, if it differs."""
    machine.power_on()
    machine.wait_for_boot()
    if machine.attempt("systemctl is-enabled webhook").returncode:
        machine.run((HERE / "prepare.sh").read_text())
    installed, content = machine.file("deb"), package.read_bytes()
    if not installed.exists() or installed.read_bytes() != content:
        machine.run("cat >/tmp/swarmctl.deb; dpkg -i /tmp/swarmctl.deb", content)
        installed.write_bytes(content)
    until(f"{machine.name} has an agent", lambda: machine.attempt("swarmctl version").returncode == 0)


def set_up(package: Path) -> None:
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda machine: install(machine, package), NODES))
    if M1.file("deployed").exists():
        return
    if not is_node(M1):
        M1.run("swarmctl init --advertise-addr eth1")
    if not is_node(W1):
        join()
    M1.run("swarmctl notify add test --type webhook http://127.0.0.1:9000/cgi-bin/receive")
    M1.run("echo ok >word; swarmctl deploy app -c - --resolve-image never", (HERE / "stack.yml").read_bytes())
    W1.run("echo ok >/var/lib/docker/volumes/app_data/_data/kept")
    M1.file("deployed").touch()
    say("  the stack runs")


def is_node(machine: Machine) -> bool:
    return machine.attempt("test -e /var/lib/swarmctl/ledger/node.json").returncode == 0


def join() -> None:
    W1.run(f"swarmctl join --token {M1.run('swarmctl token worker -q')} {M1.address}:2377")


def status() -> dict[str, Any]:
    """Empty while the manager does not answer."""
    return dict(json.loads(M1.attempt("swarmctl status --format json").stdout or "[{}]")[0])


def is_healthy() -> bool:
    return status().get("Health") == "healthy"


def status_says(text: str) -> bool:
    return any(text in problem["Summary"] for problem in status().get("Problems", []))


def notifications() -> list[dict[str, str]]:
    """What the webhook has received during this case."""
    messages = map(json.loads, M1.run("cat /srv/webhook/received").splitlines())
    return [it for sent in messages for it in sent["notifications"]]


def is_notified(text: str, state: str) -> bool:
    return any(text in it["summary"] and it["status"] == state for it in notifications())


def wait_for_problem(text: str) -> None:
    until(f"status says '{text}'", lambda: status_says(text))
    until("the webhook is told", lambda: is_notified(text, "firing"))


def doctor(machine: Machine, check: str) -> set[str]:
    """The states that one check reports."""
    lines = machine.attempt("swarmctl doctor --format '{{.Check}} {{.State}}'").stdout.decode().splitlines()
    return {line.split()[-1] for line in lines if line.startswith(f"{check} ")}


def tasks(service: str) -> list[tuple[str, ...]]:
    """The node and state of each task, ended ones too."""
    lines = M1.run(f"swarmctl service ps {service} --format '{{{{.Node}}}} {{{{.CurrentState}}}}'").splitlines()
    return [tuple(line.split()[:2]) for line in lines]
