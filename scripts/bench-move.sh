#!/usr/bin/env bash
# Measures `volume move` in a lab of its own: PostgreSQL's pause beside a restart, and small files
# beside plain rsync. Prints medians. Needs root, psql, 16 GB of disk and an idle machine.
#
#   [ROUNDS=3] [ROWS=1000000] [FILES=200000] scripts/bench-move.sh PROGRAMS_DIR     0 skips a part
set -euo pipefail
[ $# -eq 1 ] || { echo "usage: $0 PROGRAMS_DIR" >&2; exit 2; }
ctl=$(realpath "$1")/swarmctl rounds=${ROUNDS:-3} rows=${ROWS:-1000000} files=${FILES:-200000} name=bench-move work=$(mktemp -d)
cd "$(dirname "$0")/.."
export DOCKER_HOST=unix:///run/swarmctl-lab/$name/m1/swarmctl/docker.sock PGUSER=postgres LC_ALL=C
lab() { "$ctl" lab --name $name "$@"; }
trap 'rm -rf "$work"; lab down >/dev/null; wait' EXIT
address() { lab ls | awk -v host="$1" -v lab=$name '$1 == lab && $2 == host {print $4}'; }
calc() { awk "BEGIN {printf \"%.2f\", $1}"; }
median() { printf '%s\n' "$@" | sort -n | awk '{all[NR] = $1} END {print (all[int((NR + 1) / 2)] + all[int(NR / 2) + 1]) / 2}'; }
stamp() { while read -r line; do echo "$EPOCHREALTIME $line"; done; }
timed() { # Sets $took. Prints the phases, the load, and the machine's busiest programs.
  sync; top -b -d 2 -n 1800 -w 200 >"$work/top" &
  local top=$! start=$EPOCHREALTIME failed=0
  "$@" 2>&1 | stamp | awk -v start="$start" '{$1 = sprintf("  %6.1f s", $1 - start); print}' || failed=1
  took=$(calc "$EPOCHREALTIME - $start"); kill $top
  echo "  load $(cut -d' ' -f1-3 /proc/loadavg)"
  awk '$1 + 0 {cpu[$12] += $9 / 50; m = $6 ~ /g/ ? $6 * 1024 : $6 ~ /m/ ? $6 + 0 : $6 / 1024; if (m > rss[$12]) rss[$12] = m}
    END {for (p in cpu) printf "  %6.1f CPU s, at most %4d MiB: %s\n", cpu[p], rss[p], p}' "$work/top" | sort -rn | sed -n 1,5p
  return $failed
}
paused() { # Sets $pause, the longest time between two acknowledged rows.
  touch "$work/insert"
  while [ -e "$work/insert" ]; do
    echo 'insert into t default values returning id \watch 0.02' | timeout 120 psql -qAt 2>/dev/null || sleep 0.1
  done | stamp >"$work/acks" &
  local client=$!
  sleep 2; timed "$@"; until pg_isready -q; do sleep 1; done; sleep 2; rm "$work/insert"
  psql -qc "select pg_terminate_backend(pid) from pg_stat_activity where query like 'insert%'" >/dev/null; wait $client
  pause=$(awk 'NF == 2 {if (last && $1 - last > max) max = $1 - last; last = $1} END {printf "%.2f", max}' "$work/acks")
  lost=$(comm -23 <(awk 'NF == 2 {print $2}' "$work/acks" | sort) <(psql -Atc 'select id from t where pad is null' | sort) | wc -l)
  echo "  $(grep -c -- - "$work/acks") rows acknowledged, $lost lost"; [ "$lost" -eq 0 ]
}
lab up >/dev/null 2>&1
if [ "$rows" -gt 0 ]; then # A table of 1 GiB, which also takes the inserts, and 1 GiB of WAL.
  scripts/images-databases.sh "$work" >/dev/null; lab load "$work/swarm-demo-postgres-1.tar" >/dev/null
  "$ctl" service create --name pg -p 5432:5432 -e POSTGRES_HOST_AUTH_METHOD=trust --constraint node.role==worker \
    --mount src=pg,dst=/var/lib/postgresql/data swarm-demo/postgres:1 >/dev/null
  PGHOST=$(address m1); export PGHOST; timeout 120 sh -c 'until pg_isready -q; do sleep 1; done'
  psql -qc 'create table t (id uuid default gen_random_uuid(), pad text)' \
    -c "insert into t select null, repeat(md5(n::text), 30) from generate_series(1, $rows) n" -c 'vacuum t' -c checkpoint
  "$ctl" volume ls
  for _ in $(seq "$rounds"); do
    paused "$ctl" service update --force pg; restarts+=("$pause")
    paused "$ctl" volume move pg; pauses+=("$pause")
  done
  echo "PostgreSQL: pause $(median "${pauses[@]}") s (${pauses[*]}), restart $(median "${restarts[@]}") s (${restarts[*]}); goal: at most 5 s apart"
  "$ctl" service rm pg >/dev/null
fi
[ "$files" -gt 0 ] || exit 0
lab exec w2 sh -c 'mkdir /var/plain; printf "[plain]\npath=/var/plain\nread only=no\nuid=0\ngid=0\n" >/tmp/conf; rsync --daemon --config /tmp/conf' </dev/null
for round in $(seq "$rounds"); do # New files each time, so that neither side finds an earlier copy.
  data=/var/lib/docker/volumes/files$round/_data; lab exec w1 docker volume create "files$round" >/dev/null
  lab exec w1 sh -c "cd $data; for d in \$(seq $((files / 1000))); do mkdir \$d; head -c 1000K /dev/urandom | split -a 3 -b 1K - \$d/; done"
  timed lab exec w1 rsync -aHAXS --numeric-ids "$data/" "$(address w2)::plain/$round"; copies+=("$took")
  timed "$ctl" volume move "files$round" w2; moves+=("$took")
done
move=$(median "${moves[@]}") copy=$(median "${copies[@]}")
echo "$files files: move $move s (${moves[*]}), rsync $copy s (${copies[*]}), ratio $(calc "$move / $copy") (goal: 1.5)"
