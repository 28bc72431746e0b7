"""What happens to the hosts. Each case begins with a healthy cluster and must end with one."""

import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from cluster import doctor, is_healthy, is_notified, join, status, status_says, tasks, wait_for_problem
from machine import CLONE, M1, NODES, W1, Machine, expect, say, until
from traffic import GRACE, Traffic, get

Case = Callable[[Traffic], None]
CASES: dict[str, Case] = {}
# Well below the data plane's resync of 60 s, which would hide a repair that is missing.
MAX_OUTAGE = 20
EXPIRED = "w1 cannot connect: its certificate"


def case(function: Case) -> Case:
    CASES[function.__name__.replace("_", "-")] = function
    return function


@contextmanager
def afterwards(machine: Machine, script: str) -> Iterator[None]:
    try:
        yield
    finally:
        machine.run(script)


@contextmanager
def undisturbed(traffic: Traffic, max_outage: int = MAX_OUTAGE) -> Iterator[None]:
    containers = W1.run("docker ps -q")
    yield
    expect(W1.run("docker ps -q") == containers, "containers of w1 were replaced")
    for client in traffic.clients:
        expect(client.longest_outage <= max_outage, f"{client.name} failed for over {max_outage} s")


def on_worker(traffic: Traffic, *commands: str) -> None:
    for command in commands:
        say(f"  w1# {command}")
        W1.run(command)
        traffic.wait_for_answers()


def create_spare(replicas: int) -> None:
    M1.run(f"swarmctl service create -d --name spare --replicas {replicas} --no-resolve-image localhost/box:1 sleep 9999")


def shut_down(*machines: Machine) -> None:
    for machine in machines:
        # The connection may end before the command does.
        machine.attempt("systemctl poweroff")
    until("the power is off", lambda: not any(machine.pid() for machine in machines), pause=0.5)


@case
def unit(traffic: Traffic) -> None:
    say("  " + W1.run("systemd-analyze security --threshold=62 swarmctl-agent").splitlines()[-1])
    W1.run("test /proc/1/ns/mnt -ef /proc/$(systemctl show -P MainPID swarmctl-agent)/ns/mnt")
    W1.run("findmnt -t tmpfs /var/lib/swarmctl/files; test -d /home/made/by/agent")
    expect("-" in M1.run("ps -L -o ni= -p $(pidof orchestrator)"), "the manager has raised no thread's priority")
    with undisturbed(traffic):
        on_worker(traffic, "systemctl restart swarmctl-agent", "systemctl kill -s KILL --kill-whom=main swarmctl-agent")
        W1.run("systemctl is-active swarmctl-agent")
    for machine in NODES:
        denied = machine.run("journalctl -u swarmctl-agent | grep -iE 'not permitted|permission denied' || true")
        expect(not denied, denied)


@case
def socket(_: Traffic) -> None:
    """Mounts are renewed inside the unit's sandbox, and the default path is shared with docker.socket."""
    mount = "-v /var/run/docker.sock:/mounted.sock:ro"
    mounted = "/proc/$(docker inspect -f '{{.State.Pid}}' tool)/root/mounted.sock"

    def shows(path: str, state: str) -> None:
        ask = f"docker -H unix://{path} info -f '{{{{.Swarm.LocalNodeState}}}}' || true"
        until(f"{path} is {state}", lambda: state in W1.run(ask).split())

    W1.run(f"docker -H unix:///run/swarmctl/docker.sock run -d --init --restart always --name tool {mount} localhost/box:1 sleep 1d")
    with afterwards(W1, "sed -i /^default-socket/d /etc/swarmctl/agent.toml; systemctl restart swarmctl-agent; docker rm -f tool"):
        W1.run("echo 'default-socket = true' >>/etc/swarmctl/agent.toml")
        for action in ("restart swarmctl-agent", "kill -s KILL swarmctl-agent", "daemon-reload", "restart docker", "restart docker.socket docker"):
            W1.run(f"systemctl {action}")
            shows("/run/docker.sock", "active")
            shows(mounted, "active")
    shows("/run/docker.sock", "inactive")


