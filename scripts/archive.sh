#!/bin/sh
# Packs programs under the name that install.sh looks for.
#
#   scripts/archive.sh PLATFORM OUT_DIR PROGRAM...    PLATFORM: such as linux_x86_64 or darwin_aarch64
set -eu
root=$(dirname "$0")/..
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
archive=$2/swarmctl_${version}_$1.tar.gz
shift 2
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
cp "$@" "$root/LICENSE" "$tree"
# Unpacked by root, the programs would otherwise belong to whoever has the builder's uid there.
owner='--uid 0 --gid 0'
! tar --version | grep -q GNU || owner='--owner=0 --group=0'
# shellcheck disable=SC2086
(cd "$tree" && tar --numeric-owner $owner -cf - -- *) | gzip -n >"$archive"
