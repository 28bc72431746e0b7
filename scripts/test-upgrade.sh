#!/usr/bin/env bash
# Upgrades a cluster of each release to this build, host by host and under load.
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
  SWARMCTL_UPGRADE_FROM=$release cargo test --workspace --test upgrade -- --nocapture || status=1
done
exit "$status"
