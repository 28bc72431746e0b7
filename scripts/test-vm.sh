#!/usr/bin/env bash
# Runs the tests that need Debian's own kernel and systemd, in QEMU (docs/internals/lab.md).
#
#   [CASES=A,B] [BINS=DIR] [KEEP=1] scripts/test-vm.sh
#
#   CASES   `offload`, `wireguard`, `takeover`, and those of tests/vm/cases.py (default: all)
#   BINS    the programs for the package (default: a development build); the first two build their own
#   KEEP    leave the machines on for the next run
set -euo pipefail
cd "$(dirname "$0")/.."

[ "${CASES:-}" != all ] || CASES=
IFS=, read -ra wanted <<<"${CASES:-}"
cases=() status=0
for name in "${wanted[@]}"; do
  [ "$name" = offload ] || [ "$name" = wireguard ] || [ "$name" = takeover ] || cases+=("$name")
done

if [[ ,${CASES:-offload}, == *,offload,* ]]; then
  tests/vm/dataplane.sh offload:: nft_queue || status=1
fi
if [[ ,${CASES:-wireguard}, == *,wireguard,* ]]; then
  tests/vm/dataplane.sh mesh::kernel wireguard || status=1
fi
if [ -z "${CASES:-}" ] || [ "${#cases[@]}" -gt 0 ] || [[ ,$CASES, == *,takeover,* ]]; then
  scripts/install-deps.sh vm
  vagrant/qemu/box.sh
  [ -n "${BINS:-}" ] || cargo build --workspace --bins
  package=$(scripts/deb.sh --fast --bins "${BINS:-target/x86_64-unknown-linux-gnu/debug}" --out target/box)
fi
if [[ ,${CASES:-takeover}, == *,takeover,* ]]; then
  python3 -B tests/vm/takeover.py "$package" || status=1
fi
if [ -z "${CASES:-}" ] || [ "${#cases[@]}" -gt 0 ]; then
  python3 -B tests/vm/run.py ${KEEP:+--keep} "$package" "${cases[@]}" || status=1
fi
exit "$status"