@case
def volumes(_: Traffic) -> None:
    """rsync and restic run inside the unit's sandbox."""
    enter = "cd /var/lib/docker/volumes/odd/_data"
    listing = f"{enter}; find . -printf '%p %y %m %U:%G %Ts\\n' | sort; cat owned; getcap capable"
    W1.run(f"docker volume create odd; {enter}; mknod disk b 8 0; echo x >owned; chown 7:8 owned; chmod 6750 owned")
    before = W1.run(f"{enter}; touch capable; setcap cap_net_raw+p capable; {listing}")
    until("the volume is known", lambda: "odd" in M1.run("swarmctl volume ls --cluster -q"))
    M1.run("swarmctl volume move odd m1")
    expect(M1.run(listing) == before, "the moved files differ")
    M1.run("echo example-password | swarmctl repository add local /srv/backups --password-file -")
    labels = " ".join(f"--label swarmctl.backup.{it}" for it in ("repository=local", "schedule=@yearly", "mode=live"))
    mount = "--mount source=odd,target=/odd"
    M1.run(f"swarmctl service create --no-resolve-image --init --name odd {labels} {mount} localhost/box:1 sleep 1d")
    with afterwards(M1, "swarmctl service rm odd; swarmctl repository rm local"):
        M1.run(f"swarmctl volume backup odd; ({enter}; rm ./*); swarmctl volume restore odd")
        expect(M1.run(listing) == before, "the restored files differ")


@case
def networkd(traffic: Traffic) -> None:
    with undisturbed(traffic):
        on_worker(traffic, "systemctl restart systemd-networkd", "networkctl reload; networkctl reconfigure eth0")


@case
def network_manager(traffic: Traffic) -> None:
    with afterwards(W1, "systemctl stop NetworkManager"), undisturbed(traffic):
        on_worker(traffic, *(f"systemctl {verb} NetworkManager" for verb in ("start", "reload", "restart")))


@case
def firewalld(traffic: Traffic) -> None:
    # firewalld itself drops new connections while it loads, which is slow under emulation.
    with afterwards(W1, "systemctl stop firewalld"), undisturbed(traffic, GRACE):
        for command in ("systemctl start firewalld", "systemctl reload firewalld", "systemctl restart firewalld"):
            W1.run(command)
            until(f"firewalld runs after `{command}`", lambda: W1.attempt("firewall-cmd --state").returncode == 0)
            traffic.wait_for_answers()
            until("doctor's connections work", lambda: doctor(W1, "traffic") == {"ok"})


@case
def ufw(traffic: Traffic) -> None:
    W1.run("ufw allow 22,80,2377,4789,8080,8081/tcp; ufw allow 4789/udp")
    with afterwards(W1, "ufw disable"), undisturbed(traffic):
        on_worker(traffic, "ufw --force enable", "ufw reload", "systemctl restart ufw")
        expect(doctor(W1, "traffic") == {"ok"}, "doctor's connections fail")


def tailscale_settings(is_on: bool) -> str:
    """What tailscaled 1.98 sets up."""
    mangle, rule = ("iptables -t mangle -I", "ip rule add") if is_on else ("iptables -t mangle -D", "ip rule del")
    masks = "--nfmask 0xff0000 --ctmask 0xff0000"
    return f"""
        sysctl net.ipv4.conf.all.src_valid_mark={int(is_on)}
        {mangle} OUTPUT -m conntrack --ctstate NEW -m mark ! --mark 0/0xff0000 -j CONNMARK --save-mark {masks}
        {mangle} PREROUTING -m conntrack --ctstate ESTABLISHED,RELATED -m connmark ! --mark 0/0xff0000 \
            -j CONNMARK --restore-mark {masks}
        {rule} pref 5210 fwmark 0x80000/0xff0000 lookup main
        {rule} pref 5250 fwmark 0x80000/0xff0000 unreachable
        {rule} pref 5270 lookup 52
    """


@case
def tailscale(traffic: Traffic) -> None:
    W1.run(tailscale_settings(True))
    with afterwards(W1, tailscale_settings(False)), undisturbed(traffic):
        # An overwritten mark only harms connections that are idle at first.
        for machine in NODES * 6:
            seen = get(machine, 8080, "/cgi-bin/client", delay=0.7)
            expect("10.0.2.2" in seen, f"through {machine.name}, instead of the client's address: {seen}")


@case
def deleted_rule(traffic: Traffic) -> None:
    rules, since = W1.run("ip rule"), W1.run("date +%s")
    with undisturbed(traffic):
        W1.run("ip rule del pref 100")
        until("the rule is back", lambda: W1.run("ip rule") == rules, 10, pause=1)
        traffic.wait_for_answers()
    warnings = W1.run(f"journalctl -u swarmctl-agent -p warning..warning --since @{since}")
    expect("; restoring it" in warnings, f"the repair is not among the warnings: {warnings}")


@case
def forwarding_blocked(_: Traffic) -> None:
    problem = "On w1, a firewall drops the packets between containers"
    expect(doctor(W1, "traffic") == {"ok"}, "doctor's connections fail beforehand")
    W1.run("nft 'add table inet block; add chain inet block drops { type filter hook forward priority 0; policy drop; }'")
    with afterwards(W1, "nft delete table inet block"):
        # Long enough for `status` to be judged, also if it forgets the problem.
        end = time.monotonic() + GRACE + 45
        wait_for_problem(problem)
        expect("problem" in doctor(W1, "traffic"), "doctor finds no problem")
        expect(W1.attempt("swarmctl doctor").returncode == 1, "doctor does not exit with 1")
        say("  doctor fails")
        time.sleep(max(0, end - time.monotonic()))
        expect(status_says(problem), "status no longer names the firewall")
    until("the webhook is told of the end", lambda: is_notified(problem, "resolved"))


