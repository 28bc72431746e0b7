"""A stock Docker Swarm on lab hosts, whose agents are in no cluster."""

import hashlib
import json
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

LAB = os.environ.get("LAB") or "takeover"
MANAGERS = int(os.environ.get("MANAGERS") or 1)
HOSTS = [*(f"m{it + 1}" for it in range(MANAGERS)), "w1", "w2"]
# Leaves out the demo and Traefik.
SHORT = bool(os.environ.get("SHORT"))
HERE = Path(__file__).parent
OUT = Path("target/test-takeover").resolve()
# The same path on every host.
STACKS = "/var/stacks"
SWARM = "docker -H unix:///run/docker.sock"
CLUSTER = "docker -H unix:///run/swarmctl/docker.sock"
MARK = hashlib.sha256(b"a text to search disks for").hexdigest()
BINARY = bytes(range(256)) * 1900 + MARK.encode() + b"\n\0"


class Failure(Exception):
    """Ends the test."""


def say(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", flush=True)


def expect(condition: object, complaint: str) -> None:
    if not condition:
        raise Failure(complaint)


def command(host: str, script: str) -> list[str]:
    return ["swarmctl", "lab", "--name", LAB, "exec", host, "sh", "-ec", script]


def attempt(host: str, script: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(command(host, script), input=stdin, capture_output=True, check=False, timeout=900)


def run(host: str, script: str, stdin: bytes = b"") -> str:
    done = attempt(host, script, stdin)
    expect(done.returncode == 0, f"{host}# {script}\n{(done.stdout + done.stderr).decode()}")
    return done.stdout.decode().strip()


def until(what: str, condition: Callable[[], object], seconds: int = 240, pause: float = 2) -> None:
    began = time.monotonic()
    while not condition():
        expect(time.monotonic() - began < seconds, f"not within {seconds} s: {what}")
        time.sleep(pause)


def lab(*arguments: str) -> None:
    subprocess.run(["swarmctl", "lab", "--name", LAB, *arguments], check=True, stdout=subprocess.DEVNULL)


def get(host: str, side: str, path: str) -> Any:
    return json.loads(run(host, f"curl -sf --unix-socket {side.split('//')[1]} 'http://engine{path}'"))


def demo_without_ipvs() -> str:
    text = Path("specs/demo.yml").read_text().replace("    replicas: 1\n", "    replicas: 1\n    endpoint_mode: dnsrr\n")
    # Health checks every 2 s would take most of a small machine.
    text = text.replace(" interval: 2s", " interval: 10s").replace("timeout: 2s", "timeout: 20s")
    # Engine 20.10 drops this key, so a later deploy would rightly replace the tasks.
    text = re.sub(r" *start_interval: .*\n", "", text)
    return re.sub(r'"(\d+):(\d+)"', r"{published: \1, target: \2, mode: host}", text)


def deploy(program: str) -> None:
    for stack in ("keys", "app") if SHORT else ("keys", "app", "demo"):
        run("m1", f"cd {STACKS}; . ./variables; {program} --resolve-image never -c {stack}.yml {stack}")


def is_settled() -> bool:
    services = [it for it in get("m1", SWARM, "/services?status=true") if it["Spec"]["Name"] != "keys_once"]
    return all(it["ServiceStatus"]["RunningTasks"] == it["ServiceStatus"]["DesiredTasks"] for it in services if "JobStatus" not in it)


def form_swarm() -> None:
    subnet = ["--subnet", os.environ["SUBNET"]] if os.environ.get("SUBNET") else []
    lab("up", "--no-cluster", "--agent", str(shutil.which("agent")), "--managers", str(MANAGERS), *subnet)
    lab("load", str(OUT / "localhost-box-1.tar"))
    run("m1", f"{SWARM} swarm init --advertise-addr eth0")
    for host in HOSTS[1:]:
        token = run("m1", f"{SWARM} swarm join-token -q {'manager' if host[0] == 'm' else 'worker'}")
        run(host, f"{SWARM} swarm join --token {token} m1:2377")


def set_up() -> None:
    form_swarm()
    lab("load", str(OUT / "swarm-demo-postgres-1.tar"))
    app = (HERE / "app.yml").read_text()
    if SHORT:
        app = re.sub(r"\n  traefik:(\n    .*)+", "", app)
    else:
        lab("load", str(OUT / "demo.tar"))
        lab("load", "--into", "m1", str(OUT / "swarm-demo-traefik-1.tar"))
    for host in HOSTS:
        run(host, f"mkdir -p {STACKS} /var/acks /var/runs; cat >{STACKS}/keys.yml", (HERE / "keys.yml").read_bytes())
    run("m1", f"cat >{STACKS}/app.yml", app.encode())
    run("m1", f"cat >{STACKS}/demo.yml", demo_without_ipvs().encode())
    run("m1", f"{SWARM} secret create binary -", BINARY)
    run("m1", f"""
        echo "export W2_ID=$({SWARM} node inspect -f '{{{{.ID}}}}' w2)" >{STACKS}/variables
        for node in w1 w2; do {SWARM} node update --label-add zone=north $node; done
        head -c 12 /dev/urandom | base64 | {SWARM} secret create password -
        echo '{{{{.Service.Name}}}}' | {SWARM} secret create --template-driver golang template -
        {SWARM} network create -d overlay --attachable shared
    """)
    deploy(f"{SWARM} stack deploy --detach")
    until("the stacks run", is_settled, 600)
    run("w1", f"{SWARM} run -d --init --name plain --network shared --network-alias lone localhost/box:1 httpd -f -p 8000 -h /")
    # Swarm leaves such copies wherever a task has been. These are even newer than the real ones.
    for host in HOSTS:
        run(host, f"""
            for name in app_rows slot-1 slot-2 slot-3; do
              {SWARM} volume inspect $name || touch $({SWARM} volume inspect -f '{{{{.Mountpoint}}}}' $({SWARM} volume create $name))/stale
            done
        """)
    say("the Swarm runs")
