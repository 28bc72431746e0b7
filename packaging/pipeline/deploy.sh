#!/usr/bin/env bash
# Deploys a stack from a pipeline, over ssh or over TLS. docs/guides/pipelines.md has examples.
#
# Settings come from the environment, so that no secret is on a command line. A secret may also be
# the path of a file that has it, as GitLab's variables of type "File" are.
#
#   DEPLOY_STACK            the stack's name
#   DEPLOY_FILES            Compose files, separated by spaces or lines [default: those of the directory]
#   DEPLOY_HOST             ssh://USER@MANAGER[:PORT] or tcp://MANAGER:PORT of each manager, with commas
#   DEPLOY_SSH_KEY          the private key, and
#   DEPLOY_SSH_KNOWN_HOSTS  the managers' lines of known_hosts
#   DEPLOY_TLS_CA           the certificate that signed the server's, and
#   DEPLOY_TOKEN            a token, or
#   DEPLOY_ID_TOKEN         the job's OIDC identity token (`github` requests it from GitHub), or
#   DEPLOY_TLS_CERT, DEPLOY_TLS_KEY   a client certificate
#   DEPLOY_PLAN             true: only print what would change
#   DEPLOY_ROLLBACK         true: when the stack does not run, return to what last served
#   DEPLOY_PRUNE            true: remove services that the files do not have any more;
#                           all: also unused networks, secrets and configs
#   DEPLOY_REGISTRY_AUTH    true: send the logins of `docker login` along
#   DEPLOY_TIMEOUT          how long to wait until everything runs [default: 5m without progress]
#   DEPLOY_FLAGS            more flags of `swarmctl deploy`, such as `--profile web`
#
# Exit code: that of `swarmctl deploy`; 2 also when a setting is missing.
set -euo pipefail

die() {
  echo "deploy: $*" >&2
  exit 2
}

is_on() { # name
  case ${!1:-} in
    true) return 0 ;;
    "" | false) return 1 ;;
    *) die "$1 is true or false, not \`${!1}\`" ;;
  esac
}

need() { # name, where to get it
  [ -n "${!1:-}" ] || die "$1 is not set: $2"
}

umask 077
folder=$(mktemp -d)
# The session is stored in the folder, and not in the runner's home.
in_session() { DOCKER_CONFIG=$folder swarmctl --tlscacert "$folder/ca.pem" "$@"; }
finish() {
  [ ! -e "$folder/session" ] || in_session logout >/dev/null || true
  for tunnel in $(jobs -pr); do kill "$tunnel" 2>/dev/null || true; done
  rm -rf "$folder"
}
trap finish EXIT

# Writes a secret to a file of its own, and forgets it: what is started below does not inherit it.
keep() { # name, file
  if [ -f "${!1}" ]; then cp -- "${!1}" "$folder/$2"; else printf '%s\n' "${!1}" >"$folder/$2"; fi
  unset "$1"
}

need DEPLOY_STACK "the name of the stack"
need DEPLOY_HOST "ssh://USER@MANAGER or tcp://MANAGER:2376"
is_on DEPLOY_PLAN && plan=yes || plan=
is_on DEPLOY_ROLLBACK && rollback=yes || rollback=
case ${DEPLOY_PRUNE:-} in
  true) prune=--prune ;;
  all) prune=--prune=all ;;
  "" | false) prune= ;;
  *) die "DEPLOY_PRUNE is true, false or all, not \`$DEPLOY_PRUNE\`" ;;
esac
command -v swarmctl >/dev/null || die "swarmctl is not installed on this runner"

read -r -d '' -a hosts <<<"${DEPLOY_HOST//,/ }" || true
with_commas() { local IFS=, && echo "$*"; }

# Opens a tunnel again whenever it breaks, unless its first login has failed.
keep_tunnel() { # host, socket, seconds between keepalives
  local pause=1
  trap 'kill $! 2>/dev/null; exit' TERM
  while :; do
    ssh -F /dev/null -o BatchMode=yes -o StrictHostKeyChecking=yes -o IdentitiesOnly=yes \
      -o UserKnownHostsFile="$folder/known_hosts" -o GlobalKnownHostsFile=/dev/null \
      -o ExitOnForwardFailure=yes -o ConnectTimeout=20 -o ServerAliveInterval="$3" -o StreamLocalBindUnlink=yes \
      -i "$folder/key" -nN -L "$2:/run/swarmctl/docker.sock" "$1" &
    wait $! || true
    [ -e "$2" ] || return 0
    sleep "$pause" &
    wait $!
    pause=$((pause < 8 ? pause * 2 : 8))
  done
}

