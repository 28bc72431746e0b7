#!/usr/bin/env bash
# Plants the bugs of bugs.txt into a copy of the project, one build for all, and says which of them the
# simulators find within so many seeds: tests/planted/run.sh [SEEDS, 200 unless said] [PATTERN].
# With --check as its only argument it says whether each bug still finds its place in the code, and builds nothing.
# With --compare it leaves found.md alone, and fails only for a missed bug that is not listed there as missed.
# With a pattern only those whose description it fits are tried, and with --new those that found.md lacks.
# The others keep their results there.
# Those in `orchestrator/src` are looked for by the simulation of Raft, which takes a fiftieth of the seeds.
set -euo pipefail
cd "$(dirname "$0")/../.."

only_check=
if [ "${1:-}" = --check ]; then
  only_check=yes
  shift
fi
known=/dev/null
if [ "${1:-}" = --compare ]; then
  known=tests/planted/found.md
  set -- 200 .
fi
only_new=
if [ "${1:-}" = --new ]; then
  only_new=yes
  shift
fi
seeds=${1:-200}
pattern=${2:-}
jobs=${JOBS:-$(nproc)}
new=$(mktemp -d)
trap 'rm -rf "$new"' EXIT
mkdir "$new/source"
git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$new/source"

perl - tests/planted/bugs.txt "$new/source" "$new/names" <<'PERL'
use strict;
my ($list, $copy, $names) = @ARGV;
open(my $in, '<', $list) or die "$list: $!";
my $text = join('', <$in>);
my ($number, @names) = (0);
while ($text =~ /^@ (\S+): (.*)\n((?:.*\n)*?)=>\n((?:.*\n)*?)\.\n/mg) {
    my ($file, $what, $old, $new) = ($1, $2, $3, $4);
    $number++;
    chomp($old, $new);
    my $crate = $file =~ m{^model/} ? 'crate' : 'model';
    $new =~ s/PLANTED/${crate}::planted::on($number)/g;
    my $path = "$copy/$file";
    open(my $source, '<', $path) or die "$path: $!";
    my $code = join('', <$source>);
    close($source);
    my $at = index($code, $old);
    die "bug $number ($what): its text is not in $file\n" if $at < 0;
    die "bug $number ($what): its text is in $file twice\n" if index($code, $old, $at + 1) >= 0;
    substr($code, $at, length($old)) = $new;
    open(my $out, '>', $path) or die "$path: $!";
    print $out $code;
    close($out);
    push @names, "$file $what";
}
open(my $lib, '>>', "$copy/model/src/lib.rs") or die "$!";
print $lib <<'RUST';

/// Which bug is planted in this run.
pub mod planted {
    use std::sync::OnceLock;

    static NUMBER: OnceLock<u32> = OnceLock::new();

    /// Whether it is this one.
    pub fn on(bug: u32) -> bool {
        let read = || std::env::var("PLANTED").ok().and_then(|n| n.parse().ok()).unwrap_or(0);
        *NUMBER.get_or_init(read) == bug
    }
}
RUST
open(my $named, '>', $names) or die "$!";
print $named "$_\n" for @names;
PERL

if [ -n "$only_check" ]; then
  echo "$(wc -l <"$new/names") bugs can be planted"
  exit 0
fi

# The copy stays where builds are, and only what has changed is written: the rest need not be built again.
target=${CARGO_TARGET_DIR:-$PWD/target}
copy=$target/planted
mkdir -p "$copy"
files() { (cd "$1" && find . -type f | sort); }
comm -13 <(files "$new/source") <(files "$copy") | (cd "$copy" && xargs -r -d '\n' rm)
files "$new/source" | while read -r file; do
  cmp -s "$new/source/$file" "$copy/$file" || (cd "$new/source" && cp --parents "$file" "$copy")
done

# Dependencies are shared with the project's own builds. Our crates must not be: cargo takes two of one name and
# one profile for the same, so theirs is another.
export CARGO_TARGET_DIR=$target CARGO_INCREMENTAL=0
profile=()
for manifest in "$copy"/*/Cargo.toml "$copy"/*/*/Cargo.toml; do
  crate=$(sed -n 's/^name = "\(.*\)"/\1/p' "$manifest" | head -1)
  profile+=(--config "profile.release.package.$crate.codegen-units=32")
  profile+=(--config "profile.dev.package.$crate.codegen-units=128")
