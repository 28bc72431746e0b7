"""Takes a real Swarm over, gives it back, takes it over with interruptions, and finishes."""

import hashlib
import os
import re
import signal
import subprocess
import sys
import time
from collections import defaultdict

from swarm import BINARY, CLUSTER, HOSTS, LAB, MARK, SHORT, STACKS, SWARM, Failure
from swarm import attempt, command, deploy, expect, get, is_settled, lab, run, say, set_up, until

FORWARD = "--yes --accept secret:template"
DIGEST = hashlib.sha256(BINARY).hexdigest()
# What has been appended to each file of each slot.
written: dict[tuple[str, str], list[str]] = defaultdict(list)
customers: list[str] = []


def takeover(flags: str, kill_at: str = "") -> list[float]:
    """Returns the pause of each group. Kills the command when it prints `kill_at`."""
    pauses: list[float] = []
    say(f"swarmctl takeover {flags}")
    script = f"echo $$ >/run/takeover.pid; exec swarmctl takeover {flags} 2>&1 >/dev/null"
    with subprocess.Popen(command("m1", script), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or []:
            say(f"  {line.rstrip()}")
            pauses += map(float, re.findall(r"a pause of ([\d.]+) s", line))
            if kill_at and kill_at in line:
                run("m1", "kill -9 $(cat /run/takeover.pid)")
                say("  (killed)")
                return pauses
    expect(process.returncode == 0 and not kill_at, f"it ended with {process.returncode}")
    return pauses


def stop_and_start_demo() -> float:
    """The seconds that this takes in Swarm alone."""
    scale = f"{SWARM} service scale -d $({SWARM} stack services demo --format '{{{{.Name}}}}=%d')"
    began = time.monotonic()
    run("m1", scale % 0)
    until("the demo has stopped", lambda: not any(it.startswith("demo_") for it in containers()), pause=0.5)
    run("m1", scale % 1)
    until("the demo runs", is_settled, pause=0.5)
    return time.monotonic() - began


def refused(flags: str, text: str) -> None:
    done = attempt("m1", f"swarmctl takeover {flags}")
    expect(done.returncode == 2 and text in done.stderr.decode(), f"{flags}: {done}")


def containers() -> dict[str, tuple[str, str]]:
    """The host and id of each running container, by service and slot, or host if it is global."""
    found = {}
    for host in HOSTS:
        for it in get(host, SWARM, "/containers/json"):
            service, slot, *_ = [*it["Names"][0][1:].split("."), "1"]
            name = f"{service}.{slot if len(slot) < 5 else host}"
            if not service.startswith("swarmctl-takeover-"):
                expect(name not in found, f"{name} runs twice")
                found[name] = (host, it["Id"])
    return found


def check(side: str, word: str) -> None:
    """Finds all that was written so far, and writes `word`."""
    running = containers()
    own = {it["Status"].get("ContainerStatus", {}).get("ContainerID") for it in get("m1", side, "/tasks")}
    expect({name for name, it in running.items() if it[1] not in own} == {"plain.1"}, "a task runs on the wrong side")

    def inside(name: str, script: str) -> str:
        host, container = running[name]
        return run(host, f"{SWARM} exec -i {container} sh -e", script.encode())

    files = [(f"app_notes.{slot}", path) for slot in (1, 2, 3) for path in ("/anonymous", "/slot")]
    files += [(f"app_each.{host}", "/anonymous") for host in HOSTS] + [("app_writer.1", "/var/lib/postgresql/data")]
    for name, path in files:
        written[name, path].append(f"{name}:{word}")
        lines = inside(name, f"echo {name}:{word} >>{path}/log; cat {path}/log").split()
        expect(lines == written[name, path], f"{path} of {name} has {lines}")

    def acknowledged() -> set[str]:
        return set(run("w2", "cat /var/acks/log").split())

    before = acknowledged()
    until("the client writes", lambda: acknowledged() > before)
    acks = acknowledged()
    rows = set(inside("app_postgres.1", "psql -qAt -U postgres -c 'select id from rows'").split())
    expect(acks <= rows, f"rows are lost: {acks - rows}")
    starts = inside("app_postgres.1", "cat $PGDATA/starts.log")
    expect("shared" not in starts and starts.count("empty") == 1, f"PostgreSQL's starts:\n{starts}")

    expect(DIGEST in inside("app_notes.1", "sha256sum /run/secrets/binary"), "the secret has changed")
    for name, other in (("plain.1", "notes"), ("app_each.m1", "lone")):
        until(f"{name} reaches {other}", lambda: "root" in inside(name, f"timeout 5 wget -qO- http://{other}:8000/etc/passwd || true"))
    if not SHORT:
        check_traefik_and_demo(running["demo_api-gateway.1"][0], word)

    runs = sorted(line for host in HOSTS for line in run(host, "cat /var/runs/log").split())
    expect(runs == ["everywhere"] * len(HOSTS) + ["job", "once"], f"jobs have run again: {runs}")
    gaps = "select round(extract(epoch from at - lag(at) over (order by id)), 1) as gap from rows"
    pauses = inside("app_postgres.1", f"psql -qAt -U postgres -c 'select * from ({gaps}) it where gap > 4'").split()
    say(f"{word}: all data is there, with {len(acks)} rows; seconds without a write: {pauses}")


def check_traefik_and_demo(gateway: str, word: str) -> None:
    fetch = "curl -s -m 10 --noproxy '*'"
    until("Traefik serves the secret", lambda: DIGEST in run("w1", f"{fetch} http://m1:8000/run/secrets/binary | sha256sum"))
    shop = f"{fetch} -f http://{gateway}/Customers"
    until("the demo answers", lambda: attempt("m1", shop).returncode == 0)
    listed = run("m1", shop)
    expect(all(it in listed for it in customers), f"the demo has lost customers: {listed}")
    customer = f'{{"name": "{word}", "address": "1 Loop Lane"}}'
    customers.append(run("m1", f"{shop} -X PUT -H 'content-type: application/json' -d '{customer}'"))


def check_redeploys() -> None:
    before = containers()
    for program in ("swarmctl deploy", f"{CLUSTER} stack deploy --detach", "swarmctl deploy"):
        deploy(program)
        updated = [it["Spec"]["Name"] for it in get("m1", CLUSTER, "/services") if it.get("UpdateStatus", {}).get("State") == "updating"]
        expect(containers() == before and not updated, f"{program} replaces tasks: {updated} {before.items() - containers().items()}")
    say("unchanged files replace no task")


def versions() -> object:
    return [sorted((it["ID"], it["Version"]["Index"]) for it in get("m1", SWARM, f"/{kind}")) for kind in ("services", "secrets", "nodes")]


def finish(first: dict[str, tuple[str, str]]) -> None:
    run("w1", f"{SWARM} network create --attachable local; {SWARM} run -d --name beside --network local localhost/box:1 sleep 999")
    expect(b"--accept bridge:w1/local" in attempt("m1", "swarmctl takeover --finish --yes").stderr, "a container would lose its network")
    run("w1", f"{SWARM} rm -f beside")
    running = containers()
    takeover("--finish --yes")
    expect(containers() == running and running["plain.1"] == first["plain.1"], "containers were replaced")
    for host in HOSTS:
        expect(get(host, SWARM, "/info")["Swarm"]["LocalNodeState"] == "inactive", f"{host} is still in the Swarm")
    roles = {it["Description"]["Hostname"]: it["Spec"]["Role"][0] for it in get("m1", CLUSTER, "/nodes")}
    expect(roles == {it: it[0] for it in HOSTS}, f"the roles are {roles}")
    check_redeploys()
    run("w1", f"{SWARM} restart plain")
    check(CLUSTER, "finished")
    run("m1", "swarmctl status")


def short_scenario() -> None:
    check(SWARM, "before")
    first = containers()
    refused("--yes", "--accept secret:template")
    takeover(FORWARD)
    finish(first)


def scenario() -> None:
    own_time = stop_and_start_demo()
    check(SWARM, "before")
    before, first = versions(), containers()
    print(run("m1", "swarmctl takeover --plan --accept secret:template"))
    refused("--yes", "--accept secret:template")
    refused("--accept secret:template", "--yes")
    refused("--back --yes", "no takeover")
    expect(versions() == before, "a plan or a refusal has changed the Swarm")

    pause = takeover(FORWARD)[-1]
    say(f"the demo paused for {pause} s; Swarm alone stops and starts it in {own_time:.1f} s")
    check(CLUSTER, "moved")
    expect({k: v[0] for k, v in containers().items()} == {k: v[0] for k, v in first.items()}, "tasks have changed hosts")
    check_redeploys()
    for host in HOSTS:
        found = attempt(host, f"find /var/lib/swarmctl* /var/lib/docker/containers /var/log /tmp -xdev -type f | xargs grep -l {MARK}")
        expect(not found.stdout, f"a secret is on the disk of {host}: {found.stdout!r}")
    # A pipeline that still points at the Swarm.
    run("m1", f"cd {STACKS}; . ./variables; {SWARM} stack deploy --detach --resolve-image never -c app.yml app")
    check(CLUSTER, "fenced")

    run("m1", "echo new | swarmctl secret create added -")
    refused("--back --yes", "--accept secret:added;")
    takeover("--back --yes --accept secret:added", kill_at="starting in the Swarm")
    takeover("--back --yes --accept secret:added")
    check(SWARM, "returned")

    for line in ("m1 is a manager", "stopping in the Swarm", "Group 2", "  starting"):
        takeover(FORWARD, kill_at=line)
        containers()
    refused("--finish --yes", "not all services have moved")
    takeover(FORWARD)
    check(CLUSTER, "resumed")

    finish(first)

    expect(attempt("m1", "swarmctl restart app_writer").returncode, "a restart drops the files of an anonymous volume")
    run("m1", "swarmctl service update --accept-data-loss --env-add CHANGED=1 app_writer; swarmctl service update --force keys_job")
    expect("_anonymous-" not in str(get("m1", CLUSTER, "/services/app_writer")["Spec"]), "an update keeps the anonymous volume")
    until("a forced job runs", lambda: sum(run(it, "cat /var/runs/log").split().count("job") for it in HOSTS) == 2)
    # Last, because other load on the machine can fail it.
    expect(pause <= own_time + 10, "the pause was too long")


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    only_swarm = os.environ.get("ONLY") == "swarm"
    try:
        set_up()
        if not only_swarm:
            (short_scenario if SHORT else scenario)()
    except Failure as failure:
        say(f"FAILED: {failure}")
        return 1
    finally:
        if only_swarm or os.environ.get("KEEP"):
            say(f"kept, with its stack files in {STACKS}: swarmctl lab --name {LAB} exec m1; swarmctl lab --name {LAB} down")
        else:
            lab("down")
    say("ok")
    return 0


if __name__ == "__main__":
    sys.exit(main())
