#!/usr/bin/env bash
# Backs up each database of specs/backups.yml over SFTP while it is written to, and restores it.
#
#   [ONLY=mysql,redis] [BINS=DIR] [BALLAST=MB] scripts/test-backups.sh
#
# DIR has programs that are already built. BALLAST adds that much random data to each database.
# Needs root and micromamba. The images stay in target/test-backups; remove it to make them again.
set -euo pipefail
umask 022

die() {
  echo "test-backups: $*" >&2
  exit 1
}

[ "$(id -u)" -eq 0 ] || die "must run as root"
ballast=${BALLAST:-0}
[[ $ballast =~ ^(0|[1-9][0-9]*)$ ]] || die "BALLAST is a number of megabytes"
bins=$(realpath -m "${BINS:-$(dirname "$0")/../target/x86_64-unknown-linux-gnu/debug}")
cd "$(dirname "$0")/.."
if awk '/^```/ { code = !code; next } code { print "        " $0 }' docs/guides/backup-recipes.md | grep -vFxf specs/backups.yml; then
  die "these lines of docs/guides/backup-recipes.md are not in specs/backups.yml"
fi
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

[ -e "$out/swarm-demo-sqlite-1.tar" ] || scripts/images-backups.sh "$out"

# Each dump stalls after its first byte, like that of a large database, while /tmp/meanwhile runs.
# One that is to be cancelled fills the pipe /tmp/hold instead, with no process beside its own.
stall='{ dd bs=1 count=1 2>/dev/null; sh -e /tmp/meanwhile </dev/null >&2; cat; }'
swarmctl config -c specs/backups.yml --format json | jq --arg only "${ONLY:-}" --arg stall "$stall" '
  .services |= with_entries(select($only == "" or IN(.key; ($only / ",")[]))) |
  .services[].deploy["x-backup"].dump |=
    "if [ -p /tmp/hold ]; then exec 1<>/tmp/hold\n\(.)\nelse (\n\(.)\n) | \($stall); fi"' >"$work/stack.json"
mapfile -t databases < <(jq -r '.services | keys[]' "$work/stack.json")
[ ${#databases[@]} -gt 0 ] || die "specs/backups.yml has no service $ONLY"
setting() { jq -r --arg db "$db" ".services[\$db] | $1" "$work/stack.json"; }

swarmctl lab up --name "$lab" --workers 0
for image in $(jq -r '[.services[].image] | unique[]' "$work/stack.json" | tr /: -); do
  swarmctl lab load --name "$lab" "$out/$image.tar"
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
ctl deploy db -c "$work/stack.json" --resolve-image never

# Even numbers go to the table t0 and odd ones to t1, so a dump that is not of one moment has gaps.
use() { # database
  db=$1
  create='CREATE TABLE t0 (n int); CREATE TABLE t1 (n int);'
  insert='INSERT INTO t%d VALUES (%d);'
  select='SELECT n FROM t0 UNION ALL SELECT n FROM t1;'
  meanwhile='sleep 3' writer=
  case $db in
    postgres*)
      client='psql -U postgres -qAt -v ON_ERROR_STOP=1' files='$PGDATA/base/5/1259'
      # Recycles all WAL that nothing retains.
      meanwhile="for _ in 1 2 3; do sleep 1; $client -o /dev/null -c 'SELECT pg_switch_wal()' -c CHECKPOINT; done"
      ;;
    mariadb | mysql) client="env MYSQL_PWD=app $db -uapp -Ns app" files=/var/lib/mysql/app/t0.ibd ;;
    sqlite) client='sqlite3 -bail -cmd ".timeout 10000" /data/app.db' files=/data/app.db ;;
    redis* | valkey)
      client='redis-cli -e' files=/data/dump.rdb
      create=PING insert='RPUSH t%d %d' select=$'LRANGE t0 0 -1\nLRANGE t1 0 -1'
      ;;
    mongo)
      client='HOME=/tmp mongosh --quiet -u root -p example --authenticationDatabase admin app' files='/data/db/collection-*'
      create='db.t0.findOne()' insert='db.t%d.insertOne({n: %d})'
      select='print(db.t0.distinct("n").concat(db.t1.distinct("n")).join("\n"))'
      writer='for (let n = 1; n <= 100000 && !fs.existsSync("/tmp/stop"); n++) { db["t" + n % 2].insertOne({n}); sleep(50) }'
      writer="$client --eval '$writer'"
      ;;
  esac
  [ -n "$writer" ] ||
    writer="for n in \$(seq 100000); do [ ! -e /tmp/stop ] || break; printf '$insert\n' \$((n % 2)) \$n; sleep 0.05; done | $client"
}
shell() { ctl exec "db_$db.1" sh -ec "$1" </dev/null; }
ask() {
  # From a pipe, mongosh prints prompts and ignores errors.
  if [ "$db" = mongo ]; then shell "$client --eval '$1'"; else shell "echo '$1' | $client"; fi
}
write() { ask "$(printf "$insert" $(($1 % 2)) "$1")" >/dev/null; }
rows() { ask "$select" | sed '/^$/d' | sort -n; }
has_more_than() { [ "$(rows | wc -l)" -gt "$1" ]; }