@case
def engine_stopped(traffic: Traffic) -> None:
    problem = "On w1, Docker Engine does not respond"
    create_spare(2)
    with afterwards(W1, "systemctl start docker"), afterwards(M1, "swarmctl service rm spare"):
        until("w1 runs a task that can move", lambda: ("w1", "Running") in tasks("spare"))
        # A slow engine exits before it has stopped all containers.
        W1.run("systemctl stop docker.socket docker; systemctl kill -s KILL 'docker-*.scope'")
        wait_for_problem(problem)
        until("m1 has taken it over", lambda: tasks("spare").count(("m1", "Running")) == 2)
        for client in traffic.redundant:
            expect(client.longest_outage <= MAX_OUTAGE, f"{client.name} went on to use a dead task")
    until("the webhook is told of the end", lambda: is_notified(problem, "resolved"))


@case
def disk_full(traffic: Traffic) -> None:
    with afterwards(W1, "rm /var/lib/docker/filler"), undisturbed(traffic):
        # It fails, and keeps what it got.
        W1.attempt("fallocate -l 8G /var/lib/docker/filler")
        wait_for_problem("is full")
        create_spare(2)
        with afterwards(M1, "swarmctl service rm spare"):
            until("new tasks go only to m1", lambda: tasks("spare") == [("m1", "Running")] * 2)


@case
def clone(traffic: Traffic) -> None:
    with undisturbed(traffic):
        W1.run("sync")
        shutil.copy(W1.file("qcow2"), CLONE.file("qcow2"))
        CLONE.power_on()
        try:
            CLONE.wait_for_boot()
            wait_for_problem("is a clone of w1")
            expect(not CLONE.run("docker ps -q"), "the clone runs tasks")
            # The advised command must not take the original out of the cluster.
            CLONE.run("swarmctl leave")
            until("the cluster is healthy once the clone has left", is_healthy)
        finally:
            CLONE.kill()


def power_off_worker(traffic: Traffic) -> None:
    since = M1.run("date +%s")
    shut_down(W1)
    wait_for_problem("w1 has been down")
    events = M1.run(f"swarmctl events --node w1 --kind node --since {since}")
    expect("is down" in events and "stopped its agent" not in events, f"not taken for a shutdown:\n{events}")
    traffic.wait_for_answers(traffic.redundant)


@case
def poweroff(traffic: Traffic) -> None:
    try:
        power_off_worker(traffic)
    finally:
        W1.power_on()
        W1.wait_for_boot()


def recover_certificates(nodes: str) -> None:
    """The manager needs no help, and the worker at most one `join`."""
    until("m1 has a valid certificate", lambda: doctor(M1, "certificate") == {"ok"})
    if doctor(W1, "certificate") != {"ok"}:
        until("status names the certificate", lambda: status_says(EXPIRED))
        until("the webhook is told", lambda: is_notified(EXPIRED, "firing"))
        expect("problem" in doctor(W1, "certificate"), "doctor does not name the certificate")
        join()
    until("both nodes are ready", lambda: status().get("Nodes") == {"Good": 2, "All": 2})
    expect(doctor(W1, "certificate") == {"ok"}, "w1 has no valid certificate")
    expect(M1.run("swarmctl node ls -q") == nodes, "a node has a new id")


@case
def year_later(_: Traffic) -> None:
    nodes = M1.run("swarmctl node ls -q")
    shut_down(*NODES)
    for machine in NODES:
        machine.power_on(days_ahead=400)
    for machine in NODES:
        machine.wait_for_boot()
    recover_certificates(nodes)


@case
def clock_back(traffic: Traffic) -> None:
    if int(M1.run("date +%s")) < time.time() + 86_400:
        year_later(traffic)
        until("the cluster is healthy", is_healthy)
        M1.run(": >/srv/webhook/received")
    nodes = M1.run("swarmctl node ls -q")
    for machine in NODES:
        machine.run(f"date -s @{time.time():.0f}")
    traffic.wait_for_answers()
    # Open sessions would hide a certificate that is not valid yet.
    for machine in NODES:
        machine.run("systemctl restart swarmctl-agent")
    recover_certificates(nodes)
    create_spare(2)
    with afterwards(M1, "swarmctl service rm spare"):
        until("both nodes start tasks", lambda: sorted(tasks("spare")) == [("m1", "Running"), ("w1", "Running")])
