#!/usr/bin/env bash
# Measures the shipped build beside its peers, then its parts alone. Needs root and an idle machine.
# Prints the figures of docs/reference/benchmarks.md and writes every sample to target/bench.json.
#
#   [RELEASE=COMMIT] scripts/bench.sh [--quick]
#
#   --quick  one short round, without losing hosts
#   RELEASE  the earlier build that takes part [default: the last release]
#
# Nomad, Caddy and Traefik take part if they are in PATH, or if micromamba can install them.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "${1:---quick}" != --quick ]; then
  echo "usage: $0 [--quick]" >&2
  exit 2
fi
if [ "$(id -u)" -ne 0 ]; then
  echo "bench: lab hosts are network namespaces: run as root" >&2
  exit 1
fi
scripts/install-deps.sh bench
scripts/web.sh build
cargo build --release -p orchestrator -p agent -p container-init -p swarmctl -p sample-services -p bench
programs=${CARGO_TARGET_DIR:-target}/$(rustc --print host-tuple)/release

# An interrupted run cannot remove its hosts itself.
trap 'for lab in bench-{swarmctl,release,swarm,etcd,nomad,tuned-nomad}; do "$programs/swarmctl" lab --name $lab down >/dev/null; done' EXIT
ulimit -n "$(ulimit -Hn)"
mkdir -p target
if [ $# -gt 0 ]; then
  "$programs/bench" --json target/bench.json --rounds 1 --seconds 2 --replicas 20 idle start ingress respawn writes
  exit
fi
if [ ! -d target/bench-peers/bin ] && command -v micromamba >/dev/null; then
  micromamba create --quiet --yes --prefix "$PWD/target/bench-peers" --channel conda-forge nomad caddy traefik
fi
release=$(PROFILE=release scripts/get-release.sh "${RELEASE:-a9e1dc0d}")
PATH=$PATH:$PWD/target/bench-peers/bin "$programs/bench" --json target/bench.json --release "$release"

seconds=20 kills=200 bench=$programs/log-bench
for members in 1 3; do
  for clients in 1 256; do
    echo "== writes: $members managers, $clients clients"
    "$bench" writes --members "$members" --clients "$clients" --seconds "$seconds"
  done
done
echo "== failover: $kills kills of the leader of three"
"$bench" failover --kills "$kills"
echo "== compose: 5,000 services in one file of a megabyte"
cargo run --quiet --release -p compose --example speed
echo "== leader: one change in clusters of 100 and 300 nodes with 100 tasks each, then placement"
cargo run --quiet --release -p orchestrator-core --example scale
