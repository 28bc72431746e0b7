"""The default Docker socket of the lab's hosts, whoever serves it."""

import http.client
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable
from typing import Any, TypeVar
from urllib.parse import urlencode

T = TypeVar("T")


class Failure(Exception):
    """An answer that the tool could not work with."""


def same(found: object, expected: object) -> None:
    if found != expected:
        raise Failure(f"found {found!r}, expected {expected!r}")


def until(look: Callable[[], T]) -> T:
    """Repeats `look` until it raises no failure."""
    deadline, pause = time.monotonic() + 90, 0.2
    while True:
        try:
            return look()
        except Failure:
            if time.monotonic() > deadline:
                raise
        time.sleep(pause)
        pause = min(pause * 2, 2)


def lab(*words: str, stdin: str = "") -> str:
    done = subprocess.run(["swarmctl", "lab", *words], input=stdin, capture_output=True, text=True, timeout=300, check=False)
    if done.returncode:
        raise Failure(f"{' '.join(words)}: {done.stderr}")
    return done.stdout.strip()


class Host:
    def __init__(self, name: str) -> None:
        found = next(it for it in json.loads(lab("ls", "--format", "json")) if (it["lab"], it["name"]) == (os.environ["SWARMCTL_LAB"], name))
        self.name: str = name
        self.address: str = found["address"]
        self.path: str = found["engine_socket"]

    def run(self, script: str, stdin: str = "") -> str:
        return lab("exec", self.name, "env", "DOCKER_HOST=unix:///run/docker.sock", "sh", "-ec", script, stdin=stdin)

    def call(self, method: str, path: str, body: object = None, **query: object) -> bytes:
        encoded = urlencode({key: it if isinstance(it, str) else json.dumps(it) for key, it in query.items()})
        connection = http.client.HTTPConnection("docker")
        with socket.socket(socket.AF_UNIX) as stream:
            stream.settimeout(120)
            stream.connect(self.path)
            connection.sock = stream
            text = None if body is None else json.dumps(body)
            connection.request(method, f"{path}?{encoded}", text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            answer = response.read()
        if response.status >= 400:
            raise Failure(f"{method} {path} on {self.name}: {response.status} {answer!r}")
        return answer

    def get(self, path: str, **query: object) -> Any:
        return json.loads(self.call("GET", path, None, **query))

    def post(self, path: str, body: object = None, **query: object) -> Any:
        return json.loads(self.call("POST", path, body, **query) or "null")

    def container(self, service: str) -> Any:
        """The service's one running container on this host."""
        found = self.get("/containers/json", filters={"label": [f"com.docker.swarm.service.name={service}"]})
        same(len(found), 1)
        return found[0]

    def get_inside(self, container: str, path: str) -> Any:
        """Asks the socket that the container has mounted."""
        pid = self.get(f"/containers/{container}/json")["State"]["Pid"]
        return json.loads(self.run(f"curl -fsS --unix-socket /proc/{pid}/root/var/run/docker.sock http://docker{path}"))
