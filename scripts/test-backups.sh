#!/usr/bin/env bash
# Backs up each database of specs/backups.yml over SFTP, destroys its rows, restores and checks them.
#
#   [BINS=DIR] scripts/test-backups.sh      DIR has programs that are already built
#
# Needs root. The images stay in target/test-backups; remove it to make them again.
set -euo pipefail
umask 022

die() {
  echo "test-backups: $*" >&2
  exit 1
}

[ "$(id -u)" -eq 0 ] || die "must run as root"
bins=$(realpath -m "${BINS:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/debug}")
cd "$(dirname "$0")/.."
scripts/install-deps.sh tests
[ -n "${BINS:-}" ] || cargo build --workspace --bins
PATH=$bins:$PATH:/usr/sbin

lab=backups-$$
out=$PWD/target/test-backups
work=$(mktemp -d "${TMPDIR:-/var/tmp}/backups.XXXXXX")
sshd=
cleanup() {
  swarmctl lab down --name "$lab" >/dev/null || true
  [ -z "$sshd" ] || kill "$sshd" || true
  rm -rf "$work"
}
trap cleanup EXIT
. scripts/pack-image.sh

make_images() {
  local root=$work/root path=PATH=/usr/sbin:/usr/bin:/bin
  scripts/images-databases.sh "$out"
  # Only unpacked: that is quick, and the machine gets no server.
  mmdebstrap --quiet --mode=root --variant=extract \
    --include=busybox,mariadb-server-core,mariadb-client-core,mariadb-backup,sqlite3 bookworm "$root"
  chroot "$root" /bin/busybox --install -s /bin
  printf '%s\n' root:x:0:0::/root:/bin/sh mysql:x:999:999::/:/bin/sh >"$root/etc/passwd"
  printf '%s\n' root:x:0: mysql:x:999: >"$root/etc/group"
  install -d -m 1777 "$root/tmp"
  install -d -o 1000 -g 1000 "$root/data"
  # As in the official image, root needs its password even on the local socket.
  cat >"$root/mariadb.sh" <<'SCRIPT'
mkdir -p /run/mysqld
chown -R mysql /run/mysqld /var/lib/mysql
if [ ! -d /var/lib/mysql/mysql ]; then
  mariadb-install-db --datadir=/var/lib/mysql --force --skip-test-db
  printf '%s\n' 'FLUSH PRIVILEGES;' "ALTER USER root@localhost IDENTIFIED BY '$MARIADB_ROOT_PASSWORD';" |
    mariadbd --user=root --bootstrap
  chown -R mysql /var/lib/mysql
fi
exec mariadbd --user=mysql
SCRIPT
  pack "$root" swarm-demo/mariadb:1 '{"Cmd": ["sh", "-e", "/mariadb.sh"], "Env": ["'$path'"]}'
  # Not root, so that a restore with the wrong owner fails the test.
  pack "$root" swarm-demo/sqlite:1 '{"User": "1000:1000", "Env": ["'$path'"]}'
}
[ -e "$out/swarm-demo-sqlite-1.tar" ] || make_images

swarmctl lab up --name "$lab" --workers 0
for image in postgres mariadb redis sqlite; do
  swarmctl lab load --name "$lab" "$out/swarm-demo-$image-1.tar"
done
host=$(swarmctl lab ls --format json | jq -r --arg lab "$lab" '.[] | select(.lab == $lab).address')
machine=${host%.*}.1
# So that no setting of the caller leads to another cluster.
ctl() { swarmctl -H "unix:///run/swarmctl-lab/$lab/m1/swarmctl/docker.sock" "$@"; }

for key in host client; do ssh-keygen -q -t ed25519 -N '' -f "$work/$key"; done
echo "[$machine]:2222 $(cat "$work/host.pub")" >"$work/known_hosts"
cat >"$work/sshd_config" <<CONFIG
ListenAddress $machine:2222
HostKey $work/host
AuthorizedKeysFile $work/client.pub
AuthenticationMethods publickey
StrictModes no
UsePAM yes
PidFile none
DisableForwarding yes
Subsystem sftp internal-sftp
ForceCommand internal-sftp
LogLevel ERROR
CONFIG
mkdir -p /run/sshd
"$(command -v sshd)" -D -e -f "$work/sshd_config" &
sshd=$!
for _ in {1..30}; do
  [ -z "$(ss -Hltn src "$machine:2222")" ] || break
  sleep 1
done

echo example-password | ctl repository add offsite "sftp://root@$machine:2222/$work/repository" \
  --password-file - --ssh-key "$work/client" --known-hosts "$work/known_hosts"
ctl deploy db -c specs/backups.yml --resolve-image never

ask() { # SQL, the same for Redis: to the database `db`
  case $db in
    postgres) set -- psql -U postgres -qAtc "$1" ;;
    mariadb) set -- mariadb -uroot -pexample -Nse "CREATE DATABASE IF NOT EXISTS app; USE app; $1" ;;
    sqlite) set -- sqlite3 /data/app.db '.timeout 10000' "$1" ;;
    redis*) set -- sh -c "redis-cli -e $2" ;;
  esac
  ctl exec "db_$db.1" "$@" </dev/null
}

wait_for_server() {
  for _ in {1..60}; do
    if ask 'SELECT 1' DBSIZE >/dev/null 2>&1; then return; fi
    sleep 2
  done
  ctl service logs --tail 20 "db_$db"
  die "$db does not answer"
}

expect_rows() { # 1 up to this number
  local rows
  rows=$(ask 'SELECT n FROM t ORDER BY n' 'LRANGE t 0 -1')
  [ "$rows" = "$(seq "$1")" ] || die "$db should have the rows 1 to $1, but has: ${rows//$'\n'/ }"
}

databases=(sqlite redis-aof redis mariadb postgres)
for db in "${databases[@]}"; do
  wait_for_server
  ask "CREATE TABLE t (n int); INSERT INTO t VALUES $(seq -s, -f '(%g)' 100)" "RPUSH t $(seq -s' ' 100)" >/dev/null
  [ $db != sqlite ] || ctl exec db_sqlite.1 test -s /data/app.db-wal || die "sqlite is not in WAL mode"
done

# Queued together, or a backup of the cluster with all its images would follow each.
declare -A backup
for db in "${databases[@]}"; do backup[$db]=$(ctl volume backup --detach "db_$db"); done

for db in "${databases[@]}"; do
  ctl volume wait "${backup[$db]}"
  ask 'DELETE FROM t' 'DEL t' >/dev/null
  expect_rows 0
  ctl volume restore "db_$db"
  wait_for_server
  # Restored files must be writable too.
  ask 'INSERT INTO t VALUES (101)' 'RPUSH t 101' >/dev/null
  expect_rows 101
  echo "test-backups: $db passed"
done
