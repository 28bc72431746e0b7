#!/usr/bin/env bash
# Upgrades a cluster of each release to this build, host by host and under load. Then compares how
# everyday commands behave before and after an upgrade.
#
#   scripts/test-upgrade.sh [DIR]      DIR/COMMIT has a release's programs; get-release.sh adds missing ones
#
# Needs root.
set -euo pipefail
[ $# -eq 0 ] || export SWARMCTL_RELEASED=$(realpath -m "$1")
cd "$(dirname "$0")/.."

status=0
for release in dfe08d7 11aa27a a9e1dc0d; do
  # The test would report a missing release as a skip.
  scripts/get-release.sh "$release" >/dev/null
  # On Engines 28.0 to 29.2, the shop of dfe08d7 works only if its tasks happen to share a host.
  installed=()
  [ $release != dfe08d7 ] || installed=(-u SWARMCTL_LAB_ENGINE)
  env "${installed[@]}" SWARMCTL_UPGRADE_FROM=$release cargo test --workspace --test upgrade -- --nocapture || status=1
done

work=$(mktemp -d "${TMPDIR:-/var/tmp}/upgrade.XXXXXX")
trap 'rm -rf "$work"' EXIT
root=$work/root out=$work
. scripts/pack-image.sh
. scripts/image-roots.sh
new_root box /home
pack "$root" localhost/box:1 '{"Env": ["'"$path"'"]}'
for release in 11aa27a a9e1dc0d; do
  tests/released/behaviour.py "$release" "$(scripts/get-release.sh "$release")" \
    target/x86_64-unknown-linux-gnu/debug "$out/localhost-box-1.tar" || status=1
done
exit "$status"
