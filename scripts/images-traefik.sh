#!/usr/bin/env bash
# Makes an image of Traefik for `docker load`, without an engine or a registry.
#
#   scripts/images-traefik.sh OUT_DIR
#
# It takes the traefik in PATH, or else installs conda-forge's into target/traefik.
set -euo pipefail

[ $# -eq 1 ] || { echo "usage: $0 OUT_DIR" >&2; exit 2; }
out=$(realpath -m "$1")
cd "$(dirname "$0")/.."
PATH=$PATH:$PWD/target/traefik/bin

if ! command -v traefik >/dev/null; then
  command -v micromamba >/dev/null ||
    { echo "images: put traefik into PATH (https://github.com/traefik/traefik/releases)" >&2; exit 1; }
  micromamba create --yes --quiet --prefix "$PWD/target/traefik" --channel conda-forge 'traefik>=3,<4' >&2
fi

work=$(mktemp -d "${TMPDIR:-/var/tmp}/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root
. scripts/pack-image.sh

mkdir "$root"
# Some builds need the dynamic loader, which ldd does not list for them; env brings it.
add traefik env
pack "$root" swarm-demo/traefik:1 "$(jq -cn --arg program "$(command -v traefik)" '{Entrypoint: [$program]}')"
