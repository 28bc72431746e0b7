#!/usr/bin/env bash
# Runs the tests of CI and ends with one line, `N passed, N failed, N skipped`.
# The long suites are in tests/suites.txt. One is this script with EXERCISES=all, which adds what does not
# fit into CI's hour on two cores.
# With CI=true, a skipped test fails the run.
#
# Tests on real engines need root: they make network namespaces, each with its own Docker Engine.
set -uo pipefail
cd "$(dirname "$0")/.."

if [ "${1:-}" = --idle-part ]; then
  work=$2
else
  work=$(mktemp -d)
  idle=
  trap '[ -z "$idle" ] || kill -- "-$idle"; rm -rf "$work"' EXIT
fi
. scripts/tally.sh

is_full() { [ "${EXERCISES:-}" = all ]; }

aside() { # file, command...: runs a part in the background, for `collect`
  local file=$1
  shift
  (
    "$@"
    touch "$file.done"
  ) >"$file" 2>&1 &
}

collect() { # name, file: prints the output of a background part
  cat "$2"
  [ -e "$2.done" ] || fail "$1 did not run to its end"
}

# The part that only computes. It gets the CPU time that the other tests leave while they wait.
if [ "${1:-}" = --idle-part ]; then
  # With autogroups, the kernel shares the CPU between sessions first.
  [ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup
  chrt --idle --pid 0 $$
  # A directory of its own, because cargo locks it. Macros and build scripts need not be built twice.
  mkdir -p target/lints && cp -an target/debug target/lints/
  # Nor need the C libraries.
  (cd target && cp -an --parents x86_64-unknown-linux-gnu/debug/build/{ring,*-sys} lints/)
  step "lints" cargo clippy --workspace --all-targets --quiet --target-dir target/lints -- -D warnings
  step "lints of the test of Traefik" cargo clippy --workspace --test traefik --quiet --target-dir target/lints -- -D warnings
  # The workspace turns all its features on, but the shop and the client for macOS are built without.
  ! is_full || step "lints of transport alone" cargo clippy -p transport --quiet --target-dir target/lints -- -D warnings
  step "fuzz targets compile" scripts/fuzz.sh check
  # A release build would take longer than it saves, and has no overflow checks.
  sim=target/x86_64-unknown-linux-gnu/debug/sim
  divisor=8
  if is_full; then
    divisor=1
    # Beside the others, because it uses only one core.
    aside "$work/past" step "simulator: past failures" "$sim" --file tests/seeds.txt
  fi
  step "simulator: short runs" "$sim" --from 1 --seeds $((1000 / divisor)) --seconds 25 --jobs "$(nproc)"
  step "simulator: long runs" "$sim" --from 1001 --seeds $((56 / divisor)) --seconds 180 --jobs "$(nproc)"
  step "simulator: large clusters" "$sim" --from 2001 --seeds $((28 / divisor)) --seconds 180 --managers 5 --agents 50 --jobs "$(nproc)"
  step "simulator: replay" "$sim" --from 1 --seeds $((24 / divisor)) --seconds 25 --twice --jobs "$(nproc)"
  wait
  ! is_full || collect "the past failures" "$work/past"
  touch "$work/idle.done"
  exit
fi

if [ "$(id -u)" -ne 0 ]; then
  echo "make test: tests on real hosts make network namespaces: run as root" >&2
  exit 1
fi

# Everything with lab hosts runs on the newest engine that Debian has, the demo and its exercises also on the others
# that people have: the installed one and, with EXERCISES=all, the newest one with containerd's image store, and
# that of Debian 13, whose version lies between them.
engine() { # suite of Debian: the engine's directory, which is made when it is not there
  # Outside of the clone, for the next one to find; not under /var, which lab hosts have their own of.
  local directory=/opt/engines/$1
  if scripts/get-engine.sh "$1" "$directory" >"$work/engine" 2>&1; then
    echo "$directory"
  else
    skip "the engine of Debian $1" "$(tail -n 1 "$work/engine")" >&2
    return 1
  fi
}

# First, so that the programs have their pages.
step "web pages: build" scripts/web.sh build
# With the tests, so that both are built of the same dependencies, once. It yields to the browser's tests.
aside "$work/build" step "programs" nice -n 19 cargo build --workspace --bins --tests --quiet
step "packages for tests" scripts/install-deps.sh tests
step "web pages" env NO_COLOR=1 scripts/web.sh test
step "format" cargo fmt --all --check
step "licences" scripts/cargo-deny.sh licenses sources
step "counting of tests" tests/tally.sh
step "release check" tests/release-check.sh
step "planted bugs apply" tests/planted/run.sh --check
# Clients of others, for the tests that run them; without PyPI those say that they are skipped.
python=$(scripts/python-clients.sh) && export SWARMCTL_PYTHON=$python
newest=$(engine forky) || newest=
older=
! is_full || older=$(engine trixie) || older=
wait
collect "the build" "$work/build"

setsid scripts/test.sh --idle-part "$work" >"$work/idle" 2>&1 &
idle=$!

# The test programs with lab hosts, the slowest first. Two have their own make targets.
programs=$(grep -rl on_real_hosts tests/tests | sed -E 's#^tests/tests/([^/.]+).*#\1#' | grep -vxE 'traefik|handover' | sort -u)
slowest=(routes demo torture starts managers restarts data deploys upgrade encryption access lab drills)
# These have one manager and at most three hosts. Four of them load the machine like two of the others.
small=(unattended operations compose_files devices registry pipelines everyday attachments changed_files back_off full_disk dev mounted_socket projects)
programs="$(printf '%s\n' "${slowest[@]}" | grep -xF "$programs") $programs"
# Only the full run has these. Without it, the demo still runs on the installed engine.
long=(deploys restarts lab drills unattended operations devices registry attachments)
[ -z "$newest" ] || long+=(demo)
if git grep -l on_real_hosts -- '*.rs' ':!tests/tests'; then
  fail "tests on real hosts run only from tests/tests"
fi

once() { # name, command...: a step, unless the other lane has taken it
  if mkdir "$work/taken $1" 2>/dev/null; then step "$@"; fi
}

# Of the whole workspace, so that nothing is built anew for one package's features.
on_hosts() { # name, engine (empty: the installed one), program, further arguments of the program
  once "$1" env ${2:+"SWARMCTL_LAB_ENGINE=$2"} cargo test --workspace --test "$3" -- --test-threads=1 on_real_hosts "${@:4}"
}

on_newest_engine() { # program
  if is_full || [[ " ${long[*]} " != *" $1 "* ]]; then on_hosts "real hosts: $1" "$newest" "$1"; fi
}

# Labs mostly wait, and do not see each other, so two lanes work through this list.
lane() {
  # Schemathesis takes minutes and has its own make target.
  once "everything but real hosts" cargo test --workspace --tests --no-fail-fast -- --skip on_real_hosts --skip schemathesis_finds_nothing
  once "examples in comments" cargo test --workspace --doc
  once "interfaces of the releases" tests/released/interface.py check target/x86_64-unknown-linux-gnu/debug
  local program bins=target/x86_64-unknown-linux-gnu/debug
  once "getting started" env BINS=$bins CASES=guide scripts/test-servers.sh
  # The excluded test is about a file format, so the newest engine is enough for it.
  local demo=(demo --skip written_for_swarm_mode)
  # These mostly wait for the managers' delays. Getting started updates and rolls back on the oldest engine.
  is_full || demo+=(--skip a_rolling_update --skip a_lost_worker --skip a_partitioned_worker)
  if [ -n "$newest" ]; then
    ! is_full ||
      SWARMCTL_LAB_IMAGE_STORE=containerd on_hosts "demo, newest engine, containerd's image store" "$newest" "${demo[@]}"
    on_hosts "demo, installed engine" "" "${demo[@]}"
    # Only old engines allow two networks of one name.
    once "redeploy, installed engine" cargo test --workspace --test operations -- deployed_again_at_once
  fi
  [ -z "$older" ] || on_hosts "demo, engine of Debian 13" "$older" "${demo[@]}"
  for program in $programs; do
    [[ " ${small[*]} " == *" $program "* ]] || on_newest_engine "$program"
  done
  # Only the last lane to get here adds two, so that no larger lab has more than one neighbour.
  if ! mkdir "$work/one lane is through" 2>/dev/null; then
    aside "$work/third" small_labs
    aside "$work/fourth" small_labs
  fi
  small_labs
  # The second lane is a subshell, whose children nobody else can wait for.
  wait
}

small_labs() {
  local program
  for program in "${small[@]}"; do
    on_newest_engine "$program"
  done
}
aside "$work/lane" lane
lane
idle=
collect "the second lane" "$work/lane"
collect "the third lane" "$work/third"
collect "the fourth lane" "$work/fourth"
collect "lints and simulator" "$work/idle"

summary
