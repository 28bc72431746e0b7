#!/usr/bin/env bash
# Tests installation over ssh on blank Debian hosts in namespaces, which have systemd, sshd and a local
# mirror. A further host is the user's laptop, with Docker, `dist` and Pebble as the ACME authority.
#
#   CASES   some of these, in this order [default: refusals,guide,pipeline,replace,recover,upgrade]
#           refusals  what must stop `cluster up`, and an interrupted run
#           guide     the commands of docs/guides/getting-started.md, as printed
#           pipeline  after the guide: the first two blocks of docs/guides/pipelines.md
#           replace   after the guide: the host with the data dies, and a new one takes its place
#           recover   after the guide: every host dies, and a blank one recovers from the repository
#           upgrade   from release 11aa27a under load, first to a broken package
#           wait      keeps the hosts for an hour or until Ctrl-C, and says how to enter them
#           postgres  alone: each host of an app on specs/postgres-ha.yml dies and is replaced
#           balancer  alone: the HAProxy file of docs/guides/load-balancer.md, through a drain
#   BINS    the programs [default: the development build]
#   DIST    what `make dist` has built, instead of BINS
#   VM      1: the servers are virtual machines (scripts/qemu.sh); kvm or tcg: the same, with that as ACCEL
#   OLD     the programs of 11aa27a [default: those of scripts/get-release.sh]
set -euo pipefail
cd "$(dirname "$0")/.."

bins=${DIST:-${BINS:-target/x86_64-unknown-linux-gnu/debug}}
store=$PWD/target/test-servers
# Its mirror has a package more, which must not outdate the root of the other cases.
[ "${CASES:-}" != balancer ] || store+=-balancer
name=ssrv$$
hosts=(laptop a b c d e f g h)
declare -A address=([laptop]=10.251.7.2)
for number in {1..8}; do address[${hosts[number]}]=10.251.7.1$number; done

say() { echo "test-servers: $*"; }
die() { say "FAILED: $*" >&2; exit 1; }

[ "$(id -u)" -eq 0 ] || die "must run as root"
[ -z "${VM:-}" ] || scripts/install-deps.sh vm
command -v mmdebstrap dpkg-scanpackages >/dev/null || die "first run: scripts/install-deps.sh tests"
work=$(mktemp -d "${TMPDIR:-/var/tmp}/test-servers.XXXXXX")
. scripts/debian-hosts.sh
trap remove_hosts EXIT
trap 'exit 130' INT TERM
. tests/servers/hosts.sh
. tests/servers/machines.sh
. tests/servers/cases.sh
. tests/servers/postgres.sh
. tests/servers/balancer.sh

make_root
make_switch
start_laptop
IFS=, read -ra cases <<<"${CASES:-refusals,guide,pipeline,replace,recover,upgrade}"
for case in "${cases[@]}"; do "case_$case"; done
say "$passed passed, 0 failed in $SECONDS s"
