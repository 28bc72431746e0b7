#!/usr/bin/env bash
# Brings up, or takes down, the whole shop: three hosts on this machine, specs/shop.yml on them.
#
#   scripts/demo-full.sh up     again: brings it up to date
#   scripts/demo-full.sh down   removes the hosts and the secrets
#
#   BINS       a directory with the platform's programs [default: those of `make demo`]
#   SHOP_LAB   the lab's name [default: shop]
#   ORIGIN     the shop's URL in your browser, if that is a tunnel [default: http://ADDRESS_OF_M1]
set -euo pipefail
cd "$(dirname "$0")/.."

programs=$(realpath -m "${BINS:-target/x86_64-unknown-linux-gnu/demo}")
PATH=$programs:$PATH
export SWARMCTL_LAB=${SHOP_LAB:-shop}
state=$PWD/target/lab-$SWARMCTL_LAB
secrets=$state/secrets

if [ "$(id -u)" -ne 0 ]; then
  echo "make demo-full: it makes network namespaces and starts Docker Engines: run as root" >&2
  exit 1
fi

of_manager() { # field of `lab ls`
  swarmctl lab ls --format json | jq -r --arg field "$1" '.[] | select(.name == "m1")[$field]'
}

write_environment() {
  printf 'export %s=%q\n' \
    SWARMCTL_LAB "$SWARMCTL_LAB" \
    SWARMCTL_HOST "unix://$(of_manager cluster_socket)" \
    DOCKER_HOST "unix://$(of_manager cluster_socket)" \
    SHOP_NODE "$manager" \
    SHOP_URL "${ORIGIN:-http://$manager}" \
    SHOP_API "https://$manager:2376" \
    SHOP_SECRETS "$secrets" \
    SHOP_ROBOT_SECRET "$secrets/client_robot" \
    SHOP_PROFILE demo \
    DEPLOY_HOST "tcp://$manager:2376" \
    DEPLOY_TLS_CA "$secrets/api_ca" \
    DEPLOY_TOKEN "$state/deploy_token"
  printf 'export PATH=%q:$PATH\n' "$programs:$PWD/target/shop/image"
}

load_images() {
  local image
  scripts/images-shop.sh "$state/images" >/dev/null
  for image in "$state"/images/*.tar; do swarmctl lab load "$image"; done
  rm -r "$state/images"
}

# For the pipeline, for Prometheus' discovery, and for the logs of a trace.
open_api() {
  swarmctl lab exec m1 sh -es "$manager" <<'EOT'
mkdir -p /etc/swarmctl && cd /etc/swarmctl
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out api.key
openssl req -x509 -key api.key -days 365 -subj /CN=m1 -out api.pem \
  -addext "subjectAltName=IP:$1" -addext basicConstraints=CA:FALSE
printf '%s = "%s"\n' api-addr "$1:2376" api-tls-cert "$PWD/api.pem" api-tls-key "$PWD/api.key" >agent.toml
EOT
  swarmctl lab exec m1 cat /etc/swarmctl/api.pem >"$secrets/api_ca"
  swarmctl token create shop-monitoring --role viewer --expires 90d >"$secrets/api_token"
  swarmctl token create shop-pipeline --role deployer --stack shop --expires 90d >"$state/deploy_token"
  swarmctl lab restart agent m1
  timeout 60 sh -c 'until swarmctl node ls >/dev/null 2>&1; do sleep 1; done'
}

set_up() {
  echo "==> images of PostgreSQL, NATS, glewlwyd, Prometheus and Alertmanager"
  load_images
  echo "==> passwords, keys and tokens"
  specs/shop/secrets.sh "$secrets"
  open_api
  local file
  for file in "$secrets"/*; do swarmctl secret create "shop_${file##*/}" "$file" >/dev/null; done
  touch "$state/set-up"
}

up() {
  echo "==> the shop's program"
  SHOP_PROFILE=demo sample-services/shop/delivery/build.sh

  echo "==> three hosts: m1 (manager), w1, w2 (workers)"
  # Secrets and hosts are of no use without each other.
  [ -e "$state/set-up" ] && [ -n "$(of_manager name 2>/dev/null)" ] || (down >/dev/null)
  install -d -m 700 "$state"
  swarmctl lab up --managers 1 --workers 2
  manager=$(of_manager address)
  write_environment >"$state/env"
  . "$state/env"
  [ -e "$state/set-up" ] || (umask 077; set_up)

  echo "==> deploying specs/shop.yml as stack 'shop', about a minute"
  swarmctl deploy shop -c specs/shop.yml --build --resolve-image never --quiet
  shop smoke "http://$manager"

  cat <<EOT

The shop runs.

  the shop       $SHOP_URL/
  Prometheus     http://$manager:9090/classic/alerts
  Alertmanager   http://$manager:9093/api/v2/alerts

  log in as      ann    $(cat "$secrets/password_ann")   a customer
                 bob    $(cat "$secrets/password_bob")   another
                 cleo   $(cat "$secrets/password_cleo")   a clerk, who sees all orders and the sales

Only this machine reaches those addresses. For a browser on another one:

  make demo-full ORIGIN=http://localhost:8000      here
  ssh -N -L 8000:$manager:80 $(uname -n)      there

Order something, choose a card that is declined, and open "Trace and logs". Then:

  . ${state#"$PWD/"}/env     points swarmctl and docker at this cluster; docs/guides/shop.md has things to try
  make demo-chaos           five minutes of orders and faults, then an audit
  make demo-down            removes the three hosts
EOT
}

down() {
  # It names the programs that made the lab.
  [ ! -e "$state/env" ] || . "$state/env"
  swarmctl lab down
  rm -rf "$state"
}

case "${1:-}" in
  up) up ;;
  down) [ ! -d "$state" ] || down ;;
  *)
    echo "usage: $0 up|down" >&2
    exit 2
    ;;
esac
