#!/usr/bin/env bash
# Runs every test there is and ends with one line, `N passed, N failed`.
#
# Tests on real engines need root: they make network namespaces, each with its own Docker Engine.
set -uo pipefail
cd "$(dirname "$0")/.."

work=$(mktemp -d)
log=$work/log
idle=
trap '[ -z "$idle" ] || kill -- "-$idle"; rm -rf "$work"' EXIT
passed=0
failed=0

step() { # name, command...
  local name=$1 began=$SECONDS
  shift
  echo "== $name"
  if "$@"; then
    passed=$((passed + 1))
  else
    failed=$((failed + 1))
    echo "FAILED: $name"
  fi
  echo "== $name: $((SECONDS - began)) s"
}

suite() { # name, command...: a run of cargo test, whose own counts are added up
  local name=$1 began=$SECONDS
  shift
  echo "== $name"
  "$@" 2>&1 | tee "$log"
  local status=${PIPESTATUS[0]}
  local p f
  p=$(sed -n 's/^test result: .* \([0-9]*\) passed; \([0-9]*\) failed.*/\1/p' "$log" | awk '{n+=$1} END {print n+0}')
  f=$(sed -n 's/^test result: .* \([0-9]*\) passed; \([0-9]*\) failed.*/\2/p' "$log" | awk '{n+=$1} END {print n+0}')
  passed=$((passed + p))
  failed=$((failed + f))
  if [ "$status" -ne 0 ] && [ "$f" -eq 0 ]; then
    failed=$((failed + 1))
    echo "FAILED: $name did not run to its end"
  fi
  echo "== $name: $((SECONDS - began)) s"
}

aside() { # file, command...: runs a part in the background, for `collect`
  local file=$1
  shift
  (
    log=$file.log passed=0 failed=0
    "$@"
    echo "$passed passed, $failed failed"
  ) >"$file" 2>&1 &
}

collect() { # name, file: prints the output of a background part, and adds the counts in its last line
  local p f
  sed '$d' "$2"
  read -r p f < <(sed -n '$s/^\([0-9]*\) passed, \([0-9]*\) failed$/\1 \2/p' "$2") || {
    p=0 f=1
    tail -n 1 "$2"
    echo "FAILED: $1 did not run to its end"
  }
  passed=$((passed + p))
  failed=$((failed + f))
}

# The part that only computes. It gets the CPU time that the other tests leave while they wait.
if [ "${1:-}" = --idle-part ]; then
  # With autogroups, the kernel shares the CPU between sessions first.
  [ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup
  chrt --idle --pid 0 $$
  # A directory of its own, because cargo locks it. Macros and build scripts need not be built twice.
  mkdir -p target/lints && cp -an target/debug target/lints/
  step "lints" cargo clippy --workspace --all-targets --quiet --target-dir target/lints -- -D warnings
  # A release build would take longer than it saves, and has no overflow checks.
  sim=target/x86_64-unknown-linux-gnu/debug/sim
  # Beside the others, because it uses only one core.
  aside "$work/past" step "simulator: past failures" "$sim" --file tests/seeds.txt
  step "simulator: 2,000 seeds" "$sim" --from 1 --seeds 2000 --seconds 25 --jobs "$(nproc)"
  step "simulator: replay" "$sim" --from 1 --seeds 20 --seconds 25 --twice --jobs "$(nproc)"
  wait
  collect "the past failures" "$work/past"
  echo "$passed passed, $failed failed"
  exit
fi

if [ "$(id -u)" -ne 0 ]; then
  echo "make test: tests on real hosts make network namespaces: run as root" >&2
  exit 1
fi

# A machine without Node or network goes on.
web() {
  scripts/web.sh test
  local status=$?
  [ "$status" -ne 75 ] || echo "skipped: this machine lacks what the web pages are built with"
  [ "$status" -eq 0 ] || [ "$status" -eq 75 ]
}

# Everything with lab hosts runs on the newest engine that Debian has, the demo and its exercises also on the others
# that people have: the installed one, that of Debian 13, and the newest one with containerd's image store.
engine() { # suite of Debian: the engine's directory, which is made when it is not there
  # Outside of the clone, for the next one to find; not under /var, which lab hosts have their own of.
  local directory=/opt/engines/$1
  if scripts/get-engine.sh "$1" "$directory" >/dev/null; then
    echo "$directory"
  else
    echo "going on without the engine of Debian $1" >&2
    return 1
  fi
}

# First, so that the programs have their pages.
step "web pages: build" scripts/web.sh build
# With the tests, so that both are built of the same dependencies, once. It yields to the browser's tests.
aside "$work/build" step "programs" nice -n 19 cargo build --workspace --bins --tests --quiet
step "web pages" web
step "format" cargo fmt --all --check
step "planted bugs" tests/planted/run.sh --check
# Clients of others, for the tests that run them; without PyPI those say that they are skipped.
python=$(scripts/python-clients.sh) && export SWARMCTL_PYTHON=$python
newest=$(engine forky) || newest=
older=$(engine trixie) || older=
wait
collect "the build" "$work/build"

setsid scripts/test.sh --idle-part >"$work/idle" 2>&1 &
idle=$!

on_hosts=(-- --test-threads=1 on_real_hosts)
# Of the whole workspace, so that nothing is built anew for one package's features. The skipped test is
# about a file format, so the newest engine is enough for it.
demo=(cargo test --workspace --no-fail-fast --test demo "${on_hosts[@]}" --skip written_for_swarm_mode)
hosts=(cargo test --workspace --no-fail-fast "${on_hosts[@]}")

# Labs mostly wait, and do not see each other: all this runs beside the tests on the newest engine.
other_tests() {
  suite "everything but real hosts" cargo test --workspace --no-fail-fast -- --skip on_real_hosts
  if [ -n "$newest" ]; then
    suite "demo, newest engine, containerd's image store" \
      env SWARMCTL_LAB_ENGINE="$newest" SWARMCTL_LAB_IMAGE_STORE=containerd "${demo[@]}"
    suite "demo, installed engine" "${demo[@]}"
    # Only old engines allow two networks of one name.
    suite "redeploy, installed engine" cargo test --workspace --test operations -- deployed_again_at_once
  fi
  [ -z "$older" ] || suite "demo, engine of Debian 13" env SWARMCTL_LAB_ENGINE="$older" "${demo[@]}"
}
aside "$work/others" other_tests
if [ -n "$newest" ]; then
  suite "real hosts, newest engine" env SWARMCTL_LAB_ENGINE="$newest" "${hosts[@]}"
else
  suite "real hosts, installed engine" "${hosts[@]}"
fi
wait
idle=
collect "the other tests" "$work/others"
collect "lints and simulator" "$work/idle"

echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