add_ballast() {
  local type=blob bytes='RANDOM_BYTES(1000)' rows=1000
  case $db in
    redis* | valkey)
      shell "for _ in \$(seq $ballast); do head -c 1000000 /dev/urandom | $client -x RPUSH ballast; done"
      return
      ;;
    mongo)
      bytes='BinData(0, require("crypto").randomBytes(1e6).toString("base64"))'
      ask "for (let n = 0; n < $ballast; n++) db.ballast.insertOne({b: $bytes})"
      return
      ;;
    postgres*) type=bytea bytes='pg_read_binary_file($$/dev/urandom$$, 0, 100000)' rows=10 ;;
    sqlite) bytes='randomblob(1000)' ;;
  esac
  ask "CREATE TABLE ballast (b $type);"
  local series="WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < $rows)"
  shell "yes 'INSERT INTO ballast $series SELECT $bytes FROM s;' | head -n $ballast | $client"
}
has_ballast() {
  case $db in
    redis* | valkey) [ "$(ask 'LLEN ballast')" = "$ballast" ] ;;
    mongo) [ "$(ask 'print(db.ballast.countDocuments())')" = "$ballast" ] ;;
    *) [ "$(ask 'SELECT sum(length(b)) FROM ballast;')" = "${ballast}000000" ] ;;
  esac
}

wait_until() { # what it means, command
  local end=$((SECONDS + 180))
  until "${@:2}" >"$work/answer" 2>&1; do
    if [ $SECONDS -ge $end ]; then
      cat "$work/answer"
      ctl service logs --tail 20 "db_$db"
      die "$db: timed out waiting until $1"
    fi
    sleep 1
  done
}

# Runs a command on the volume `copy-$db`, in a container like that of a restore.
on_copy() {
  swarmctl lab exec --name "$lab" m1 docker run --rm --network none --volume "copy-$db:$(setting '.volumes[0].target')" \
    --entrypoint sh "$(setting .image)" -ec "$1" </dev/null >"$work/answer" 2>&1
}

for db in "${databases[@]}"; do
  use "$db"
  wait_until "it answers" ask "$create"
  if [ "$ballast" -gt 0 ]; then
    add_ballast >/dev/null
    has_ballast || die "$db has not taken its ballast"
  fi
  [ "$db" != sqlite ] || shell 'test -s /data/app.db-wal' || die "sqlite is not in WAL mode"
  ctl exec -i "db_$db.1" sh -c 'cat >/tmp/meanwhile' <<<"$meanwhile"
  ctl exec --detach "db_$db.1" sh -c "$writer >/dev/null"
done

declare -A before backup
for db in "${databases[@]}"; do
  use "$db"
  # A lock, a slot or a restart would fail the writer or the next dump. The others' dumps are too short.
  if [[ $db =~ postgres|mariadb|mysql|mongo ]]; then
    shell 'mkfifo /tmp/hold'
    operation=$(ctl volume backup --detach "db_$db")
    shell 'timeout 180 dd if=/tmp/hold of=/dev/null bs=1 count=1 2>/dev/null; rm /tmp/hold' || die "$db: its dump does not start"
    ctl volume cancel "$operation" >/dev/null
  fi
  before[$db]=$(($(rows | wc -l) + 10))
  wait_until "it takes writes" has_more_than "${before[$db]}"
  if [[ $db = postgres* ]]; then
    shell "pg_basebackup -U postgres -D - -Ft -X fetch -c fast | $stall >/dev/null" >"$work/answer" 2>&1 || true
    grep -q 'has already been removed' "$work/answer" || die "$db: a dump without a slot should have lost its WAL"
  fi
done

# Queued together, or a backup of the cluster with all its images would follow each.
for db in "${databases[@]}"; do backup[$db]=$(ctl volume backup --detach "db_$db"); done
for db in "${databases[@]}"; do
  use "$db"
  ctl volume wait "${backup[$db]}"
  wait_until "it takes writes after its dump" has_more_than "$(rows | wc -l)"
  shell 'touch /tmp/stop'
  # Only a restore removes this row.
  write 0
done

for db in "${databases[@]}"; do
  use "$db"
  ctl volume restore "db_$db"
  # A Redis that is still loading answers with an error in place of rows.
  wait_until "it answers after the restore" has_more_than 10
  count=$(rows | wc -l)
  [ "$count" -gt "${before[$db]}" ] || die "$db had over ${before[$db]} rows before the backup, and has $count"
  # Restored files must be writable too.
  write $((count + 1))
  diff <(seq $((count + 1))) <(rows) || die "$db should have the rows 1 to $((count + 1))"

  # What follows does not depend on the size, and would load all of it once more.
  if [ "$ballast" -gt 0 ]; then
    has_ballast || die "$db has lost ballast"
    echo "test-backups: $db passed with $count rows and $ballast MB"
    continue
  fi
  ctl volume restore "db_$db" --into "copy-$db"
  verify=$(setting '.deploy["x-backup"].verify | gsub("\\$\\$"; "$")')
  on_copy "$verify" || die "$db: verify fails on a good copy: $(tail "$work/answer")"
  on_copy "for file in $files; do truncate -s \$((\$(stat -c %s \$file) / 2)) \$file; done" || die "$db: $(cat "$work/answer")"
  ! on_copy "$verify" || die "$db: verify accepts a truncated copy"
  echo "test-backups: $db passed with $count rows"
done
