#!/usr/bin/env bash
# Runs Traefik and replays the calls of Swarm's other tools, on a manager and a worker (docs/reference/compatibility.md).
#
#   [BINS=DIR] [KEEP=1] tests/tools/run.sh [swarm] [swarmctl]      default: both, one after the other
set -euo pipefail
cd "$(dirname "$0")/../.."
PATH=$(realpath "${BINS:-target/x86_64-unknown-linux-gnu/debug}"):$PATH
export SWARMCTL_LAB=${SWARMCTL_LAB_NAME:-tools-$$}
[ $# -gt 0 ] || set -- swarm swarmctl

work=$(mktemp -d)
out=$work/images root=$work/root status=0
down() { [ -n "${KEEP:-}" ] || swarmctl lab down >/dev/null; }
trap 'rm -rf "$work"; down' EXIT
. scripts/pack-image.sh
mkdir -p "$root"/{bin,www}
add busybox
chroot "$root" "$(command -v busybox)" --install -s /bin
echo hello >"$root/www/index.html"
pack "$root" localhost/web:1 '{"Cmd": ["sh", "-c", "echo started; exec httpd -f -h /www"], "StopSignal": "SIGKILL"}'
scripts/images-traefik.sh "$out"

for system; do
  echo "== $system"
  case $system in
    swarm)
      swarmctl lab up --workers 1 --no-cluster >/dev/null
      read -ra join < <(swarmctl lab exec m1 docker swarm init --advertise-addr eth0 | grep -e --token)
      swarmctl lab exec w1 "${join[@]}"
      ;;
    swarmctl) swarmctl lab up --workers 1 --agent-flags=--default-socket=true >/dev/null ;;
    *) echo "usage: $0 [swarm] [swarmctl]" >&2; exit 2 ;;
  esac
  for image in "$out"/*.tar; do swarmctl lab load "$image" >/dev/null; done
  python3 -B tests/tools/replay.py || status=1
  down
done
exit "$status"
