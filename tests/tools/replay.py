"""What Swarm's tools ask, and what they need of the answers. The same checks run on stock Swarm.

Services use `dnsrr` and host ports, because stock Swarm needs IPVS for anything else.
"""

import json
import sys
import time
import traceback
from functools import partial
from typing import Any

from hosts import Failure, Host, lab, same, until

M1, W1 = Host("m1"), Host("w1")
IMAGE = "localhost/web:1"
SOCKET = "/var/run/docker.sock"
CREATE = "docker service create -d --no-resolve-image --endpoint-mode dnsrr"
TRAEFIK = "swarm-demo/traefik:1 --global.checknewversion=false --providers.swarm.refreshseconds=2 --providers.swarm.exposedbydefault=false"


def spec(name: str, network: str, **container: object) -> dict[str, Any]:
    task = {
        "ContainerSpec": {"Image": IMAGE, **container},
        "Networks": [{"Target": network}],
        "Placement": {"Constraints": ["node.role == worker"]},
    }
    return {"Name": name, "Labels": routed(name), "TaskTemplate": task, "EndpointSpec": {"Mode": "dnsrr"}}


def routed(name: str) -> dict[str, str]:
    return {
        "traefik.enable": "true",
        f"traefik.http.routers.{name}.rule": f"Host(`{name}.test`)",
        f"traefik.http.services.{name}.loadbalancer.server.port": "80",
    }


def serves(port: int, name: str) -> None:
    until(lambda: same(M1.run(f"curl -sS -m 5 -H 'Host: {name}.test' http://{M1.address}:{port}"), "hello"))


def update(path: str, **fields: object) -> Any:
    old = M1.get(path)
    return M1.post(f"{path}/update", old["Spec"] | fields, version=old["Version"]["Index"])


def portainer_agent(host: Host) -> None:
    """Finds its role, its address and its peers."""
    listed = until(lambda: host.container("portainer_agent"))
    own = listed["Id"]
    ask = partial(host.get_inside, own)
    swarm = ask("/info")["Swarm"]
    node = M1.get(f"/nodes/{swarm['NodeID']}")
    same((node["Description"]["Hostname"], swarm["ControlAvailable"]), (host.name, host is M1))
    same(node.get("ManagerStatus", {}).get("Leader", False), host is M1)
    endpoint = ask(f"/containers/{own}/json")["NetworkSettings"]["Networks"]["portainer_default"]
    network = M1.get("/networks/portainer_default")["Id"]
    same(endpoint["NetworkID"], network)
    same(listed["NetworkSettings"]["Networks"]["portainer_default"]["NetworkID"], network)
    shown = ask(f"/networks/{network}")
    same([shown[key] for key in ("Id", "Scope", "Driver", "Ingress")], [network, "swarm", "overlay", False])
    same(shown["Containers"][own]["IPv4Address"].split("/")[0], endpoint["IPAddress"])
    until(lambda: same({it["IP"] for it in ask(f"/networks/{network}")["Peers"]}, {M1.address, W1.address}))
    same([it["Id"] for it in host.get("/containers/json", filters={"network": [network]})], [own])
    events = host.call("GET", "/events", since=1, until=int(time.time()) + 1, filters={"type": ["network"], "event": ["connect"]})
    same(network in [json.loads(line)["Actor"]["ID"] for line in events.splitlines()], True)
    until(lambda: same(host.run(f"docker exec {own} nslookup -type=a tasks.portainer_agent.").count("Name:"), 2))
    for path in ("/version", "/containers/json?all=1", "/images/json", "/volumes", "/networks"):
        ask(path)


def portainer() -> None:
    agent = {"image": IMAGE, "volumes": [f"{SOCKET}:{SOCKET}"], "deploy": {"mode": "global", "endpoint_mode": "dnsrr"}}
    stack = json.dumps({"version": "3.8", "services": {"agent": agent}})
    M1.run("docker stack deploy --prune --with-registry-auth --resolve-image=never -c - portainer", stack)
    for host in (M1, W1):
        portainer_agent(host)
    same([it["Description"]["Resources"]["NanoCPUs"] > 0 for it in M1.get("/nodes")], [True, True])
    same([it["Spec"]["Labels"]["com.docker.stack.namespace"] for it in M1.get("/services")], ["portainer"])
    M1.run("docker stack rm portainer")


def swarmpit() -> None:
    labels = {"com.docker.stack.namespace": "pit"}
    in_stack = {"label": ["com.docker.stack.namespace=pit"]}
    for path in ("/version", "/info", "/swarm", "/system/df", "/volumes", f"/images/{IMAGE}/json"):
        M1.get(path)
    bodies = {"networks": {"Driver": "overlay"}, "secrets": {"Data": "eA=="}, "configs": {"Data": "eA=="}, "services": spec("pit", "pit")}
    ids = {}
    for kind, body in bodies.items():
        key = "Id" if kind == "networks" else "ID"
        ids[kind] = M1.post(f"/{kind}/create", body | {"Name": "pit", "Labels": labels})[key]
        same([it[key] for it in M1.get(f"/{kind}", filters=in_stack)], [ids[kind]])
    service, node = f"/services/{ids['services']}", W1.get("/info")["Swarm"]["NodeID"]
    until(lambda: W1.container("pit"))
    for filters in (in_stack, {"service": [ids["services"]], "node": [node]}):
        (task,) = M1.get("/tasks", filters=filters | {"desired-state": ["running"]})
        same(M1.get(f"/tasks/{task['ID']}")["NetworksAttachments"][0]["Network"]["ID"], ids["networks"])
    logs = partial(M1.call, "GET", f"{service}/logs", details=True, stdout=True, stderr=True, timestamps=True, since=1)
    until(lambda: same(f"com.docker.swarm.task.id={task['ID']} started".encode() in logs(), True))
    for path in (service, f"/nodes/{node}", f"/secrets/{ids['secrets']}"):
        update(path, Labels={"edited": "yes"})
        same(M1.get(path)["Spec"]["Labels"], {"edited": "yes"})
    same(M1.get(service)["PreviousSpec"]["Labels"], labels)
    for kind in reversed(ids):
        until(partial(M1.call, "DELETE", f"/{kind}/{ids[kind]}"))


