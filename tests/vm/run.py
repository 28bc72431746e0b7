"""Runs the cases of cases.py. scripts/test-vm.sh starts it, in the root of the repository."""

import argparse
import shutil
import signal
import sys
from pathlib import Path

from cases import CASES
from cluster import is_healthy, notifications, set_up
from machine import CLONE, M1, NODES, RUN, Failure, expect, say, until
from traffic import Traffic


def passes(name: str) -> bool:
    say(name)
    try:
        M1.run(": >/srv/webhook/received")
        with Traffic() as traffic:
            CASES[name](traffic)
            traffic.wait_for_answers()
            until("the cluster is healthy", is_healthy)
        for it in notifications():
            say(f"  webhook, {it['status']}: {it['summary']} {it.get('remedy', '')}")
        for client in traffic.clients:
            expect(not client.was_called_healthy, f"status was healthy while {client.name} kept failing")
    except Failure as failure:
        say(f"{name}: FAILED: {failure}\n{M1.attempt('swarmctl status 2>&1').stdout.decode()}")
        for machine in NODES:
            journal = machine.file(f"{name}.log")
            journal.write_bytes(machine.attempt("journalctl -b -n 2000").stdout)
            say(f"  see {journal}")
        return False
    say(f"{name}: ok")
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", action="store_true", help="leave the machines on for the next run")
    parser.add_argument("package", type=Path)
    parser.add_argument("cases", nargs="*", default=list(CASES))
    arguments = parser.parse_args()
    if unknown := set(arguments.cases) - set(CASES):
        parser.error(f"no case {', '.join(sorted(unknown))}; there are: offload, {', '.join(CASES)}")
    # The machines are daemons, and would outlive this process.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    if not any(machine.pid() for machine in (*NODES, CLONE)):
        shutil.rmtree(RUN, ignore_errors=True)
        RUN.mkdir(parents=True)
    results: list[bool] = []
    try:
        set_up(arguments.package)
        for name in arguments.cases:
            if not results or not results[-1]:
                until("the cluster is healthy", is_healthy)
            results.append(passes(name))
    except Failure as failure:
        say(f"FAILED: {failure}")
    finally:
        if not arguments.keep:
            for machine in (*NODES, CLONE):
                machine.kill()
    say(f"{sum(results)} passed, {results.count(False)} failed, {len(arguments.cases) - len(results)} not run")
    return int(sum(results) != len(arguments.cases))


if __name__ == "__main__":
    sys.exit(main())
