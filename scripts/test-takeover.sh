#!/usr/bin/env bash
# Takes over a real Docker Swarm on lab hosts (docs/guides/migrating-from-swarm.md). Needs root.
#
#   [ONLY=swarm] [SHORT=1] [SEEDS=1-20] [KEEP=1] [BINS=DIR] [MANAGERS=3] [LAB=NAME] [SUBNET=CIDR] scripts/test-takeover.sh
#
#   ONLY=swarm   only set up the Swarm with its stacks, and keep it
#   SHORT        one takeover to its end, without the demo and Traefik
#   SEEDS        generated Swarms with a history in place of the sample stacks
#   KEEP         keep the lab after the test
#   BINS         programs that are already built
#
# The images stay in target/test-takeover; remove it to make them again.
set -euo pipefail
umask 022

[ "$(id -u)" -eq 0 ] || { echo "test-takeover: must run as root" >&2; exit 1; }
[ "${ONLY:-swarm}" = swarm ] || { echo "test-takeover: ONLY can only be swarm" >&2; exit 2; }
bins=$(realpath -m "${BINS:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/debug}")
cd "$(dirname "$0")/.."
scripts/install-deps.sh tests
[ -n "${BINS:-}" ] || cargo build --workspace --bins
PATH=$bins:$PATH:/usr/sbin
out=$PWD/target/test-takeover

[ -e "$out/localhost-box-1.tar" ] || (
  work=$(mktemp -d "${TMPDIR:-/var/tmp}/takeover.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  root=$work/root
  mkdir -p "$out"
  . scripts/pack-image.sh
  . scripts/image-roots.sh
  pack_postgres
  new_root box /home
  pack "$root" localhost/box:1 '{"Env": ["'"$path"'"]}'
)
[ -z "${SEEDS:-}" ] || exec python3 -B tests/takeover/history.py
if [ -z "${SHORT:-}" ] && [ ! -e "$out/swarm-demo-traefik-1.tar" ]; then
  sample-services images --out "$out" >/dev/null
  scripts/images-traefik.sh "$out"
fi
exec python3 -B tests/takeover/run.py
