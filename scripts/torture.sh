#!/usr/bin/env bash
# Runs seeded commands and faults on lab hosts, and prints the judge's verdicts: docs/internals/torture.md.
#
#   SEEDS    such as 7, 1-4 or 3,10-12 [default: four random ones, or with CI=true those of the commit]
#   STEPS    for each seed [default: 40]
#   JOBS     labs at a time [default: 2]
#   BINS     a directory with the programs to test [default: this checkout's]
#   REPLAY   a script to run instead of seeds
#
# Exit code 0: no rule was broken, known failures aside. 1: one was. 2: the run could not begin.
set -euo pipefail

die() {
  echo "torture: $*" >&2
  exit 2
}

[ "$(id -u)" -eq 0 ] || die "lab hosts need root"
first=$((RANDOM * 32768 + RANDOM))
# A release check that is repeated must meet the same faults again.
[ "${CI:-}" != true ] || first=$((16#$(git -C "$(dirname "$0")" rev-parse --short=7 HEAD)))
seeds=${SEEDS:-$first-$((first + 3))} jobs=${JOBS:-2}
export SWARMCTL_STEPS=${STEPS:-40}
[[ $seeds =~ ^[0-9]+(-[0-9]+)?(,[0-9]+(-[0-9]+)?)*$ ]] || die "SEEDS is such as 7, 1-4 or 3,10-12, not '$seeds'"
[[ $SWARMCTL_STEPS =~ ^[0-9]+$ && $jobs =~ ^[1-9][0-9]*$ ]] || die "STEPS and JOBS are whole numbers, and JOBS is at least 1"
for program in ${BINS:+swarmctl agent orchestrator}; do
  [ -x "$BINS/$program" ] || die "BINS=$BINS has no program $program"
done
[ -z "${BINS:-}" ] || export SWARMCTL_BINS=$(realpath "$BINS")

runs=()
if [ -n "${REPLAY:-}" ]; then
  [ -f "$REPLAY" ] || die "REPLAY=$REPLAY is not a file"
  # A copy, because it may lie in the report that this run replaces.
  export SWARMCTL_REPLAY=$(mktemp)
  trap 'rm -f "$SWARMCTL_REPLAY"' EXIT
  cp "$REPLAY" "$SWARMCTL_REPLAY"
  runs=(replay)
else
  for range in ${seeds//,/ }; do runs+=($(seq -f 'seed-%.0f' "${range%-*}" "${range#*-}")); done
  ((${#runs[@]})) || die "SEEDS=$seeds has no seed"
fi

cd "$(dirname "$0")/.."
scripts/install-deps.sh tests
program=$(cargo build --workspace --bins --test torture --message-format json-render-diagnostics |
  jq -r 'select(.target.name == "torture").executable') || die "the build failed"
out=$PWD/target/torture

abandon() { # pid of a run
  kill "$1"
  target/x86_64-unknown-linux-gnu/debug/swarmctl lab down --name "t-torture-$1"
  rm -rf {/opt,/var/tmp}/"torture-$1"-*
}

run() { # name
  local report=$out/$1 pid
  rm -rf "$report"
  mkdir -p "$report"
  echo "torture: $1 begins; its log is $report/log.txt"
  SWARMCTL_SEED=${1#seed-} SWARMCTL_REPORT=$report "$program" --nocapture commands_and_faults &>"$report/log.txt" &
  pid=$!
  trap 'abandon $pid; exit 255' INT TERM
  ! wait $pid || [ ! -e "$report/verdict.txt" ] || touch "$report/passed"
  cat "$report/verdict.txt" 2>/dev/null || { echo "$1 did not run to its end:"; tail -n 5 "$report/log.txt"; }
}
export -f abandon run
export out program
printf '%s\n' "${runs[@]}" | xargs -n 1 -P "$jobs" bash -c 'run "$1"' run

failed=0
for name in "${runs[@]}"; do
  [ ! -e "$out/$name/passed" ] || continue
  failed=$((failed + 1))
  [ ! -e "$out/$name/failure.txt" ] ||
    echo "$name: see $out/$name/report.html; make torture REPLAY=$out/$name/failure.txt${BINS:+ BINS=$BINS}"
done
echo "$((${#runs[@]} - failed)) passed, $failed failed"
((failed == 0))
