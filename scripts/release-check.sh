#!/usr/bin/env bash
# Runs the suites of tests/suites.txt that have not yet passed at this commit, and prints one table.
#
#   [SUITES=A,B] scripts/release-check.sh    all suites, or these
#   scripts/release-check.sh --list          the names of all suites
#
# Logs and results stay in target/release-check/COMMIT; remove it to start again.
# Exit code 0: all of them have passed. 1: some have not. 2: nothing was run. 130: it was interrupted.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2

refuse() {
  echo "release-check: $*" >&2
  exit 2
}

names=()
declare -A variables=()
while read -r name rest; do
  names+=("$name")
  variables[$name]=$rest
done < <(grep '^[a-z]' tests/suites.txt)
[ "${#names[@]}" -gt 0 ] || refuse "tests/suites.txt lists no suite"

case $* in
  '') ;;
  --list) printf '%s\n' "${names[@]}"; exit ;;
  *) refuse "usage: [SUITES=A,B] $0 [--list]" ;;
esac

IFS=', ' read -ra selected <<<"${SUITES:-${names[*]}}"
[ "${#selected[@]}" -gt 0 ] || refuse "SUITES names no suite"
for name in "${selected[@]}"; do
  [[ " ${names[*]} " == *" $name "* ]] || refuse "there is no suite \"$name\"; there are: ${names[*]}"
done

commit=$(git rev-parse HEAD) || exit 2
is_at_commit() {
  local changes
  changes=$(git status --porcelain --untracked-files=normal) && [ -z "$changes" ] && [ "$(git rev-parse HEAD)" = "$commit" ]
}
is_at_commit || refuse "results belong to a commit, so commit or stash these changes first:"$'\n'"$(git status --short)"

results=target/release-check/$commit
mkdir -p "$results" && exec 9>target/release-check/lock || exit 2
flock --nonblock 9 || refuse "another run is using this checkout"

# The caller's settings could narrow a suite, or point it at the programs of another commit.
# Those that `make help` shows are taken from there.
# shellcheck disable=SC2046
unset MAKEFLAGS GNUMAKEFLAGS CARGO RAFT_SEEDS OLD MANAGERS SHOP_LAB "${!SWARMCTL_@}" $(sed -n 's/^[a-z-]*:.*##//p' Makefile | grep -oP '\b[A-Z_]+(?==)')

result_of() { # suite: prints its result, a tab and its seconds
  cat "$results/$1.result" 2>/dev/null || printf 'not run\t\n'
}

has_passed() { # suite
  [ "$(result_of "$1" | cut -f1)" = passed ]
}

run() { # suite
  local log=$results/$1.log began=$SECONDS result=passed
  echo "== $1: $log"
  [ "$(result_of "$1" | cut -f1)" != failed ] || mv "$log" "$results/$1.failed.log"
  # This stands if the machine goes down.
  printf 'interrupted\t\n' >"$results/$1.result"
  # In a process group of its own, so that a signal can be passed on to all of it.
  set -m
  # shellcheck disable=SC2086
  CI=true make --no-print-directory "$1" ${variables[$1]} </dev/null >"$log" 2>&1 9>&- &
  set +m
  wait $! || result=failed
  # Cargo counts a test that has called test_kit::skip as passed.
  if [ $result = passed ] && grep -q '^skipped: ' "$log"; then result='skipped tests'; fi
  is_at_commit || result='tree changed'
  printf '%s\t%s\n' "$result" $((SECONDS - began)) >"$results/$1.result"
  [ "$result" = passed ] || tail -n 20 "$log"
  echo "== $1: $result"
}

table() {
  local name result seconds passed=0 row='%-16s  %-13s  %8s  %s\n'
  printf '\nRelease check of %s\n\n' "$commit"
  # shellcheck disable=SC2059
  {
    printf "$row" SUITE RESULT TIME LOG
    for name in "${names[@]}"; do
      IFS=$'\t' read -r result seconds < <(result_of "$name")
      [ "$result" != passed ] || passed=$((passed + 1))
      printf "$row" "$name" "$result" "${seconds:+$seconds s}" "$(ls "$results/$name.log" 2>/dev/null)"
    done
  }
  printf '\n%s of %s suites have passed\n' "$passed" "${#names[@]}"
  for name in "${names[@]}"; do
    ! has_passed "$name" || [ ! -e "$results/$name.failed.log" ] ||
      echo "$name had failed at this commit, so it may be flaky: $results/$name.failed.log"
  done
}

interrupt() {
  local group
  for group in $(jobs -p); do
    kill -TERM -- "-$group"
    # The suite removes its hosts.
    wait "$group"
  done
  table
  exit 130
} 2>/dev/null

trap interrupt INT TERM HUP
status=0
for name in "${selected[@]}"; do
  has_passed "$name" || { is_at_commit && run "$name"; }
  has_passed "$name" || status=1
done
table
exit "$status"
