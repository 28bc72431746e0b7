#!/usr/bin/env bash
# Tries the Debian package on three clean Debian roots: install, start, form a cluster, deploy, upgrade,
# remove, purge. Each root is a host of its own: namespaces, an engine, an address on a shared switch.
#
#   scripts/test-deb.sh [--bins DIR]    default: the development build
#
# These roots have no systemd: the unit is checked by systemd-analyze, and what it would do is done
# by hand. The roots are made by mmdebstrap once and kept in target/test-deb. Needs root.
set -euo pipefail
cd "$(dirname "$0")/.."

bins=target/x86_64-unknown-linux-gnu/debug
if [ "${1:-}" = --bins ]; then bins=${2:?"--bins needs a folder"}; fi
store=$PWD/target/test-deb
name=sdeb$$
hosts=(m1 w1 w2)
declare -A address=([m1]=10.251.7.11 [w1]=10.251.7.101 [w2]=10.251.7.102)

say() { echo "test-deb: $*"; }
skip() { say "skipped: $*"; exit 75; }
die() { say "FAILED: $*" >&2; exit 1; }

[ "$(id -u)" -eq 0 ] || skip "must run as root"
for program in mmdebstrap dpkg-deb unshare nsenter ip jq; do
  command -v "$program" >/dev/null || skip "$program is missing"
done

root_of_debian() {
  local list=docker.io,nftables,iproute2,iptables,curl,ca-certificates,procps,restic,rsync
  if [ "$(cat "$store/root.list" 2>/dev/null)" = "$list" ]; then return; fi
  say "making a Debian root"
  rm -rf "$store/root" "$store/root.list"
  mkdir -p "$store"
  mmdebstrap --mode=root --variant=minbase --include="$list" bookworm "$store/root" >"$store/mmdebstrap.log" 2>&1 ||
    skip "mmdebstrap could not make a root: $(tail -n 1 "$store/mmdebstrap.log")"
  echo "$list" >"$store/root.list"
}

work=$(mktemp -d "${TMPDIR:-/var/tmp}/test-deb.XXXXXX")
. scripts/debian-hosts.sh

