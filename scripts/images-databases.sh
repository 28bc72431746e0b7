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

postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin/initdb | sort -V | tail -n 1)
postgres=${postgres%/bin/initdb}
for program in "$postgres/bin/initdb" redis-server redis-cli etcd etcdctl busybox flock setpriv jq; do
  command -v "$program" >/dev/null || { echo "images: $program is missing (scripts/install-deps.sh tests)" >&2; exit 75; }
done

work=$(mktemp -d "${TMPDIR:-/var/tmp}/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root
. scripts/pack-image.sh

new_root() { # user, data directory
  rm -rf "$root"
  mkdir -p "$root"/{bin,etc,root,run,var,usr/local/bin} "$root$2"
  mkdir -m 1777 "$root/tmp"
  ln -s ../run "$root/var/run"
  printf '%s\n' root:x:0:0::/root:/bin/sh "$1:x:999:999::$2:/bin/sh" >"$root/etc/passwd"
  printf '%s\n' root:x:0: "$1:x:999:" >"$root/etc/group"
  echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
  add busybox /usr/bin/flock /usr/bin/setpriv
  chroot "$root" "$(command -v busybox)" --install -s /bin
  install -m 755 sample-services/databases/entrypoint.sh "$root/usr/local/bin/docker-entrypoint.sh"
}

path=PATH=/usr/local/bin:/usr/bin:/bin

new_root postgres /var/lib/postgresql/data
add "$postgres"/bin/{postgres,initdb,pg_ctl,pg_isready,pg_basebackup,pg_dump,psql} "$postgres"/lib/{plpgsql,dict_snowball}.so
tar -C / --exclude=man -c "usr/share/postgresql/${postgres##*/}" usr/lib/locale/C.utf8 | tar -C "$root" -x
install -D -m 644 /usr/share/zoneinfo/UTC "$root/usr/share/zoneinfo/UTC"
pack "$root" swarm-demo/postgres:1 '{
  "Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["postgres"], "ExposedPorts": {"5432/tcp": {}}, "StopSignal": "SIGINT",
  "Env": ["'"$path:$postgres/bin"'", "PGDATA=/var/lib/postgresql/data", "LANG=C.UTF-8"],
  "Volumes": {"/var/lib/postgresql/data": {}}}'

new_root redis /data
add redis-server redis-cli
pack "$root" swarm-demo/redis:1 '{
  "Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["redis-server", "--protected-mode", "no"], "ExposedPorts": {"6379/tcp": {}},
  "Env": ["'"$path"'"], "WorkingDir": "/data", "Volumes": {"/data": {}}}'

new_root etcd /var/lib/etcd
add etcd etcdctl
pack "$root" swarm-demo/etcd:1 '{
  "Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["etcd"], "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}},
  "Env": ["'"$path"'", "ETCD_DATA_DIR=/var/lib/etcd"]}'
