#!/usr/bin/env python3
"""Records what a released manager makes of its log, for tests/released/COMMIT/log.tar.gz.

    unshare --net scripts/record-log.py ORCHESTRATOR DISK.tar.gz OUT.tar.gz

DISK is the state directory of a manager of that release, from a cluster that ran real tasks. The
manager continues alone, gets requests on both sides of each validation rule, and writes a snapshot
while it still has the whole log. Tests replay that log and compare the result with the snapshot.
"""

import json
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from typing import Any

Json = dict[str, Any]

SNAPSHOT_EVERY = 330
LONG_HOSTNAME = "{{.Service.Name}}-{{.Task.Slot}}-{{.Node.Hostname}}.internal.example"
LONE = {"SecretName": "lone"}

CONTAINERS: list[Json] = [
    *({"Image": it} for it in ["", "Web", "a:", "a//b", "Host.io:5/a:B", "a@sha256:1", "a@1"]),
    *({"Hostname": it} for it in ["h" * 63, "h" * 64, "h." * 32, "h." * 33]),
    *({"StopGracePeriod": it} for it in [-1, 0]),
    *({"Healthcheck": it} for it in [{"Interval": 999_999}, {"Timeout": 10**6}, {"Retries": -1}]),
    *(
        {"Mounts": [{"Type": kind, "Source": source, "Target": "/a"}]}
        for kind in ["bind", "volume", "image", "npipe"]
        for source in ["", "a", "/a"]
    ),
    {"Mounts": [{"Target": "/a"}, {"Target": "/a/"}]},
    {"Mounts": [{}]},
    *({"Secrets": it} for it in [[LONE], [LONE, LONE], [{"SecretName": "none"}]]),
    *({"Configs": [{"ConfigName": it}]} for it in ["lone", "none"]),
    {"Unknown": 0.1},
]
TASKS: list[Json] = [
    {"Runtime": "plugin"},
    {"ContainerSpec": None},
    *({"Resources": {"Limits": {"MemoryBytes": it}}} for it in [2**22 - 1, 2**22]),
    *({"Resources": {"Reservations": {"NanoCPUs": it}}} for it in [999_999, 10**6]),
    *({"RestartPolicy": it} for it in [{}, {"Condition": "always"}, {"Delay": -1}, {"Window": -1}]),
    *({"Placement": {"Constraints": [it]}} for it in ["a", "a==b", "node.role!=worker", "a=b"]),
    *(
        {"Networks": [{"Target": name} for name in it.split()]}
        for it in ["lone", "lone lone", "ingress", "host", "none-such"]
    ),
]
PORT = {"TargetPort": 80, "PublishedPort": 9001}
SERVICES: list[Json] = [
    *({"Name": it} for it in ["", "-", "a_b", "a.b", "n" * 63, "n" * 64]),
    *({"Labels": {"swarmctl.local-volumes": it}} for it in ["x", "move"]),
    *({"Labels": {"swarmctl.node-timeout": it}} for it in ["x", "-1s", "1h30m", "1d", "5"]),
    {"Mode": {"Global": {}, "Replicated": {}}},
    *({"Mode": {"ReplicatedJob": it}} for it in [{}, {"MaxConcurrent": 0}]),
    *({"Mode": {"GlobalJob": {}}, it: {}} for it in ["UpdateConfig", "RollbackConfig"]),
    *({"UpdateConfig": {"MaxFailureRatio": it}} for it in [0.3, 1.1]),
    *({"RollbackConfig": it} for it in [{"Delay": -1}, {"Order": "x"}, {"FailureAction": "x"}]),
    *({"EndpointSpec": {"Mode": it, "Ports": [{"TargetPort": 80}]}} for it in ["x", "dnsrr", "vip"]),
    *({"EndpointSpec": {"Ports": it}} for it in [[{}], [PORT, PORT], [PORT], [PORT]]),
    {"EndpointSpec": {"Ports": [PORT | {"PublishMode": "host", "HostIP": "127.0.0.1"}]}},
    {"Name": "loop", "DependsOn": [{"Service": "loop"}]},
]
NETWORKS: list[Json] = [
    *({"Name": it} for it in ["lone", "a b"]),
    *({it: True} for it in ["Ingress", "ConfigOnly", "EnableIPv6"]),
    *({"IPAM": {"Config": [{"Subnet": it}]}} for it in ["x", "172.30.0.0/24", "172.30.0.0/25"]),
    {"IPAM": {"Config": [{"Subnet": "172.31.0.0/24", "Gateway": "172.29.0.1"}]}},
]
FILES: list[Json] = [
    *({"Name": it} for it in ["lone", "a.b", ".a", "n" * 64, "n" * 65]),
    *({"Data": it} for it in ["", "!", "eA"]),
    *({"Templating": {"Name": it}} for it in ["golang", "x"]),
]


