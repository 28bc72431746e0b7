#!/usr/bin/env bash
# Places orders in the shop of `make demo-full` while things break, then audits the books.
#
#   SEED       chooses the faults and the orders, but not their exact timing [default: 1]
#   DURATION   seconds of orders [default: 300]
#   RATE       orders a second [default: 1]
#   PLANT      1: with a fault in the inventory, which the audit must find
#
# Exit code 0: the books add up. 1: they do not. 2: the run itself failed.
set -Eeuo pipefail
cd "$(dirname "$0")/.."
exec 3>&2
trap 'echo "chaos: failed: $BASH_COMMAND" >&3; exit 2' ERR
trap 'exit 2' INT TERM

seed=${SEED:-1} duration=${DURATION:-300}
[[ $seed$duration =~ ^[0-9]+$ ]] || { echo "chaos: SEED and DURATION are whole numbers" >&2; exit 2; }
environment=target/lab-${SHOP_LAB:-shop}/env
[ -r "$environment" ] || { echo "chaos: the shop does not run; start it with \`make demo-full\`, as root" >&2; exit 2; }
. "$environment"
out=target/chaos/seed-$seed
hosts=(m1 w1 w2)
rm -rf "$out"
mkdir -p "$out"

# Ranks by hash, because the sequence of $RANDOM differs between versions of Bash.
shuffle() { # purpose, word...
  local word
  for word in "${@:2}"; do echo "$(sha256sum <<<"$seed $turn $1 $word") $word"; done | sort | awk '{print $3}'
}

pick() { # purpose, word...
  shuffle "$@" | sed -n 1p
}

# Each fault describes itself in `what`, and has ended when it returns.

kill_container() {
  local service socket container
  service=$(pick service gateway orders inventory payments invoices nats db)
  what="kill a container of $service (none was running)"
  for socket in $(shuffle engine "${engines[@]}"); do
    container=$(docker -H "unix://$socket" ps -q --filter "label=com.docker.swarm.service.name=shop_$service" | sed -n 1p)
    if [ -n "$container" ] && docker -H "unix://$socket" kill "$container"; then
      what="kill a container of $service"
      return
    fi
  done
}

power_off() {
  local host
  host=$(pick host "${hosts[@]}")
  what="power off $host" undo=(swarmctl lab start "$host")
  swarmctl lab kill "$host"
  sleep "$(pick seconds 4 8 12)"
}

cut_link() {
  local ends
  mapfile -t ends < <(shuffle ends "${hosts[@]}")
  what="cut ${ends[0]} from ${ends[1]}" undo=(swarmctl lab heal)
  swarmctl lab cut "${ends[0]}" "${ends[1]}"
  sleep "$(pick seconds 4 8 12)"
}

# For longer than a step of the saga may take.
stop_payments() {
  what="stop payments" undo=(swarmctl scale --detach shop_payments=1)
  swarmctl scale --detach shop_payments=0
  sleep 20
}

# Not awaited, so that the next faults hit the rollout.
deploy() {
  local service
  service=$(pick service gateway orders inventory payments invoices)
  what="deploy $service"
  swarmctl service update --detach --env-add "SHOP_VERSION=chaos-$seed-$turn" "shop_$service"
}

# The last fault may have hit the manager.
await_manager() {
  timeout 120 sh -c 'until swarmctl node ls >/dev/null 2>&1; do sleep 1; done'
}

end_fault() {
  # A host that starts would inherit the descriptor, and a pipe from this script would never end.
  "${undo[@]}" 3>&-
  undo=()
}

inject() { # fault
  local began what
  await_manager
  began=$(date +%s%3N)
  { "$1"; end_fault; } &>>"$out/commands.log"
  printf '%4d s  %s\n' $((began / 1000 - start)) "$what"
  jq -cn --arg what "$what" "{\$what, from_ms: $began, to_ms: $(date +%s%3N)}" >>"$out/faults.jsonl"
}

in_inventory() { # file of SQL
  swarmctl exec -i shop_db psql -qU postgres -v ON_ERROR_STOP=1 inventory <"sample-services/shop/chaos/$1"
}

# An interrupted fault may have left the database down.
repair() {
  local deadline=$((SECONDS + 120))
  until in_inventory repair.sql 2>>"$out/commands.log"; do
    ((SECONDS < deadline)) || { echo "chaos: the planted fault is still there; another run with PLANT=1 removes it" >&3; exit 2; }
    sleep 2
  done
}

clean_up() {
  [ -z "$load" ] || kill "$load" 2>/dev/null || true
  end_fault
  [ -z "$planted" ] || repair
}

undo=() load='' planted='' turn=0 faults=()
trap clean_up EXIT
mapfile -t urls < <(swarmctl lab ls --format json | jq -r '"http://" + .[].address')
mapfile -t engines < <(swarmctl lab ls --format json | jq -r '.[].engine_socket')
if [ "${PLANT:-0}" != 0 ]; then
  in_inventory plant.sql
  planted=yes
fi

echo "==> $duration s of orders and faults, seed $seed"
shop load --seed "$seed" --seconds "$duration" --rate "${RATE:-1}" "${urls[@]}" >"$out/requests.jsonl" &
load=$! start=$EPOCHSECONDS
touch "$out/faults.jsonl"
while sleep "$(pick pause 5 8 11)" && ((EPOCHSECONDS - start < duration - 5)); do
  # In rounds, so that a full run has every kind.
  ((${#faults[@]})) || mapfile -t faults < <(shuffle round kill_container kill_container power_off cut_link stop_payments deploy)
  inject "${faults[0]}"
  faults=("${faults[@]:1}") turn=$((turn + 1))
done
wait "$load"
load=

echo "==> the audit, once no order is open"
await_manager
code=0
swarmctl run shop_migrate audit --wait 240 --requests /dev/stdin <"$out/requests.jsonl" | tee "$out/audit.txt" || code=$?
shop report --seed "$seed" "$out"
echo "errors and latency against the faults: $PWD/$out/report.html"
exit $((code > 1 ? 2 : code))
