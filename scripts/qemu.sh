#!/usr/bin/env bash
# Starts a virtual machine: scripts/qemu.sh BOX DIR/NAME MIB 'KERNEL ARGUMENTS' [QEMU OPTION…]
#
# BOX holds vmlinuz, initrd and disk.ext4; changes to the disk go to DIR/NAME.qcow2. With -daemonize, the console
# goes to DIR/NAME.console. ACCEL is kvm (the default if /dev/kvm is writable) or tcg, which emulates the processor.
set -euo pipefail
box=$1 machine=$2 console=stdio accel=tcg
[ ! -w /dev/kvm ] || accel=kvm
accel=${ACCEL:-$accel}
# A plain processor is less to emulate. Without RDRAND an idle machine gathers no entropy, and programs wait for it.
if [ "$accel" = kvm ]; then cpu=host; else cpu=Westmere,+rdrand; fi
[[ " ${*:5} " != *" -daemonize "* ]] || console=file:$machine.console
[ -e "$machine.qcow2" ] || qemu-img create -q -f qcow2 -F raw -b "$(realpath "$box/disk.ext4")" "$machine.qcow2"
exec qemu-system-x86_64 -accel "$accel" -cpu "$cpu" -m "$3" -display none -monitor none -serial "$console" \
  -kernel "$box/vmlinuz" -initrd "$box/initrd" -drive "file=$machine.qcow2,format=qcow2,if=virtio,cache=unsafe" \
  -append "root=/dev/vda rw console=ttyS0 quiet no_timer_check tsc=reliable mitigations=off net.ifnames=0 systemd.hostname=${machine##*/} $4" \
  -pidfile "$machine.pid" "${@:5}"
