#!/usr/bin/env bash
# Checks all crates against deny.toml.
#
#   scripts/cargo-deny.sh CHECK...    licenses, sources, or advisories, which fetches RustSec's database
#
# Installs cargo-deny into target/cargo-deny if it is missing. Exit code 75: it cannot be had here.
set -euo pipefail
cd "$(dirname "$0")/.."
version=0.19.0
home=$PWD/target/cargo-deny
PATH=$PATH:$home/bin

install() {
  rm -rf "$home"
  # conda-forge has it built; compiling takes minutes.
  if command -v micromamba >/dev/null; then
    micromamba create --yes --quiet --prefix "$home" --channel conda-forge "cargo-deny=$version" && return
  fi
  cargo install --quiet --locked --root "$home" "cargo-deny@$version"
}

if ! command -v cargo-deny >/dev/null && ! install; then
  echo "cargo-deny $version could not be installed" >&2
  exit 75
fi
cargo-deny --locked check "$@"
