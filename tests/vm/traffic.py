"""Steady requests, and the rule that `status` is not healthy while they keep failing."""

import time
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from threading import Event, Thread

from cluster import is_healthy
from machine import M1, W1, Machine, say, until

PAUSE = 4
TIMEOUT = 8
# Seconds that `status` may lag.
GRACE = 60
# One answer ends no outage: only one of two tasks may be cut off.
ANSWERS_TO_RECOVER = 4


def get(machine: Machine, port: int, path: str, delay: float = 0) -> str:
    """The body, or the error. `delay` lies between connecting and asking."""
    connection = HTTPConnection("127.0.0.1", machine.port(port), timeout=TIMEOUT)
    try:
        connection.connect()
        time.sleep(delay)
        connection.request("GET", path, headers={"Host": "web.example.test"})
        return connection.getresponse().read().decode().strip()
    except (OSError, HTTPException) as error:
        return repr(error)
    finally:
        connection.close()


@dataclass
class Client:
    name: str
    machine: Machine
    port: int
    path: str = "/"
    sent: int = 0
    failed: int = 0
    answers_in_a_row: int = 0
    failing_since: float | None = None
    longest_outage: float = 0
    was_called_healthy: bool = False

    def ask(self) -> None:
        began = time.monotonic()
        self.sent += 1
        if get(self.machine, self.port, self.path) == "ok":
            self.answers_in_a_row += 1
            if self.answers_in_a_row >= ANSWERS_TO_RECOVER:
                self.failing_since = None
            return
        self.failed += 1
        self.answers_in_a_row = 0
        self.failing_since = self.failing_since or began
        self.longest_outage = max(self.longest_outage, time.monotonic() - self.failing_since)

    def keep_asking(self, stop: Event) -> None:
        while not stop.wait(PAUSE):
            self.ask()


class Traffic:
    def __init__(self) -> None:
        # These do not depend on w1.
        self.redundant = [
            Client("port on m1", M1, 8080),
            Client("route on m1", M1, 80),
            Client("service name", M1, 8080, "/cgi-bin/name"),
        ]
        self.clients = [
            *self.redundant,
            Client("route on w1", W1, 80),
            Client("secret through m1", M1, 8081, "/run/secrets/word"),
            Client("volume through w1", W1, 8081, "/data/kept"),
        ]
        self.stop = Event()
        self.threads = [Thread(target=it.keep_asking, args=[self.stop]) for it in self.clients]
        self.threads.append(Thread(target=self.watch_status))

    def __enter__(self) -> "Traffic":
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        for thread in self.threads:
            thread.join()
        say(f"  {sum(it.failed for it in self.clients)} of {sum(it.sent for it in self.clients)} requests failed")
        for it in self.clients:
            if it.failed:
                say(f"    {it.name}: {it.failed} of {it.sent}, for up to {it.longest_outage:.0f} s")

    def watch_status(self) -> None:
        while not self.stop.wait(10):
            overdue = [it for it in self.clients if time.monotonic() - (it.failing_since or float("inf")) > GRACE]
            if not overdue or not is_healthy():
                continue
            # The cluster may just have recovered, so requests that were under way do not count.
            self.stop.wait(TIMEOUT)
            before = [it.failed for it in overdue]
            self.stop.wait(2 * TIMEOUT)
            if is_healthy():
                for it, failed in zip(overdue, before):
                    it.was_called_healthy |= it.failed > failed

    def wait_for_answers(self, clients: list[Client] | None = None) -> None:
        before = [(it, it.sent) for it in clients or self.clients]
        until(
            "requests are answered",
            lambda: all(min(it.answers_in_a_row, it.sent - sent) >= ANSWERS_TO_RECOVER for it, sent in before),
            pause=0.5,
        )