def shepherd() -> None:
    M1.run(f"{CREATE} --name sheep --replicas 0 {IMAGE}")
    for tag, previous in ((1, 1), (2, 1), (2, 2)):
        M1.run(f"docker service update sheep -d --no-resolve-image --image localhost/web:{tag}")
        shown = M1.run("docker service inspect sheep -f '{{.PreviousSpec.TaskTemplate.ContainerSpec.Image}}'")
        same(shown, f"localhost/web:{previous}")


def traefik() -> None:
    M1.run("docker network create -d overlay edge")
    flags = f"--constraint node.role==manager -p mode=host,target=80,published=8080 --mount type=bind,src={SOCKET},dst={SOCKET},ro"
    M1.run(f"{CREATE} --name traefik --network edge {flags} {TRAEFIK}")
    M1.post("/services/create", spec("first", "edge"))
    serves(8080, "first")
    before = M1.container("traefik")["Id"]
    if "swarmctl" in [it["Name"] for it in M1.get("/version")["Components"]]:
        lab("restart", "agent", "m1")
        until(lambda: M1.run("docker node ls"))
    update("/services/first", Labels=routed("second"))
    serves(8080, "second")
    same(M1.container("traefik")["Id"], before)
    M1.run("docker service rm traefik first")


def dokploy() -> None:
    """Its Traefik is a plain container, and routes to services and to other plain containers."""
    M1.post("/networks/create", {"Name": "dokploy", "Driver": "overlay", "Attachable": True})
    image, *flags = f"{TRAEFIK} --providers.docker.network=dokploy --providers.docker.exposedbydefault=false".split()
    attached = {"NetworkingConfig": {"EndpointsConfig": {"dokploy": {}}}}
    host = {"Binds": [f"{SOCKET}:{SOCKET}"], "PortBindings": {"80/tcp": [{"HostPort": "8081"}]}, "RestartPolicy": {"Name": "always"}}
    M1.post("/containers/create", attached | {"Image": image, "Cmd": flags, "ExposedPorts": {"80/tcp": {}}, "HostConfig": host}, name="proxy")
    M1.post("/containers/create", attached | {"Image": IMAGE, "Labels": routed("plain"), "HostConfig": {"NetworkMode": "dokploy"}}, name="plain")
    M1.run("docker start proxy plain")
    app = spec("app", "dokploy")
    M1.post("/services/create", app)
    serves(8081, "app")
    serves(8081, "plain")
    same({"proxy", "plain"} - {it["Name"] for it in M1.get("/networks/dokploy")["Containers"].values()}, set())
    old = W1.container("app")["Id"]
    same(update("/services/app", version=1, TaskTemplate=app["TaskTemplate"] | {"ForceUpdate": 1})["Warnings"], None)
    until(lambda: same(W1.container("app")["Id"] == old, False))
    # An isolated deployment has a network of its own.
    M1.run("docker network create -d overlay --attachable isolated")
    M1.post("/services/create", spec("alone", "isolated"))
    M1.run("docker network connect isolated proxy")
    serves(8081, "alone")
    for each in (M1, W1):
        each.run("docker system prune --all --force")
    serves(8081, "app")
    M1.run("docker network disconnect isolated proxy; docker rm -f proxy plain; docker service rm app alone")


def caprover() -> None:
    """NetData is a plain container beside the services."""
    M1.post("/networks/create", {"Name": "captain", "Driver": "overlay", "Attachable": True})
    body = spec("captain", "captain")
    M1.post("/services/create", {"name": body.pop("Name"), **body})
    task = until(lambda: W1.container("captain"))["Id"]
    host = {"NetworkMode": "captain", "RestartPolicy": {"Name": "always"}}
    M1.post("/containers/create", {"Image": IMAGE, "HostConfig": host}, name="netdata")
    M1.post("/containers/netdata/start")
    for each in (M1, W1):
        each.post("/containers/prune")
    until(lambda: same(W1.run(f"docker exec {task} timeout 5 wget -qO- http://netdata"), "hello"))
    until(lambda: same(M1.run("docker exec netdata timeout 5 wget -qO- http://captain"), "hello"))
    M1.run("docker stop netdata; docker rm -f netdata; docker service rm captain")


def main() -> int:
    status = 0
    for tool in (portainer, swarmpit, shepherd, traefik, caprover, dokploy):
        try:
            tool()
            print(f"{tool.__name__}: ok", flush=True)
        except (Failure, LookupError, ValueError):
            print(f"{tool.__name__}: FAILED\n{traceback.format_exc()}", flush=True)
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
