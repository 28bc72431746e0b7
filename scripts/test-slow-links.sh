#!/usr/bin/env bash
# Checks that a lab with slow and lossy links keeps its leader, nodes and tasks (docs/internals/lab.md).
#
#   [BINS=DIR] scripts/test-slow-links.sh [SECONDS]    default: 300
#
# wirefilter delays the packets, because the kernels of containers and CI often lack netem.
set -euo pipefail
cd "$(dirname "$0")/.."

unset SWARMCTL_LOG
hash vde_switch wirefilter jq curl
[ -n "${BINS:-}" ] || cargo build --workspace --bins
bins=$(realpath "${BINS:-target/$(rustc --print host-tuple)/debug}")
name=slow-$$ work=$(mktemp -d)
switch=(nsenter "--net=/run/swarmctl-lab/$name/switch")
lab() { "$bins/swarmctl" lab --name "$name" "$@"; }
ctl() { "$bins/swarmctl" -H "unix:///run/swarmctl-lab/$name/m1/swarmctl/docker.sock" "$@"; }
trap 'jobs -p | xargs -r kill || true; lab down >/dev/null; rm -rf "$work"' EXIT

# A packet passes the ports of two hosts, so each has half the delay and the loss.
slow_down() { # port
  "${switch[@]}" ip -batch - <<BATCH
tuntap add a$1 mode tap
tuntap add b$1 mode tap
link add s$1 up type bridge
link set a$1 master s$1 up
link set b$1 master switch up
BATCH
  # Both end with their input, so they get one that stays open.
  "${switch[@]}" vde_switch --hub --tap "a$1" --sock "$work/$1" <>"$work/open" >/dev/null &
  until [ -e "$work/$1/ctl" ]; do kill -0 $!; sleep 0.1; done
  "${switch[@]}" wirefilter -v "$work/$1:tap://b$1" -d 40 -l 1 <>"$work/open" >/dev/null &
  "${switch[@]}" ip link set "$1" master "s$1"
}

# What must not change.
facts() {
  ctl service ps web -q | sort
  for host in m1 m2 m3; do lab logs $host agent | grep -E 'leading|no longer the leader' || true; done
  ctl events --kind node | grep -c 'is down' || true
}

lab up --managers 3 --workers 2
"$bins/sample-services" images --only probe --out "$work"
lab load "$work/probe.tar"
ctl service create --no-resolve-image --name web --replicas 5 -p 8080:8080 swarm-demo/probe:1 serve
mkfifo "$work/open"
for port in p11 p12 p13 p101 p102; do slow_down $port; done
ctl network encryption enable
facts >"$work/before"
grep leading "$work/before"

address=$(lab ls --format json | jq -r '.[-1].address')
end=$((SECONDS + ${1:-300})) requests=0 failed=0
while [ $SECONDS -lt $end ]; do
  requests=$((requests + 1))
  curl -fsS --noproxy '*' -m 15 -o /dev/null "http://$address:8080/health" || failed=$((failed + 1))
  [ $((requests % 10)) -ne 0 ] || ctl node update --label-add "round=$requests" w1 >/dev/null
  [ $((requests % 100)) -ne 0 ] || ctl network encryption rotate --detach >/dev/null
done
ctl network encryption status w1
echo "$failed of $requests requests failed"
facts | diff "$work/before" -
[ $failed -eq 0 ]
echo "No leader changed, no node was given up, no task was replaced."