def call(socket: Path, method: str, path: str, body: Json | None = None) -> Any:
    """The response, whatever its status; None if there is none."""
    command = ["curl", "-s", "--unix-socket", str(socket), "-X", method, f"http://localhost{path}"]
    if body is not None:
        command += ["-H", "Content-Type: application/json", "-d", json.dumps(body)]
    return json.loads(subprocess.run(command, capture_output=True, check=False).stdout or "null")


def with_task(task: Json) -> Json:
    return {"TaskTemplate": {"ContainerSpec": {"Image": "tiny:v1"}} | task}


def with_container(container: Json) -> Json:
    return with_task({"ContainerSpec": {"Image": "tiny:v1"} | container})


def write(socket: Path) -> None:
    plain = with_task({}) | {"Mode": {"Replicated": {"Replicas": 0}}}
    # Which of these two exists depends on the release.
    twins = [with_container(it) | {"Name": "web"} for it in [{"Hostname": LONG_HOSTNAME}, {}]]
    services = [*twins, *map(with_container, CONTAINERS), *map(with_task, TASKS), *SERVICES]
    for kind, base, specs in [
        ("services", plain, services),
        ("networks", {"Driver": "overlay"}, NETWORKS),
        ("secrets", {"Data": "eA=="}, FILES),
        ("configs", {"Data": "eA=="}, FILES),
    ]:
        for number, spec in enumerate(specs):
            call(socket, "POST", f"/{kind}/create", {"Name": f"case-{number}"} | base | spec)
    for query, labels in [
        ("", {"a": "1"}),
        ("&rollback=previous", {}),
        ("", {"swarmctl.node-timeout": "x"}),
        ("", {"swarmctl.status": '{"at":5}'}),
    ]:
        web = call(socket, "GET", "/services/web")
        path = f"/services/web/update?version={web['Version']['Index']}{query}"
        call(socket, "POST", path, web["Spec"] | {"Labels": labels})
    swarm = call(socket, "GET", "/swarm")
    path = f"/swarm/update?version={swarm['Version']['Index']}"
    call(socket, "POST", path, swarm["Spec"] | {"Dispatcher": {"HeartbeatPeriod": 1}})
    for path in ["/services/shop_db", "/secrets/lone", "/networks/lone", "/nodes/m3?force=1"]:
        call(socket, "DELETE", path)


def record(orchestrator: str, disk: str, out: str, work: Path) -> None:
    with tarfile.open(disk) as archive:
        archive.extractall(work, filter="data")
    data, socket = work / "swarmctl", work / "api.sock"
    snapshots = data / "manager/snapshots"
    before = set(snapshots.glob("*.snapshot"))
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    command = [orchestrator, "--force-new-cluster", f"--snapshot-every={SNAPSHOT_EVERY}"]
    command += [f"--data-dir={data}", f"--api-socket={socket}", "--listen-addr=127.0.0.1:2377"]
    with subprocess.Popen(command) as manager:
        try:
            for _ in range(300):
                if "ID" in (call(socket, "GET", "/swarm") or {}):
                    break
                time.sleep(0.1)
            write(socket)
            if set(snapshots.glob("*.snapshot")) - before:
                sys.exit("the snapshot came before the last request; raise SNAPSHOT_EVERY")
            for number in range(2 * SNAPSHOT_EVERY):
                if set(snapshots.glob("*.snapshot")) - before:
                    break
                call(socket, "POST", "/configs/create", {"Name": f"pad-{number}", "Data": "eA=="})
        finally:
            manager.kill()
    with tarfile.open(out, "w:gz") as archive:
        for name in ["certificates", "manager"]:
            archive.add(data / name, f"swarmctl/{name}")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as directory:
        record(sys.argv[1], sys.argv[2], sys.argv[3], Path(directory))
