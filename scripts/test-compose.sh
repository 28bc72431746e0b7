#!/usr/bin/env bash
# Runs each project of tests/compose under `docker compose` and on a cluster of two hosts, and
# compares what its probe.sh prints.
#
#   [CASES=names,ports] [BINS=DIR] scripts/test-compose.sh
#
# Compose runs on a host, beside the project. The cluster gets it from outside: no host has its files.
# Needs root, and `docker-compose` in PATH or else micromamba.
set -euo pipefail
shopt -s inherit_errexit
umask 022

die() {
  echo "test-compose: $*" >&2
  exit 1
}

[ "$(id -u)" -eq 0 ] || die "must run as root"
bins=$(realpath -m "${BINS:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/debug}")
cd "$(dirname "$0")/.."
scripts/install-deps.sh tests
[ -n "${BINS:-}" ] || cargo build --workspace --bins
PATH=$PATH:$PWD/target/docker-compose/bin
if ! command -v docker-compose >/dev/null; then
  command -v micromamba >/dev/null || die "put docker-compose or micromamba into PATH"
  micromamba create --yes --quiet --prefix "$PWD/target/docker-compose" --channel conda-forge docker-compose >&2
fi
# Compose no longer speaks with Debian 12's engine.
scripts/get-engine.sh forky /opt/engines/forky

name=compose-$$
# Hosts see /opt, and have a /var of their own.
shared=$(mktemp -d /opt/test-compose.XXXXXX) own=$(mktemp -d /var/tmp/test-compose.XXXXXX)
lab() { "$bins/swarmctl" lab --name "$name" "$@"; }
trap 'lab down >/dev/null || true; rm -rf "$shared" "$own"' EXIT
sockets=/run/swarmctl-lab/$name
ctl() { "$bins/swarmctl" -H "unix://$sockets/m1/swarmctl/docker.sock" "$@"; }
on_host() { lab exec m1 "$@"; }
until_true() {
  local end=$((SECONDS + 120))
  until "$@" &>/dev/null; do
    ((SECONDS < end)) || die "still failing: $*"
    sleep 1
  done
}

lab up --workers 1 --engine /opt/engines/forky
work=$own out=$own root=$own/root
. scripts/pack-image.sh
mkdir -p "$root/bin"
add busybox /usr/bin/curl /usr/sbin/dnsmasq
mkdir -p "$root"/{etc,srv/{data,site}}
echo page >"$root/srv/site/index.html"
grep ^nobody: /etc/passwd >"$root/etc/passwd"
chroot "$root" "$(command -v busybox)" --install -s /bin
pack "$root" busybox:test '{"Env": ["PATH=/bin"]}'
lab load "$own/busybox-test.tar"
HOST_ADDRESS=$(lab ls --format json | jq -r --arg lab "$name" 'map(select(.lab == $lab))[0].address')
SECOND_ADDRESS=${HOST_ADDRESS%.*}.250
export HOST_ADDRESS
on_host ip address add "$SECOND_ADDRESS/24" dev eth0

# A probe may use `up [FLAG]`, `inside SERVICE LINE`, `on_host`, `lab`, `until_true` and `$project`.
under_compose() (
  project=$shared/$case
  compose() { DOCKER_HOST=unix://$sockets/m1/docker.sock docker-compose -p "$case" --project-directory "$project" "$@"; }
  up() { compose up --detach "$@" >&2 || { compose logs >&2; false; }; }
  inside() { compose exec -T "$1" sh -c "$2" </dev/null; }
  trap 'compose down --volumes --timeout 1 >&2' EXIT
  cp -r "tests/compose/$case" "$project"
  . "$project/probe.sh"
)

on_cluster() (
  project=$own/$case
  up() { ctl deploy "$case" -c "$project/compose.yml" --resolve-image never --verify 1s --timeout 180s "$@" >&2; }
  inside() { ctl exec "${case}_${1//./-}" sh -c "$2" </dev/null; }
  trap 'ctl stack rm --detach=false "$case" >&2' EXIT
  cp -r "tests/compose/$case" "$project"
  . "$project/probe.sh"
)

failed=0
for case in $(tr , ' ' <<<"${CASES:-$(ls tests/compose)}"); do
  echo "== $case"
  under_compose >"$own/$case.expected"
  [ -s "$own/$case.expected" ] || die "the probe of $case prints nothing"
  on_cluster >"$own/$case.found"
  diff -u --label compose --label swarmctl "$own/$case.expected" "$own/$case.found" || failed=$((failed + 1))
  cat "$own/$case.expected"
done
((failed == 0)) || die "$failed of the projects behave otherwise than under Compose"
echo "test-compose: all projects behave as under Compose"
