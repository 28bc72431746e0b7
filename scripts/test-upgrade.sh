#!/usr/bin/env bash
# Upgrades a cluster of each release to this build, host by host and under load.
#
#   scripts/test-upgrade.sh [DIR]      DIR/COMMIT has a release's programs; missing ones are built
#
# Needs root, and the whole history of the repository to build the releases from.
set -euo pipefail
released=$(realpath -m "${1:-$(dirname "$0")/../target/released}")
cd "$(dirname "$0")/.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for release in dfe08d7 11aa27a; do
  [ ! -x "$released/$release/agent" ] || continue
  mkdir -p "$work/$release" "$released/$release"
  git archive "$release" | tar -x -C "$work/$release"
  (cd "$work/$release" && cargo build --release --workspace --bins)
  for program in container-gate container-init orchestrator swarmctl agent; do
    built=$work/$release/target/x86_64-unknown-linux-gnu/release/$program
    [ ! -e "$built" ] || cp "$built" "$released/$release"
  done
done
SWARMCTL_RELEASED=$released cargo test --workspace --test upgrade -- --test-threads=1 --nocapture
