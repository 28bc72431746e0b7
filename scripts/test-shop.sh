#!/usr/bin/env bash
# Tests the whole shop on lab hosts of its own, and ends with `N passed, N failed, N skipped`.
#
#   CASES      some of browser,alerts,delivery,chaos,planted [default: all]
#   SHOP_LAB   a running shop to use instead, such as `shop`; it stays up
#   BINS       as for demo-full.sh
set -uo pipefail
cd "$(dirname "$0")/.."

check() { # what should be true, command...
  "${@:2}" >/dev/null || { echo "not true: $1" >&2; exit 1; }
  echo "ok: $1"
}

eventually() { # command...
  local deadline=$((SECONDS + 180))
  until "$@"; do
    ((SECONDS < deadline)) || return 1
    sleep 2
  done
}

exits_with() { # code, command...
  local code=0
  "${@:2}" >&2 || code=$?
  [ "$code" = "$1" ]
}

answer_satisfies() { # port and path, condition for jq
  curl -fsS --noproxy '*' --max-time 10 "http://$SHOP_NODE:$1" | jq -en "input | $2"
}

check_alert() { # name
  check "$1 reaches Alertmanager" eventually answer_satisfies 9093/api/v2/alerts "any(.labels.alertname == \"$1\")"
}

# By the tasks' own word, not by their specs.
all_run() { # version
  local task
  for task in $(swarmctl stack ps shop --running --format '{{.Name}}' | grep -E 'gateway|orders|inventory|payments|invoices|traces'); do
    swarmctl exec "$task" /shop --help | grep "SHOP_VERSION=$1]" || return
  done
  [ -n "${task:-}" ]
}

deliver() { # version, Compose file...
  # `make test` runs the other tests. Indented, so that these are not counted again.
  SHOP_TESTS=--lib SHOP_VERSION=$1 sample-services/shop/delivery/deliver.sh "${@:2}" 2>&1 | sed -u 's/^/  /'
}

case_browser() {
  NO_COLOR=1 scripts/web.sh test-shop
}

case_alerts() {
  check "Prometheus scrapes all nine tasks" eventually answer_satisfies 9090/api/v1/targets \
    '.data.activeTargets | map(select(.health == "up")) | length == 9'
  swarmctl run shop_migrate dead-letters provoke </dev/null
  check_alert DeadLetters
  swarmctl run shop_migrate dead-letters purge </dev/null

  swarmctl scale --quiet shop_payments=0
  shop load --seconds 20 "$SHOP_URL" >"$work/requests"
  check "without payments, every request succeeds" jq -es 'all(.status == 200 or .status == 202)' "$work/requests"

  # The ingress holds requests for a service without tasks, so they are slow and then fail.
  swarmctl scale --quiet shop_inventory=0
  shop load --seconds 300 "$SHOP_URL" >/dev/null &
  trap "kill $!; swarmctl scale --quiet shop_payments=1 shop_inventory=2" EXIT
  check_alert HighErrorRate
  check_alert HighLatency
  check_alert StuckOrders
  check "without the inventory, the catalogue is served" answer_satisfies 80/api/v2/products '.products | length > 0'
}

case_delivery() {
  local good=good-$$ bad=bad-$$ share
  check "the token cannot deploy another stack" exits_with 1 \
    swarmctl --host "$DEPLOY_HOST" --tlscacert "$DEPLOY_TLS_CA" --token-file "$DEPLOY_TOKEN" deploy other --detach --resolve-image never -c specs/probes.yml
  check "a good version is delivered" exits_with 0 deliver "$good"
  check "it runs everywhere" all_run "$good"

  check "a version that fails requests is refused" exits_with 1 deliver "$bad" sample-services/shop/delivery/bad-orders.yml
  check "the good one is back" all_run "$good"
  # The requests after its first, up to its last.
  share=$(swarmctl logs shop_orders --field message=answered --json | jq -cs --arg bad "$bad" '
    map(.Text | fromjson | .version) | indices($bad) | {bad: (length - 1), all: (last - first)}')
  # Each node of a gateway counts for itself, so each can be one request ahead in a part of the run.
  check "it got no more than its 10% of requests: $share" jq -en "$share | .bad <= .all / 10 + 3"

  check "a version that takes no payments is refused" exits_with 1 deliver "$good" sample-services/shop/delivery/bad-payments.yml
  check "orders complete again" shop smoke "$SHOP_URL"
}

case_chaos() {
  check "the books add up after faults" exits_with 0 env DURATION="${DURATION:-120}" scripts/demo-chaos.sh
}

case_planted() {
  check "the audit fails with a planted fault" exits_with 1 env PLANT=1 SEED=0 DURATION=30 scripts/demo-chaos.sh
  check "it names the stock" grep 'units taken from stock' target/chaos/seed-0/audit.txt
}

run_case() ( # name
  set -e
  "case_$1"
)

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
. scripts/tally.sh
if [ -z "${SHOP_LAB:-}" ]; then
  export SHOP_LAB=shop-test
  trap 'scripts/demo-full.sh down; rm -rf "$work"' EXIT
  # Its output has the passwords.
  scripts/demo-full.sh up >/dev/null || exit
fi
. "target/lab-$SHOP_LAB/env" || exit

IFS=, read -r -a cases <<<"${CASES:-browser,alerts,delivery,chaos,planted}"
for name in "${cases[@]}"; do step "$name" run_case "$name"; done
summary
