"""A Debian machine in QEMU. It reaches the other machines and nothing else."""

import os
import signal
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from pathlib import Path

BOX = Path("target/box")
RUN = Path("target/test-vm")
FIRST_PORT = int(os.environ.get("PORT", "22930"))
FORWARDED = (22, 80, 8080, 8081)
# In seconds, for emulation on a busy processor.
PATIENCE = 300


class Failure(Exception):
    """Ends a case."""


def say(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", flush=True)


def expect(condition: object, complaint: str) -> None:
    if not condition:
        raise Failure(complaint)


def until(what: str, condition: Callable[[], object], seconds: int = PATIENCE, pause: float = 5) -> None:
    """The default pause is for conditions that run a command in a machine."""
    began = time.monotonic()
    while not condition():
        expect(time.monotonic() - began < seconds, f"not within {seconds} s: {what}")
        time.sleep(pause)
    say(f"  {what} ({time.monotonic() - began:.0f} s)")


@dataclass(frozen=True)
class Machine:
    name: str
    number: int
    address: str

    def file(self, suffix: str) -> Path:
        return RUN / f"{self.name}.{suffix}"

    def port(self, inside: int) -> int:
        """The port of 127.0.0.1 that leads to one of the machine."""
        return FIRST_PORT + self.number * len(FORWARDED) + FORWARDED.index(inside)

    def pid(self) -> int | None:
        try:
            pid = int(self.file("pid").read_text())
            return pid if str(self.file("pid")) in Path(f"/proc/{pid}/cmdline").read_text() else None
        except OSError:
            return None

    def power_on(self, days_ahead: int = 0) -> None:
        if self.pid():
            return
        clock = datetime.now(timezone.utc) + timedelta(days=days_ahead)
        forwards = ",".join(f"hostfwd=tcp:127.0.0.1:{self.port(it)}-:{it}" for it in FORWARDED)
        # With norandmaps the emulator translates a program once, not at each start.
        kernel = (
            f"norandmaps panic=1 box.address={self.address}/24 systemd.default_timeout_start_sec={PATIENCE} "
            "systemd.mask=user@0.service systemd.mask=systemd-networkd-wait-online.service"
        )
        options = f"""
            -daemonize -no-reboot -rtc base={clock:%Y-%m-%dT%H:%M:%S}
            -nic user,model=virtio-net-pci,restrict=on,{forwards}
            -netdev socket,id=lan,mcast=230.0.0.56:{FIRST_PORT},localaddr=127.0.0.1
            -device virtio-net-pci,netdev=lan,mac=52:54:00:56:00:0{self.number + 1}
        """
        subprocess.run(["scripts/qemu.sh", BOX, RUN / self.name, "1536", kernel, *options.split()], check=True)

    def wait_for_boot(self) -> None:
        def is_up() -> bool:
            expect(self.pid(), f"{self.name} is off: see {self.file('console')}")
            return self.attempt("systemctl is-active docker").returncode == 0

        until(f"{self.name} is up", is_up, 3 * PATIENCE)

    def kill(self) -> None:
        if pid := self.pid():
            os.kill(pid, signal.SIGKILL)

    def attempt(self, script: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        # One connection for all commands: making one takes seconds under emulation.
        ssh = f"""
            timeout {2 * PATIENCE} ssh -F none -i {BOX}/key -p {self.port(22)} -o BatchMode=yes -o LogLevel=ERROR
            -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ConnectTimeout=20
            -o KexAlgorithms=curve25519-sha256
            -o ControlMaster=auto -o ControlPath={self.file("ssh")} -o ControlPersist=600 root@127.0.0.1
        """
        return subprocess.run([*ssh.split(), f"set -e\n{script}"], input=stdin, capture_output=True, check=False)

    def run(self, script: str, stdin: bytes = b"") -> str:
        done = self.attempt(script, stdin)
        expect(done.returncode == 0, f"{self.name}# {script}\n{(done.stdout + done.stderr).decode()}")
        return done.stdout.decode().strip()


M1 = Machine("m1", 0, "192.168.56.11")
W1 = Machine("w1", 1, "192.168.56.101")
CLONE = Machine("w2", 2, "192.168.56.102")
NODES = (M1, W1)
