#!/usr/bin/env bash
# Runs moves, backups and DNS challenges with the restic, rsync and lego of Debian's newest suite.
# `make test` has those of Debian 12, which are the oldest that work. Needs root.
set -euo pipefail
cd "$(dirname "$0")/.."

export SWARMCTL_LAB_ENGINE=/opt/engines/forky-programs
scripts/install-deps.sh tests
scripts/get-engine.sh forky $SWARMCTL_LAB_ENGINE restic rsync lego
$SWARMCTL_LAB_ENGINE/bin/restic version
$SWARMCTL_LAB_ENGINE/bin/rsync --version | sed 1q
$SWARMCTL_LAB_ENGINE/bin/lego --version
cargo build --workspace --bins --test data --test routes
cargo test --workspace --no-fail-fast --test data --test routes -- --test-threads=1 on_real_hosts
