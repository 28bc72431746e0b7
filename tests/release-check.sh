#!/usr/bin/env bash
# Tests that tests/suites.txt is complete, and scripts/release-check.sh on a repository with made-up suites.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
top=$(mktemp -d)
trap 'rm -rf "$top"' EXIT

die() {
  echo "FAILED: $*"
  exit 1
}

targets=$(sed -nE 's/^([a-z][a-z0-9 -]*):([^=].*)?$/\1/p' Makefile | tr ' ' '\n' | sort -u)
listed=$(awk '/^[a-z]/ { print $1 } /^- / && NF > 2 { print $2 }' tests/suites.txt | sort)
diff <(echo "$targets") <(echo "$listed") ||
  die "each target of the Makefile (<) needs one line in tests/suites.txt (>), as a suite or with a reason"
for script in scripts/test-*.sh; do
  grep -qF "$script" Makefile || die "no target of the Makefile runs $script"
done

mkdir -p "$top"/repository/{scripts,tests}
cp scripts/release-check.sh "$top/repository/scripts"
cd "$top/repository" || exit
echo /target >.gitignore
printf '%s\n' '# A comment.' first 'second SIZE=long' third '- other it tests nothing' >tests/suites.txt
# A suite records that it ran, then runs the script of its name beside the repository, if there is one.
cat >Makefile <<'MAKEFILE'
first: ## a suite (CASES=all)
first second third:
	@echo $@$(SIZE)$(CASES) >>../ran; test ! -e ../$@ || sh ../$@
MAKEFILE
export GIT_CONFIG_GLOBAL=/dev/null
commit() { git add --all && git -c user.name=test -c user.email=test@example.invalid commit --quiet --allow-empty -m change; }
git init --quiet --initial-branch main && commit
unset SUITES SIZE

expect() { # exit code, the suites that run, a pattern for the output with single spaces
  local output code ran
  : >../ran
  output=$(bash -c 'echo $$ >../pid; exec scripts/release-check.sh' 2>&1)
  code=$? ran=$(xargs <../ran)
  [[ $code == "$1" && $ran == "$2" && $(tr -s ' \n' ' ' <<<"$output") == *$3* ]] ||
    die "line ${BASH_LINENO[0]}: exit code $code after running '$ran':"$'\n'"$output"
}

[ "$(scripts/release-check.sh --list | xargs)" = 'first second third' ] || die "--list"

# It goes on after a failure, and repeats only that.
echo 'echo the reason; exit 1' >../second
expect 1 'first secondlong third' "of $(git rev-parse HEAD) SUITE*first passed*second failed*third passed*2 of 3"
grep -q 'the reason' "target/release-check/$(git rev-parse HEAD)/second.log" || die "the log lacks the output"
echo 'echo "skipped: a::b: no nft"' >../second
expect 1 secondlong 'second skipped tests'
rm ../second
expect 0 secondlong '3 of 3*second had failed'
expect 0 '' '3 of 3'

# A new commit has no results, and the caller cannot narrow a suite.
commit
CASES=few MAKEFLAGS='-- CASES=few' SUITES=first,third expect 0 'first third' 'second not run*2 of 3'
SUITES=second,fourth expect 2 '' 'no suite "fourth"'

# A signal ends the suite too.
commit
echo 'trap "touch ../cleaned; exit" TERM; sleep 60 & kill $(cat ../pid); wait' >../second
expect 130 'first secondlong' 'first passed*second interrupted*third not run'
for _ in {1..300}; do [ -e ../cleaned ] || sleep 0.1; done
[ -e ../cleaned ] || die "the suite was not told to end"
echo 'kill -KILL $(cat ../pid)' >../second
expect 137 secondlong ''
SUITES=first expect 0 '' 'second interrupted'
echo 'scripts/release-check.sh 2>&1 | grep "another run"' >../second
expect 0 'secondlong third' '3 of 3'

# Results count only for an unchanged tree.
touch stray
expect 2 '' 'commit or stash*stray'
commit
echo 'echo change >>stray' >../second
expect 1 'first secondlong' 'second tree changed*third not run'
