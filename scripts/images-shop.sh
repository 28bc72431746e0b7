#!/usr/bin/env bash
# Makes the images of the servers in specs/shop.yml for `docker load`, from this machine's Debian packages.
#
#   scripts/images-shop.sh OUT_DIR
#
# Needs root and `scripts/install-deps.sh shop`, but no engine or registry.
set -euo pipefail
umask 022

[ $# -eq 1 ] || { echo "usage: $0 OUT_DIR" >&2; exit 2; }
out=$(realpath -m "$1")
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin

work=$(mktemp -d "${TMPDIR:-/var/tmp}/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root
. scripts/pack-image.sh
. scripts/image-roots.sh

# Debian's web pages link to the packages of their libraries, some of which are optional.
add_tree() { # directory...
  find -L "$@" -type f -print0 | xargs -0 cp --dereference --parents --target-directory="$root"
}

pack_server() { # tag
  chown 999:999 "$root/data"
  pack "$root" "$1" '{"User": "999:999", "WorkingDir": "/data", "Env": ["'"$path"':/usr/sbin:/sbin"]}'
}

pack_postgres

new_root nats /data
add nats-server
pack_server swarm-demo/nats:1

new_root glewlwyd /data
add glewlwyd sqlite3 curl jq openssl /usr/lib/glewlwyd/*/*{database,oidc}.so
add_tree /usr/share/glewlwyd /usr/share/dbconfig-common/data/glewlwyd
pack_server swarm-demo/glewlwyd:1

new_root prometheus /data
add prometheus prometheus-alertmanager amtool
add_tree /usr/share/prometheus
pack_server swarm-demo/prometheus:1
