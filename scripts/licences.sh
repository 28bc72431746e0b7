#!/usr/bin/env bash
# Checks the licences and sources of all crates against deny.toml.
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
  echo "licences: cargo-deny $version could not be installed" >&2
  exit 75
fi
cargo-deny --locked check licenses sources
