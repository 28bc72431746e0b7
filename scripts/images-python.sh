#!/usr/bin/env bash
# Makes a base image for specs/notes for `docker load`, in seconds, without an engine or a registry.
#
#   scripts/images-python.sh OUT_DIR
#
# It has Python, psycopg and SQLite from this machine's Debian packages, their libraries, and BusyBox. Needs root.
# Exit code 75: a package is missing.
set -euo pipefail
umask 022

[ $# -eq 1 ] || { echo "usage: $0 OUT_DIR" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "images: must run as root" >&2; exit 1; }
out=$(realpath -m "$1")
cd "$(dirname "$0")/.."

missing() {
  echo "images: $1 is missing (scripts/install-deps.sh tests)" >&2
  exit 75
}
packages=usr/lib/python3/dist-packages
[ -d /$packages/psycopg ] || missing python3-psycopg
for program in busybox jq sqlite3; do
  command -v $program >/dev/null || missing $program
done

work=$(mktemp -d "${TMPDIR:-/var/tmp}/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root
. scripts/pack-image.sh

mkdir -p "$root"/{bin,dev,etc,root}
mkdir -m 1777 "$root/tmp"
printf '%s\n' root:x:0:0::/root:/bin/sh nobody:x:65534:65534::/:/bin/sh >"$root/etc/passwd"
printf '%s\n' root:x:0: nogroup:x:65534: >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"

library=usr/lib/$(basename "$(realpath /usr/bin/python3)")
tar -C / --exclude={'config-3*',test,'_test*',distutils,ensurepip,lib2to3,pydoc_data,unittest,sitecustomize.py} \
  -c "$library" $packages/{psycopg,typing_extensions.py} | tar -C "$root" -x
add busybox /usr/bin/{python3,sqlite3} "/$library"/lib-dynload/_{ctypes,hashlib,sqlite3,ssl}.*.so /usr/lib/*/libpq.so.5
chroot "$root" "$(command -v busybox)" --install -s /bin
# psycopg asks ldconfig where libpq is. Ubuntu wraps the program in a script.
install -D "$(command -v /sbin/ldconfig.real || echo /sbin/ldconfig)" "$root/sbin/ldconfig"
chroot "$root" /sbin/ldconfig -X
# Proves that nothing is missing. That needs a /dev/null, which is not packed.
touch "$root/dev/null"
chroot "$root" /usr/bin/python3 -I -c 'import psycopg, sqlite3'

pack "$root" swarm-demo/python:1 '{"Cmd": ["python3"], "Env": ["PATH=/usr/bin:/bin", "LANG=C.UTF-8"]}'