done
# What cargo built, by its own word: the one program whose name begins so. It runs here, for the project's settings
# hold for the copy as well, and would count twice in there.
program() { # name, arguments of cargo
  local name=$1
  shift
  cargo "$@" --manifest-path "$copy/Cargo.toml" "${profile[@]}" --message-format json-render-diagnostics |
    sed -nE "s/.*\"executable\":\"([^\"]*\/$name(-[0-9a-f]+)?)\".*/\1/p" | head -1
}
cp "$(program sim build --release -p simulator --bin sim --quiet)" "$new/sim"
recorded() { # description
  grep -F -- "| $1 |" tests/planted/found.md || grep -xF -- "- $1" tests/planted/found.md
}
while read -r file name; do
  [ -n "$only_new" ] && recorded "$name" >/dev/null && continue
  if grep -qE -- "$pattern" <<<"$name"; then echo "$file $name"; fi
done <"$new/names" >"$new/chosen"
if grep -q '^orchestrator/src/' "$new/chosen"; then
  cp "$(program orchestrator test --workspace --lib --no-run --quiet)" "$new/raft"
fi

# Which seed finds a bug by which invariant, or which test of the simulation of Raft does; nothing if none. Runs are
# short; what those do not show is looked for in a quarter as many of three minutes.
clusters() { # bug, seconds, first seed, number of seeds
  PLANTED=$1 timeout 600 "$new/sim" --from "$3" --seeds "$4" --seconds "$2" --no-shrink --jobs "$jobs" 2>&1
}
cluster() { # bug
  local from seconds last=$seeds long='' said panicked found
  for seconds in 25 180; do
    # Most are found soon.
    for ((from = 1; from <= last; from += 10)); do
      # A bug may also end a run by a panic: that is found, too. Or it keeps a run from ever ending.
      said=$(clusters "$1" "$seconds" "$from" 10) && continue
      found=$(sed -nE "s/^seed ([0-9]+) at [0-9]+ ms: ([a-z-]+):.*/\1$long | \`\2\`/p" <<<"$said" | head -1)
      panicked=$(grep -m1 -o 'panicked at [^:]*' <<<"$said" || true)
      echo "${found:-$from..$long | ${panicked:-does not end}}"
      return
    done
    last=$((seeds / 4)) long=' (3 min)'
  done
}
raft() { # number
  local said found ended=0
  said=$(cd "$copy/orchestrator" && PLANTED=$1 RAFT_SEEDS="1..$((seeds / 50 + 1))" timeout 900 "$new/raft" simulated 2>&1) || ended=$?
  found=$(sed -nE 's/^test .*::([a-z_]+) \.\.\. FAILED$/Raft | `\1`/p' <<<"$said" | head -1)
  [ "$ended" -eq 0 ] || echo "${found:-Raft | does not end}"
}

# What fails without any bug would be found with each.
clusters 0 25 1 "$seeds"
clusters 0 180 1 "$((seeds / 4))"

tried=0
number=0
found=''
missed=''
kept=''
while read -r file name; do
  number=$((number + 1))
  if ! grep -qxF -- "$file $name" "$new/chosen"; then
    kept+=$(recorded "$name" || echo "* $name")$'\n'
    continue
  fi
  tried=$((tried + 1))
  case $file in
    orchestrator/src/*) by=$(raft "$number") ;;
    *) by=$(cluster "$number") ;;
  esac
  if [ -n "$by" ]; then
    found+="| $name | $by |"$'\n'
  else
    missed+="- $name"$'\n'
  fi
  printf '%-100s %s\n' "$name" "${by:-NOT FOUND}"
done <"$new/names"
count=$(grep -c . <<<"$found" || true)
echo "$tried planted, $count found"
if [ "$known" = /dev/null ]; then
  # --compare excuses what is listed as missed, so only a full run adds to that list.
  listed=$missed
  [ -z "$kept" ] || listed=$(while read -r _ name; do
    [ -z "$name" ] || grep -xF -- "- $name" tests/planted/found.md || echo "* $name"
  done <<<"$missed")
  results() { grep "^[$1]" <<<"$kept$found$listed" || true; }
  {
    echo "# Planted bugs"
    echo
    echo "Written by \`tests/planted/run.sh\`: of $number planted bugs the simulators found $(results '|' | wc -l) when each was last tried."
    echo
    echo "| planted | first seed | by |"
    echo "|---|---|---|"
    results '|'
    echo
    echo "Not found:"
    echo
    results -
    [ -z "$(results '*')" ] || printf '\nWithout a result:\n\n%s\n' "$(results '*')"
  } >tests/planted/found.md
fi
unexpected=$(printf '%s' "$missed" | grep -vxFf "$known" || true)
[ -z "$unexpected" ] || { printf 'Not found:\n%s\n' "$unexpected"; exit 1; }
