#!/bin/sh
# Installs swarmctl from a release, after verifying its checksum.
set -eu

# The release workflow puts the release's address here.
release=

usage() {
  cat <<'TEXT'
Usage: install.sh [--from URL|DIR] [--prefix DIR] [--host]

  --from    Release URL or dist directory [default: the release that this script belongs to]
  --prefix  Install the client in DIR/bin [default: /usr/local if writable, otherwise ~/.local]
  --host    Install the Debian package instead, so that this machine can be a node
TEXT
}

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

fetch() { # name
  case $release in
    https://*) curl -fsSL --proto =https -o "$work/$1" -- "$release/$1" ;;
    *://*) fail "a release URL must begin with https://" ;;
    *) cp -- "$release/$1" "$work/$1" ;;
  esac || fail "cannot get $1 from $release; nothing was installed"
}

# Sets `file`.
fetch_verified() { # end of the name
  fetch SHA256SUMS
  line=$(tr -d '\r*' <"$work/SHA256SUMS" | grep -E " swarmctl_[^/ ]*_$1\$" | tail -n 1)
  [ -n "$line" ] || fail "$release has no swarmctl_VERSION_$1"
  fetch "${line##* }"
  file=$work/${line##* }
  if command -v sha256sum >/dev/null; then sum=$(sha256sum <"$file"); else sum=$(shasum -a 256 <"$file"); fi
  [ "${sum%% *}" = "${line%% *}" ] || fail "${line##* } does not match SHA256SUMS; nothing was installed"
}

install_package() {
  command -v apt-get >/dev/null || fail "--host needs Debian or Ubuntu"
  [ "$(id -u)" = 0 ] || fail "--host needs root"
  fetch_verified "$(dpkg --print-architecture).deb"
  chmod a+rX "$work" "$file"
  apt-get update </dev/null
  DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-remove -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$file" </dev/null
  echo "Installed $(/usr/bin/swarmctl --version). Next: swarmctl init, or swarmctl join"
}

install_client() {
  fetch_verified "$(uname -s | tr '[:upper:]' '[:lower:]')_$(uname -m | sed s/arm64/aarch64/).tar.gz"
  tar -xzf "$file" -C "$work" swarmctl
  mkdir -p "$prefix/bin" "$prefix/share/swarmctl" || fail "cannot write to $prefix; use sudo, or --prefix"
  install -m 755 "$work/swarmctl" "$prefix/bin/swarmctl.new"
  mv -f "$prefix/bin/swarmctl.new" "$prefix/bin/swarmctl"
  # `cluster up` and `cluster upgrade` take their packages from there.
  printf '%s\n' "$release" >"$prefix/share/swarmctl/release"
  version=$("$prefix/bin/swarmctl" --version)
  echo "Installed $version in $prefix/bin. Next: swarmctl cluster up root@HOST..."
  [ "$(command -v swarmctl)" = "$prefix/bin/swarmctl" ] || echo "First run: export PATH=\"$prefix/bin:\$PATH\""
}

# A function, so that a download that is cut off runs nothing.
main() {
  what=client prefix=${HOME:-}/.local
  if [ -w /usr/local/bin ] && [ -w /usr/local/share ]; then prefix=/usr/local; fi
  if [ -f "$0" ] && [ -f "$(dirname "$0")/SHA256SUMS" ]; then release=$(dirname "$0"); fi
  while [ $# -gt 0 ]; do
    case $1 in
      --from) release=${2:?--from needs a value} && shift ;;
      --from=*) release=${1#*=} ;;
      --prefix) prefix=${2:?--prefix needs a value} && shift ;;
      --prefix=*) prefix=${1#*=} ;;
      --host) what=package ;;
      -h | --help) usage && exit ;;
      *) usage >&2 && exit 2 ;;
    esac
    shift
  done
  [ -n "$release" ] || fail "name a release with --from, or run \`make dist\` and then dist/install.sh"
  release=${release%/}
  [ ! -d "$release" ] || release=$(cd "$release" >/dev/null && pwd)
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  "install_$what"
}

main "$@"
