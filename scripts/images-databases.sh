#!/usr/bin/env bash
# Makes the images of specs/databases.yml for `docker load`, in seconds, without an engine or a registry.
#
#   scripts/images-databases.sh OUT_DIR
#
# Each has a server and its clients from this machine's Debian packages, their libraries, and BusyBox.
# Data directories and stop signals are those of the official images. Needs root.
# Exit code 75: a package is missing.
set -euo pipefail
umask 022

[ $# -eq 1 ] || { echo "usage: $0 OUT_DIR" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "images: must run as root" >&2; exit 1; }
out=$(realpath -m "$1")
cd "$(dirname "$0")/.."

. scripts/image-roots.sh
for program in "$postgres/bin/initdb" redis-server redis-cli etcd etcdctl busybox flock setpriv jq; do
  command -v "$program" >/dev/null || { echo "images: $program is missing (scripts/install-deps.sh tests)" >&2; exit 75; }
done

work=$(mktemp -d "${TMPDIR:-/var/tmp}/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root
. scripts/pack-image.sh

pack_postgres

new_root redis /data
add redis-server redis-cli redis-check-rdb
pack "$root" swarm-demo/redis:1 '{
  "Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["redis-server", "--protected-mode", "no"], "ExposedPorts": {"6379/tcp": {}},
  "Env": ["'"$path"'"], "WorkingDir": "/data", "Volumes": {"/data": {}}}'

new_root etcd /var/lib/etcd
add etcd etcdctl
install -m 755 specs/postgres-ha/bin/{join-etcd,blank-member.sh} "$root/usr/local/bin"
pack "$root" swarm-demo/etcd:1 '{
  "Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["etcd"], "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}},
  "Env": ["'"$path"'", "ETCD_DATA_DIR=/var/lib/etcd"]}'
