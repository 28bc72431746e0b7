#!/usr/bin/env bash
# Brings up, or takes down, the demo: three hosts on this machine, the sample stack on them.
#
#   scripts/demo.sh up     again: brings it up to date
#   scripts/demo.sh down   removes the hosts
set -euo pipefail
cd "$(dirname "$0")/.."

programs=target/x86_64-unknown-linux-gnu/demo
swarmctl=$programs/swarmctl
lab=demo

if [ "$(id -u)" -ne 0 ]; then
  echo "make demo: it makes network namespaces and starts Docker Engines: run as root" >&2
  exit 1
fi

socket_of() { # host
  "$swarmctl" lab --name "$lab" ls --format json | jq -r --arg host "$1" '.[] | select(.name == $host) | .cluster_socket'
}

address_of() { # host
  "$swarmctl" lab --name "$lab" ls --format json | jq -r --arg host "$1" '.[] | select(.name == $host) | .address'
}

up() {
  echo "==> three hosts: m1 (manager), w1, w2 (workers)"
  "$swarmctl" lab --name "$lab" up --managers 1 --workers 2

  echo "==> the images of the sample stack, made here, loaded into every engine"
  mkdir -p target/images
  "$programs/sample-services" images --out target/images >/dev/null
  "$swarmctl" lab --name "$lab" load target/images/demo.tar
  "$swarmctl" lab --name "$lab" load target/images/probe.tar

  echo "==> deploying specs/demo.yml as stack 'demo'"
  local socket m1 w1 w2
  socket=$(socket_of m1)
  # The shop publishes port 80, which the routes of other stacks would need.
  "$swarmctl" --host "unix://$socket" ingress update --http-port 8088 >/dev/null
  "$swarmctl" --host "unix://$socket" deploy demo -c specs/demo.yml

  m1=$(address_of m1) w1=$(address_of w1) w2=$(address_of w2)
  # sudo removes SSH_CONNECTION, so the tunnel is always shown.
  local server port
  read -r _ _ server port <<<"${SSH_CONNECTION:-}"
  cat <<EOT

The demo runs. Every host answers for every published port:

  the shop      http://$m1/        http://$w1/        http://$w2/
  the cluster   http://$m1:8080/   http://$w1:8080/   http://$w2:8080/

Only this machine reaches those addresses. From another one, open a tunnel, then
http://localhost:8000/ for the shop and http://localhost:8080/ for the cluster:

  ssh -N -L 8000:$m1:80 -L 8080:$m1:8080 -p ${port:-22} ${SUDO_USER:-$(id -un)}@${server:-$(uname -n)}

Talk to the cluster with the docker command you know, or with swarmctl:

  export DOCKER_HOST=unix://$socket SWARMCTL_HOST=unix://$socket
  export PATH=$PWD/$programs:\$PATH

Things to try:

  swarmctl status                                     the cluster's health
  docker node ls                                      the hosts
  swarmctl dashboard                                  the cluster in a browser: logs, scale, update, drain
  docker stack services demo                          the services
  docker service scale demo_customers=3               three replicas, on different hosts
  curl -s http://$w1/Customers -i | grep -i instance  who answered? ask again
  swarmctl lab --name $lab kill w2                    power w2 off, and watch its tasks move:
  swarmctl stack ps demo -w
  swarmctl lab --name $lab start w2                   power it on again
  swarmctl rebalance demo_customers                   and bring work back to it
  docker service update --image swarm-demo/customers:2 --update-delay 5s demo_customers
  docker service rollback demo_customers
  swarmctl deploy site -c specs/routes.yml            another stack; routes are on port 8088 here

  make demo-down                                      removes the three hosts
EOT
}

down() {
  if [ -x "$swarmctl" ]; then
    "$swarmctl" lab --name "$lab" down
  else
    echo '`make demo` has built nothing here, so it has no hosts to remove'
  fi
}

case "${1:-}" in
  up) up ;;
  down) down ;;
  *)
    echo "usage: $0 up|down" >&2
    exit 2
    ;;
esac
