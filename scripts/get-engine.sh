#!/usr/bin/env bash
# Makes the Docker Engine of another Debian suite runnable beside the installed one.
#
#   scripts/get-engine.sh SUITE DIR [PROGRAM...]    scripts/get-engine.sh trixie /opt/engines/trixie restic
#   swarmctl lab up --engine DIR                    hosts that run it, and the suite's other programs
#
# Nothing of the system changes: the suite's package lists and programs lie below DIR. DIR/bin has every program
# of that engine; each uses the suite's own loader and libraries, also when it starts itself again, as runc does.
# An engine that is there already is left as it is: to have a newer one, remove DIR.
#
# Lab hosts have an /etc, /run, /tmp and /var of their own, so DIR must not lie there. Needs root and a
# Debian machine of amd64.
set -euo pipefail

say() {
  echo "get-engine: $*" >&2
}

die() {
  say "$*"
  exit 1
}

if [ $# -lt 2 ]; then
  echo "usage: $0 SUITE DIR [PROGRAM...]" >&2
  exit 2
fi
suite=$1
[[ $suite =~ ^[a-z][a-z-]*$ ]] || die "invalid suite $suite"

if [ -x "$2/bin/dockerd" ] && "$2/bin/dockerd" --version 2>/dev/null; then
  exit 0
fi

[ "$(id -u)" -eq 0 ] || die "must run as root"
[ "$(uname -m)" = x86_64 ] || die "there are engines for amd64 only, this is $(uname -m)"
command -v apt-get >/dev/null || die "apt-get is missing"
# It is removed below: only what is ours, or nothing.
if [ -e "$2" ] && [ ! -e "$2/.get-engine" ] && [ -n "$(ls -A "$2")" ]; then
  die "$2 is not empty, and has no engine that runs"
fi
rm -rf "$2"
mkdir -p "$2"
touch "$2/.get-engine"
dir=$(cd "$2" && pwd -P)
case $dir/ in
  /etc/* | /run/* | /tmp/* | /var/*) say "lab hosts will not see $dir: they have their own /etc, /run, /tmp and /var" ;;
esac

work=$(mktemp -d)
cleanup() {
  rm -rf "$work"
  # Half an engine is none.
  [ -e "$dir/bin" ] || rm -rf "$dir"
}
trap cleanup EXIT
mkdir -p "$work/lists/partial" "$work/cache/archives/partial" "$work/packages" "$work/tools"

# Where the machine has its own packages from.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 'Component: main' | grep -v security | head -n 1)
keys=/usr/share/keyrings/debian-archive-keyring.gpg
[ -n "$mirror" ] || mirror=http://deb.debian.org/debian
[ -e "$keys" ] || die "$keys is missing; try: apt-get install debian-archive-keyring"
echo "deb [signed-by=$keys] $mirror $suite main" >"$work/sources.list"
options=(
  -o "Dir::State::Lists=$work/lists" -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=/dev/null
  -o "Dir::Cache=$work/cache" -o Dir::State::status=/dev/null -o APT::Sandbox::User=root -o Acquire::Languages=none
)

say "getting the engine of Debian $suite"
apt-get "${options[@]}" -qq update >"$work/log" 2>&1 || die "apt-get has no lists of $suite: $(grep -m 1 '^[EW]:' "$work/log" || tail -n 1 "$work/log")"

# The init of `docker run --init` runs in containers, so it must be the static one. It lies in `tini` or in `tini-static`.
init=$(apt-cache "${options[@]}" show docker.io 2>/dev/null | grep '^Depends' | grep -oE 'tini(-static)?' | head -n 1) ||
  die "$suite has no Docker Engine"
packages=(docker.io docker-cli containerd runc libc6 libsystemd0 libseccomp2 libcap2 libgcc-s1 "$init" "${@:3}")
names=(-name 'docker*' -o -name 'containerd*' -o -name ctr -o -name runc)
for program in "${@:3}"; do
  names+=(-o -name "$program")
  mapfile -t -O ${#packages[@]} packages < <(apt-cache "${options[@]}" depends --recurse --important "$program" | grep -E '^(lib|zlib)')
done
(cd "$work/packages" && apt-get "${options[@]}" -qq download "${packages[@]}" >"$work/log" 2>&1) ||
  die "apt-get could not get the engine: $(grep -m 1 '^E:' "$work/log" || tail -n 1 "$work/log")"
for package in "$work"/packages/*.deb; do
  dpkg -x "$package" "$dir/root"
done

# patchelf is the machine's own: it has to run here.
patchelf=$(command -v patchelf) || {
  (cd "$work/tools" && apt-get -qq -o APT::Sandbox::User=root download patchelf >"$work/log" 2>&1 && dpkg -x ./*.deb .) ||
    die "apt-get could not get patchelf; try: apt-get update"
  patchelf=$work/tools/usr/bin/patchelf
}

loader=$(find "$dir/root" -name ld-linux-x86-64.so.2 -print -quit)
libraries=$(dirname "$(find "$dir/root" -name libc.so.6 -print -quit)")
[ -n "$loader" ] || die "there is no loader in libc6 of $suite"

mkdir "$dir/programs"
while read -r program; do
  # A static program has no interpreter, and needs none.
  if "$patchelf" --print-interpreter "$program" >/dev/null 2>&1; then
    # An RPATH, not a RUNPATH: it holds for what the libraries themselves need, too.
    "$patchelf" --force-rpath --set-interpreter "$loader" --set-rpath "$libraries" "$program"
    foreign=$("$loader" --list "$program" 2>&1 | grep -v -e "$dir/" -e linux-vdso || true)
    [ -z "$foreign" ] || die "$program needs a library that is not here: $foreign"
  fi
  ln -s "$program" "$dir/programs/$(basename "$program")"
done < <(find "$dir/root" -type f -perm -u+x \( -path '*/bin/*' -o -path '*/sbin/*' -o -path '*/libexec/*' \) \
  \( "${names[@]}" \))
ln -s "$dir/root/usr/bin/tini-static" "$dir/programs/docker-init"

for program in containerd runc docker docker-init; do
  "$dir/programs/$program" --version >/dev/null 2>"$work/log" || die "$program of $suite does not run here: $(tail -n 1 "$work/log")"
done
# Last, because an engine with this directory is taken for whole.
mv "$dir/programs" "$dir/bin"
"$dir/bin/dockerd" --version
