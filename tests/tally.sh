#!/usr/bin/env bash
# Tests how scripts/tally.sh counts.
set -uo pipefail
cd "$(dirname "$0")/.."
top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT

fake() { # output, exit code
  printf '%b\n' "$1"
  return "$2"
}

expect() { # CI, a step's output, its exit code, a pattern for the summary and its exit code
  local work found
  work=$(mktemp -d -p "$top")
  . scripts/tally.sh
  step part fake "$2" "$3" >/dev/null
  found=$(CI=$1 summary)
  found="$found -> $?"
  # shellcheck disable=SC2053
  [[ $found == $4 ]] || { echo "expected '$4', found '$found'"; exit 1; }
}

three='test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 9 filtered out'
expect true '' 0 '1 passed, 0 failed, 0 skipped -> 0'
expect true "$three\n$three" 0 '6 passed, 0 failed, 0 skipped -> 0'
expect '' "$three" 101 'FAILED: part?3 passed, 1 failed, 0 skipped -> 1'
expect '' '---- a::b stdout ----\ntest result: FAILED. 1 passed; 2 failed; 0 ignored' 101 'FAILED: part: a::b?1 passed, 2 failed, 0 skipped -> 1'
expect '' 'test result: ok. 0 passed; 0 failed; 0 ignored' 0 '*matches no test?0 passed, 1 failed, 0 skipped -> 1'
expect '' "skipped: a::b: no nft\nskipped: a::b: no nft\n$three" 0 '*a::b: no nft?2 passed, 0 failed, 1 skipped -> 0'
expect true "skipped: a::b: no nft\n$three" 0 '*2 passed, 0 failed, 1 skipped -> 1'
expect true 'test a ... ignored, slow\ntest result: ok. 0 passed; 0 failed; 1 ignored' 0 '*slow*0 failed, 1 skipped -> 1'
expect true ' Test Files  2 passed (2)\n      Tests  5 passed | 2 skipped (7)' 0 '*5 passed, 0 failed, 2 skipped -> 1'
expect '' 'no Chromium' 75 'skipped: part: no Chromium?0 passed, 0 failed, 1 skipped -> 0'
