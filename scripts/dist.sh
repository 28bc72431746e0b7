#!/usr/bin/env bash
# Builds what is shipped into dist/: static programs, the Debian package, unit, settings, manual pages,
# completions, alert rules, and the images of our own programs.
#
#   [NO_IMAGES=1] scripts/dist.sh [--target TRIPLE | --bins DIR]
#
#   NO_IMAGES  only what installing needs, without the sample programs
#   --target   for other hosts than this one, such as aarch64-unknown-linux-gnu
#   --bins     of these programs instead of building them anew
set -euo pipefail
cd "$(dirname "$0")/.."
. scripts/foreign.sh

usage() {
  echo "usage: $0 [--target TRIPLE | --bins DIR]" >&2
  exit 2
}

host=$(uname -m)-unknown-linux-gnu
target=$host bins=
case "$#${1:-}" in
  0) ;;
  2--target) target=$2 ;;
  2--bins) bins=$2 ;;
  *) usage ;;
esac
if [ -z "$bins" ]; then
  case $target in
    x86_64-unknown-linux-gnu | aarch64-unknown-linux-gnu) ;;
    *) echo "dist: programs are made for x86_64-unknown-linux-gnu and aarch64-unknown-linux-gnu, not for $target" >&2; exit 2 ;;
  esac
  if [ "$target" != "$host" ]; then
    # Debian's cross compilers have these names; cargo finds them for C by itself.
    linker=${target/-unknown/}-gcc package=gcc-${target/-unknown/}
    command -v "$linker" >/dev/null || { echo "dist: $linker is missing (Debian: apt-get install ${package//_/-})" >&2; exit 1; }
    name=${target^^}
    export "CARGO_TARGET_${name//-/_}_LINKER=$linker"
  fi
  packages=(-p orchestrator -p agent -p container-init -p swarmctl)
  [ -n "${NO_IMAGES:-}" ] || packages+=(-p sample-services)
  cargo build --release --target "$target" "${packages[@]}"
  bins=${CARGO_TARGET_DIR:-target}/$target/release
fi

rm -rf dist
mkdir -p dist/man dist/completions dist/systemd dist/prometheus
for program in orchestrator agent container-gate container-init swarmctl; do
  file "$bins/$program" 2>/dev/null | grep -q 'dynamically linked' && { echo "dist: $bins/$program is not static" >&2; exit 1; }
  install -m 0755 "$bins/$program" "dist/$program"
done
run "$bins/swarmctl" man dist/man
for program in agent orchestrator; do
  run "$bins/$program" man >"dist/man/swarmctl-$program.8"
done
for shell in bash zsh fish; do
  run "$bins/swarmctl" completion "$shell" >"dist/completions/swarmctl.$shell"
done
cp packaging/agent.toml dist/
cp packaging/systemd/*.service dist/systemd/
[ ! -d packaging/prometheus ] || cp packaging/prometheus/*.* dist/prometheus/
scripts/archive.sh "linux_$(machine_of "$bins/agent")" dist dist/{swarmctl,agent,orchestrator,container-gate,container-init}
install -m 0755 packaging/install.sh dist/
if command -v dpkg-deb >/dev/null; then
  scripts/deb.sh --bins "$bins" --out dist
else
  echo "dist: no dpkg-deb here, so no package" >&2
fi
if [ -z "${NO_IMAGES:-}" ]; then
  images=demo,probe,swarmctl
  if is_foreign "$bins/sample-services"; then
    echo "dist: no images of the demo: they have this machine's Redis, which is for another architecture" >&2
    images=probe,swarmctl
  fi
  mkdir dist/images
  run "$bins/sample-services" images --out dist/images --only "$images"
fi
(cd dist && find . -type f ! -name SHA256SUMS -printf '%P\0' | sort -z | xargs -0 sha256sum >SHA256SUMS)
ls -l dist
