#!/usr/bin/env bash
# Tests and builds the shop, deploys it as a canary, and goes back if the new version fails.
#
#   deliver.sh [COMPOSE_FILE...]   files to merge over specs/shop.yml
#
#   DEPLOY_HOST, DEPLOY_TLS_CA     the cluster's API (tcp://MANAGER:2376) and its certificate
#   DEPLOY_TOKEN                   a deployer's token for the stack `shop`
#   SHOP_ROBOT_SECRET              the secret of the OAuth client that places test orders
#   SHOP_URL                       where the shop is
#   SHOP_VERSION                   [default: the commit]
#   SHOP_TESTS                     arguments of `cargo test`, such as --lib [default: all tests]
#
# The certificate, the token and the secret may also be paths of files.
# Exit code 0: the new version serves and has completed an order.
set -euo pipefail
: "${DEPLOY_HOST:?}" "${DEPLOY_TLS_CA:?}" "${DEPLOY_TOKEN:?}" "${SHOP_ROBOT_SECRET:?}" "${SHOP_URL:?}"
files=specs/shop.yml
for file; do files+=" $(realpath -e "$file")"; done
cd "$(dirname "$0")/../../.."

export SHOP_VERSION=${SHOP_VERSION:-$(git describe --always --dirty)}
export SHOP_API=${SHOP_API:-https://${DEPLOY_HOST#tcp://}}
shop=target/shop/image/shop
private=$(mktemp -d)
traffic=
finish() {
  # The output of a rollback ends like that of a success.
  [ $? = 0 ] || echo "$SHOP_VERSION was not delivered; the reason is above" >&2
  [ -z "$traffic" ] || kill "$traffic" 2>/dev/null || true
  rm -rf "$private"
}
trap finish EXIT

# Out of the environment, which tests and build scripts inherit.
move_to_file() { # variable, file
  if [ -f "${!1}" ]; then cat -- "${!1}"; else printf '%s\n' "${!1}"; fi >"$private/$2"
  unset "$1"
}
move_to_file DEPLOY_TLS_CA ca
move_to_file DEPLOY_TOKEN token
move_to_file SHOP_ROBOT_SECRET client_robot

stack() {
  swarmctl --host "$DEPLOY_HOST" --tlscacert "$private/ca" --token-file "$private/token" stack "$@" shop
}

revision() {
  stack history --quiet | sort -n | tail -n 1
}

# A further revision is a rollback that has begun, or somebody else's deploy.
go_back() { # flag of `stack rollback`...
  [ "$(revision)" != $((before + 1)) ] || stack rollback "$@"
  exit 1
}

echo "==> test"
read -r -a tests <<<"${SHOP_TESTS:-}"
cargo test --locked --quiet --profile "${SHOP_PROFILE:-release}" -p shop "${tests[@]}"

echo "==> build $SHOP_VERSION"
sample-services/shop/delivery/build.sh

echo "==> deploy as a canary"
before=$(revision)
# Or a version would stay that has not passed the smoke test.
trap 'go_back --detach' INT TERM
# A canary is judged by its responses, and at night there may be no customers.
"$shop" --secrets "$private" load --seconds 900 --rate 3 --order-every 10 "$SHOP_URL" >/dev/null &
traffic=$!
SHOP_CANARY_REQUESTS=10 DEPLOY_STACK=shop DEPLOY_FILES=$files DEPLOY_ROLLBACK=true DEPLOY_TIMEOUT=10m \
  DEPLOY_FLAGS='--build --resolve-image never' DEPLOY_TLS_CA=$private/ca DEPLOY_TOKEN=$private/token \
  packaging/pipeline/deploy.sh
kill "$traffic" 2>/dev/null || true
traffic=

# No response shows a saga that goes wrong behind it.
echo "==> smoke test"
"$shop" --secrets "$private" smoke "$SHOP_URL" || go_back
echo "$SHOP_VERSION serves"
