#!/usr/bin/env bash
# Checks or runs the fuzz targets, with libFuzzer on the stable compiler (fuzz/README.md).
#
#   scripts/fuzz.sh check                   compiles and lints them; quick after the lints of `make test`
#   scripts/fuzz.sh TARGET|all [SECONDS]    runs each for that long (default: 600), and fails if one finds something
set -euo pipefail
cd "$(dirname "$0")/.."

mapfile -t targets < <(basename -s .rs -a fuzz/fuzz_targets/*.rs)
wanted=${1:-} seconds=${2:-600}
[ ! -e "fuzz/fuzz_targets/$wanted.rs" ] || targets=("$wanted")
# For libFuzzer, 0 seconds is forever.
if [[ " check all ${targets[*]} " != *" $wanted "* || ! $seconds =~ ^[1-9][0-9]*$ ]]; then
  echo "usage: $0 check | TARGET|all [SECONDS]; targets: ${targets[*]}" >&2
  exit 2
fi
# Of the whole workspace, so that no dependency is built anew for other features.
selection=(--locked --workspace "${targets[@]/#/--example=}")

[ "$wanted" != check ] || exec cargo clippy "${selection[@]}" --features fuzz/targets --quiet --target-dir target/lints -- -D warnings

RUSTC_WORKSPACE_WRAPPER=$PWD/fuzz/instrument.sh CARGO_INCREMENTAL=0 cargo build "${selection[@]}" --features fuzz/libfuzzer
programs=${CARGO_TARGET_DIR:-target}/$(rustc --print host-tuple)/debug/examples
failed=()
for name in "${targets[@]}"; do
  # New inputs go to the first folder; the second has the seeds.
  mkdir -p fuzz/artifacts "target/fuzz/$name" "fuzz/corpus/$name"
  echo "== $name"
  nice "$programs/$name" -artifact_prefix="fuzz/artifacts/$name-" -max_len=6000 -timeout=30 -rss_limit_mb=2048 \
    -max_total_time="$seconds" -print_final_stats=1 "target/fuzz/$name" "fuzz/corpus/$name" || failed+=("$name")
done
if [ "${#failed[@]}" -gt 0 ]; then
  echo "fuzz: failed: ${failed[*]}; the inputs are in fuzz/artifacts" >&2
  exit 1
fi