# Opens a tunnel to each manager, and leaves the choice to swarmctl. A dead host delays it by 2 s.
open_tunnels() {
  local host sockets=() open grace=20 alive=15
  [ ${#hosts[@]} = 1 ] || alive=2
  for host in "${hosts[@]}"; do
    [[ $host == ssh://* ]] || die "each address of DEPLOY_HOST begins with ssh://, unlike \`$host\`"
    keep_tunnel "$host" "$folder/${#sockets[@]}.sock" "$alive" &
    sockets+=("unix://$folder/${#sockets[@]}.sock")
  done
  # ssh creates its socket once it has logged in.
  while sleep 0.1; do
    open=$(compgen -G "$folder/*.sock" | wc -l) || true
    ((open < $(jobs -pr | wc -l) && (open == 0 || --grace > 0))) || break
  done
  ((open > 0)) || { echo "deploy: no connection to $DEPLOY_HOST" >&2 && exit 1; }
  SWARMCTL_HOST=$(with_commas "${sockets[@]}")
}

export SWARMCTL_HOST
case $DEPLOY_HOST in
  ssh://*)
    need DEPLOY_SSH_KEY "the private key that the manager accepts"
    need DEPLOY_SSH_KNOWN_HOSTS "print it with \`ssh-keyscan MANAGER\`, and compare it with /etc/ssh/ssh_host_*_key.pub there"
    keep DEPLOY_SSH_KEY key
    keep DEPLOY_SSH_KNOWN_HOSTS known_hosts
    open_tunnels
    access=()
    ;;
  tcp://*)
    need DEPLOY_TLS_CA "the certificate that signed that of the manager's API"
    keep DEPLOY_TLS_CA ca.pem
    SWARMCTL_HOST=$(with_commas "${hosts[@]}")
    access=(--tlscacert "$folder/ca.pem")
    if [ -n "${DEPLOY_TOKEN:-}" ]; then
      keep DEPLOY_TOKEN token
      access+=(--token-file "$folder/token")
    elif [ -n "${DEPLOY_ID_TOKEN:-}" ]; then
      [ "$DEPLOY_ID_TOKEN" = github ] && proof=--github || proof=--identity-token-file=$folder/id
      keep DEPLOY_ID_TOKEN id
      in_session login "$proof"
      in_session whoami --token >"$folder/session"
      access+=(--token-file "$folder/session")
    else
      need DEPLOY_TLS_CERT "a client certificate with its key, or set DEPLOY_TOKEN or DEPLOY_ID_TOKEN"
      need DEPLOY_TLS_KEY "the key of DEPLOY_TLS_CERT"
      keep DEPLOY_TLS_CERT cert.pem
      keep DEPLOY_TLS_KEY key.pem
      access+=(--tlscert "$folder/cert.pem" --tlskey "$folder/key.pem")
    fi
    ;;
  *) die "DEPLOY_HOST begins with ssh:// or tcp://, unlike \`$DEPLOY_HOST\`" ;;
esac

arguments=("$DEPLOY_STACK")
read -r -d '' -a files <<<"${DEPLOY_FILES:-}" || true
for file in ${files[@]+"${files[@]}"}; do arguments+=(-c "$file"); done
[ -z "$prune" ] || arguments+=("$prune")
! is_on DEPLOY_REGISTRY_AUTH || arguments+=(--with-registry-auth)
read -r -d '' -a flags <<<"${DEPLOY_FLAGS:-}" || true
arguments+=(${flags[@]+"${flags[@]}"})

# For the steps that follow, where the pipeline has such a thing.
tell() { # name=value
  [ -z "${GITHUB_OUTPUT:-}" ] || echo "$1" >>"$GITHUB_OUTPUT"
}

if [ -n "$plan" ]; then
  code=0
  swarmctl deploy ${access[@]+"${access[@]}"} "${arguments[@]}" --plan --detailed-exitcode || code=$?
  case $code in
    0) tell changed=false ;;
    3) tell changed=true && code=0 ;;
  esac
  exit "$code"
fi

revision() {
  swarmctl stack history ${access[@]+"${access[@]}"} "$DEPLOY_STACK" -q 2>/dev/null | sort -n | tail -n 1
}

before=$(revision) || before=
code=0
swarmctl deploy ${access[@]+"${access[@]}"} "${arguments[@]}" ${DEPLOY_TIMEOUT:+--timeout "$DEPLOY_TIMEOUT"} || code=$?
after=$(revision) || after=$before
if [ "$before" = "$after" ]; then tell changed=false; else tell changed=true; fi
# What was refused has changed nothing, and a further revision is somebody else's deploy.
if [ "$code" -eq 1 ] && [ -n "$rollback" ] && [ -n "$before" ] && [ "$after" = "$((before + 1))" ]; then
  echo "deploy: $DEPLOY_STACK does not run as asked; back to the revision that last served" >&2
  swarmctl stack rollback ${access[@]+"${access[@]}"} "$DEPLOY_STACK" ||
    echo "deploy: the rollback failed as well: swarmctl stack ps $DEPLOY_STACK" >&2
fi
exit "$code"
