#!/usr/bin/env bash
# Runs the data plane's tests on Debian's own kernel, in QEMU. The machine has no network.
#
#   tests/vm/dataplane.sh FILTER MODULE    the tests, and the kernel module that they must load
#
# The kernels of containers and CI often lack nft_queue and WireGuard, which ordinary hosts use.
set -euo pipefail
cd "$(dirname "$0")/../.."

scripts/install-deps.sh vm
vagrant/qemu/box.sh
built=$(cargo build --workspace --bins --test dataplane --message-format json-render-diagnostics)
program() { # name
  jq -r --arg name "$1" 'select(.target.name == $name) | .executable // empty' <<<"$built"
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/disk"
strip -o "$work/disk/agent" "$(program agent)"
strip -o "$work/disk/tests" "$(program dataplane)"
printf 'agent=%q filter=%q module=%q\n' "$(program agent)" "$1" "$2" >"$work/disk/run"
cat >>"$work/disk/run" <<'RUN'
export PATH=/usr/sbin:/usr/bin
# Without its fallback, a connection can be offloaded only through nft_queue.
echo 'install xt_NFQUEUE /bin/false' >/etc/modprobe.d/test.conf
install -D /media/agent "$agent"
# Loading these under emulation would use up the patience of the first test.
modprobe -a bridge tun veth vxlan nft_chain_nat nft_compat nft_ct nft_masq nft_nat nft_socket nf_conntrack_netlink nfnetlink_queue
echo "Linux $(uname -r)"
/media/tests --test-threads=1 --color=never "$filter" && lsmod | grep "^$module" && echo "vm: passed"
echo o >/proc/sysrq-trigger
sleep 60
RUN
mke2fs -q -t ext4 -d "$work/disk" "$work/disk.ext4" "$(($(du -sm "$work/disk" | cut -f1) + 64))M"

timeout 30m scripts/qemu.sh target/box "$work/dataplane" 1024 'panic=1 init=/bin/sh -- -c "mount /dev/vdb /media && bash /media/run"' \
  -no-reboot -nic none -drive "file=$work/disk.ext4,format=raw,if=virtio" </dev/null | tee "$work/console"
grep -q '^vm: passed' "$work/console"
