#!/usr/bin/env bash
# Makes a base image for specs/postgres-ha for `docker load`, without an engine or a registry.
#
#   scripts/images-postgres-ha.sh OUT_DIR
#
# It is Debian 12 with the packages that the Dockerfile names. Needs root and mmdebstrap.
set -euo pipefail
umask 022

[ $# -eq 1 ] || { echo "usage: $0 OUT_DIR" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "images: must run as root" >&2; exit 1; }
out=$(realpath -m "$1")
cd "$(dirname "$0")/.."

work=$(mktemp -d "${TMPDIR:-/var/tmp}/images.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"
root=$work/root
. scripts/pack-image.sh

packages=$(sed -n 's/^ARG PACKAGES="\(.*\)"/\1/p' specs/postgres-ha/Dockerfile)
mmdebstrap --quiet --mode=root --variant=minbase --dpkgopt=force-unsafe-io --include="$packages" bookworm "$root"
# Tests copy the image to every host, and need neither manuals nor PostgreSQL's JIT compiler.
rm -rf "$root"/usr/share/{doc,man,locale,i18n} "$root"/usr/lib/*/lib{LLVM,z3}* \
  "$root"/usr/lib/postgresql/*/lib/{bitcode,llvmjit*} "$root"/var/lib/postgresql/*
pack "$root" swarm-demo/patroni:1 '{"Cmd": ["bash"], "Env": ["PATH=/usr/sbin:/usr/bin:/bin"]}'
