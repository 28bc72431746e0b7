#!/usr/bin/env bash
# Provides the programs of a release, and prints their directory.
#
#   [PROFILE=release] scripts/get-release.sh COMMIT
#
# They are kept in $SWARMCTL_RELEASED/COMMIT [default: target/released/COMMIT]. Missing ones are unpacked
# from ../shared/released beside the repository, or else built from its history, which takes minutes.
# With PROFILE=release they are always built, as they would be shipped, and kept in COMMIT-release.
# Exits with 75 if neither has the release.
set -euo pipefail
root=$(dirname "$(realpath "$0")")/..
release=${1:?usage: scripts/get-release.sh COMMIT}
directory=$(realpath -m "${SWARMCTL_RELEASED:-$root/target/released}/$release${PROFILE:+-$PROFILE}")
archive=$root/../shared/released/$release/bin/programs.tar.xz

if [ ! -x "$directory/agent" ]; then
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  if [ -z "${PROFILE:-}" ] && [ -f "$archive" ]; then
    programs=$work
    tar -xf "$archive" -C "$programs"
  elif git -C "$root" cat-file -e "$release^{commit}" 2>/dev/null; then
    programs=$work/target/x86_64-unknown-linux-gnu/${PROFILE:-debug}
    git -C "$root" archive "$release" | tar -x -C "$work"
    # With this checkout's compiler, whose newer lints the release cannot know.
    toolchain=$(sed -n 's/^channel *= *"\(.*\)"/\1/p' "$root/rust-toolchain.toml")
    (cd "$work" && RUSTUP_TOOLCHAIN=$toolchain CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false \
      cargo build --workspace --bins ${PROFILE:+--profile "$PROFILE"} --target-dir target \
      --config 'target.x86_64-unknown-linux-gnu.rustflags = ["--cap-lints", "warn"]' >&2)
  else
    echo "this clone lacks the commit $release; run git fetch --unshallow" >&2
    exit 75
  fi
  mkdir -p "$directory"
  # The first release lacks the first two.
  for program in container-gate container-init orchestrator swarmctl; do
    [ ! -e "$programs/$program" ] || install "$programs/$program" "$directory"
  done
  # Last and whole, because it marks the directory as complete.
  install "$programs/agent" "$directory/agent.new"
  mv "$directory/agent.new" "$directory/agent"
fi
echo "$directory"