cleanup() {
  local status=$? host
  if [ "$status" -ne 0 ]; then
    for host in "${hosts[@]}"; do
      [ ! -e "$work/$host/root/var/log/agent.log" ] || { echo "--- agent of $host"; tail -n 20 "$work/$host/upper/var/log/agent.log"; }
    done
  fi
  remove_hosts
  exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

background() { # host, log, command...
  local host=$1 log=$2
  shift 2
  on "$host" sh -c 'log=$1; shift; setsid "$@" >>"$log" 2>&1 </dev/null &' sh "$log" "$@"
}

listing() { # host
  on "$1" sh -c 'find /etc /usr /var /run /opt /srv /root -xdev \( -path /var/lib/dpkg -o -path /var/lib/docker -o -path /var/lib/containerd -o -path /var/log -o -path /var/cache -o -path "/run/docker*" -o -path "/run/containerd*" -o -path /var/lib/systemd -o -path /etc/docker -o -path "/opt/containerd*" -o -name "group-" -o -name "gshadow-" -o -name "*.lock" \) -prune -o -print | sort'
}

agent_on() { # host: as the unit does it
  background "$1" /var/log/agent.log /usr/lib/swarmctl/agent
  until_true 20 "the agent of $1 does not serve" on "$1" swarmctl version
}

stop_agent_on() { # host
  on "$1" pkill -TERM -x -f /usr/lib/swarmctl/agent
  until_true 30 "the agent of $1 does not end" on "$1" sh -c '! pgrep -x -f /usr/lib/swarmctl/agent'
}

root_of_debian
say "packages"
old=$(scripts/deb.sh --fast --bins "$bins" --out "$work/debs" --version 0.0.1)
new=$(scripts/deb.sh --fast --bins "$bins" --out "$work/debs" --version 0.0.2)
if command -v lintian >/dev/null; then
  lintian --allow-root --fail-on error --display-level ">=warning" --suppress-tags-from-file packaging/deb/lintian-suppress "$old" || die "lintian"
  ok "lintian finds no error"
fi

make_switch
for host in "${hosts[@]}"; do
  start_host "$host"
  background "$host" /var/log/dockerd.log dockerd --log-level=warn
  listing "$host" >"$work/$host/before"
done

for host in "${hosts[@]}"; do
  cp "$old" "$new" "$work/$host/upper/root/" 2>/dev/null || { mkdir -p "/proc/${pid[$host]}/root/root" && cp "$old" "$new" "/proc/${pid[$host]}/root/root/"; }
  on "$host" dpkg -i "/root/$(basename "$old")" >"$work/$host/dpkg.log" 2>&1 || die "dpkg -i: $(cat "$work/$host/dpkg.log")"
  [ "$(on "$host" getent group swarmctl | cut -d: -f1)" = swarmctl ] || die "no group"
done
ok "installed on three clean roots"
if systemd-analyze --version >/dev/null 2>&1 && [ -e /usr/lib/systemd/system/sysinit.target ]; then
  # On this machine, where systemd's own units are; the program is in the roots.
  on m1 cat /usr/lib/systemd/system/swarmctl-agent.service | sed 's#^ExecStart=.*#ExecStart=/bin/true#' >"$work/swarmctl-agent.service"
  said=$(systemd-analyze verify --man=no "$work/swarmctl-agent.service" 2>&1 | grep -i swarmctl | grep -v "Unknown key.* 'Restart\(Steps\|MaxDelaySec\)'" || true)
  # Older systemd passes over what it does not know.
  [ -z "$said" ] || die "systemd-analyze: $said"
  ok "systemd-analyze has nothing to say of the unit"
fi
on m1 sh -c 'test -s /usr/share/man/man1/swarmctl.1.gz && test -s /usr/share/man/man8/swarmctl-agent.8.gz && test -s /usr/share/bash-completion/completions/swarmctl && test -s /usr/share/man/man1/swarmctl-service-create.1.gz' || die "manual pages or completions are missing"

for host in "${hosts[@]}"; do
  until_true 60 "the engine of $host" on "$host" docker info
  agent_on "$host"
done
[ "$(on m1 stat -c '%U:%G %a' /run/swarmctl/docker.sock)" = "root:swarmctl 660" ] || die "the socket is $(on m1 stat -c '%U:%G %a' /run/swarmctl/docker.sock)"
ok "started; the socket belongs to the group swarmctl"

on m1 swarmctl init --advertise-addr "${address[m1]}" >/dev/null
token=$(on m1 swarmctl token worker -q)
for host in w1 w2; do on "$host" swarmctl join --token "$token" "${address[m1]}:2377" >/dev/null; done
ready() { [ "$(on m1 swarmctl node ls --format '{{.Status}}' | grep -c '^Ready')" = 3 ]; }
until_true 30 "three ready nodes" ready
ok "three hosts form a cluster"

"$bins/sample-services" images --out "$work/images" --only probe >/dev/null
for host in "${hosts[@]}"; do on "$host" docker load --quiet <"$work/images/probe.tar" >/dev/null; done
on m1 swarmctl deploy healing -c /usr/share/swarmctl/specs/self-healing.yml >/dev/null
answers() { ip netns exec "$name" curl --silent --fail --max-time 5 "http://${address[$1]}:8090/"; }
for host in "${hosts[@]}"; do until_true 20 "the service at $host" answers "$host"; done
ok "a stack of the package's examples runs and answers on every host"

on m1 sh -c 'cat >/root/key.yml; echo hidden >/root/key' <<'YML'
services:
  holder:
    image: swarm-demo/probe:1
    command: ["serve", "--port", "8080"]
    secrets: [key]
    deploy: {mode: global}
secrets:
  key: {file: ./key}
YML
on m1 swarmctl deploy secret -c /root/key.yml >/dev/null
for host in "${hosts[@]}"; do on "$host" grep -q '^swarmctl-files ' /proc/mounts || die "no secret is mounted on $host"; done
ok "a secret is mounted on every host"

containers() { on "$1" docker ps --quiet --filter label=swarmctl.task | sort; }
for host in "${hosts[@]}"; do
  was=$(containers "$host")
  [ -n "$was" ] || die "no container on $host"
  on "$host" sh -c 'echo "log-format = \"json\"" >>/etc/swarmctl/agent.toml'
  on "$host" dpkg -i "/root/$(basename "$new")" >"$work/$host/dpkg.log" 2>&1 || die "dpkg -i: $(cat "$work/$host/dpkg.log")"
  on "$host" grep -q '^log-format' /etc/swarmctl/agent.toml || die "the settings were lost in the upgrade"
  stop_agent_on "$host"
  answers "$host" >/dev/null || die "$host does not answer while its agent is away"
  agent_on "$host"
  until_true 30 "three ready nodes" ready
  answers "$host" >/dev/null || die "$host does not answer after the upgrade"
  [ "$(containers "$host")" = "$was" ] || die "containers of $host were restarted by the upgrade"
done
ok "upgraded host by host: settings kept, no container restarted, every port answered"

on w2 swarmctl leave >/dev/null
on w2 dpkg --remove swarmctl >"$work/w2/dpkg.log" 2>&1 || die "remove: $(cat "$work/w2/dpkg.log")"
on w2 sh -c '! pgrep -f "^/usr/lib/swarmctl/"' || die "processes outlive the package"
on w2 test -e /etc/swarmctl/agent.toml || die "remove took the settings"
on w2 touch /var/lib/swarmctl/backup.json
on w2 dpkg --purge swarmctl >"$work/w2/dpkg.log" 2>&1 || die "purge: $(cat "$work/w2/dpkg.log")"
on w2 rm /var/lib/swarmctl/backup.json || die "purge took a file of the operator"
on w2 rmdir /var/lib/swarmctl || die "purge left state on w2"
# A host that has not left: purging takes its state all the same, with a warning.
on w1 dpkg --purge swarmctl >"$work/w1/dpkg.log" 2>&1 || die "purge: $(cat "$work/w1/dpkg.log")"
grep -q 'still a node' "$work/w1/dpkg.log" || die "nothing was said of w1 being a node"
for host in w1 w2; do
  on "$host" sh -c '! pgrep -f "^/usr/lib/swarmctl/"' || die "processes outlive the package on $host"
  on "$host" sh -c '! getent group swarmctl' >/dev/null || die "the group outlives the package on $host"
  on "$host" rm -f "/root/$(basename "$old")" "/root/$(basename "$new")"
  listing "$host" | diff "$work/$host/before" - >"$work/$host/left" || die "left on $host: $(cat "$work/$host/left")"
done
ok "removed and purged: nothing is left"
say "$passed passed, 0 failed in $SECONDS s"
