# The servers of scripts/test-servers.sh as virtual machines, with Debian's kernel and AppArmor.

make_disk() {
  local root=$work/disk
  cp -a "$store/root" "$root"
  cp "$work/hosts" "$root/etc/hosts"
  laptop 'cat .ssh/id_ed25519.pub' | chroot "$root" sh -ec "$authorize_key"
  # The name and the address come from the kernel's command line.
  chroot "$root" sh -ec '
    apt-get update && apt-get install --yes --no-install-recommends linux-image-cloud-amd64 zstd
    systemctl unmask systemd-sysctl systemd-modules-load
    systemctl enable systemd-networkd systemd-network-generator
    : >/etc/machine-id' >"$work/disk.log" 2>&1 || die "the disk: $(tail "$work/disk.log")"
  mke2fs -q -t ext4 -d "$root" "$work/disk.ext4" 8G >/dev/null
  cp "$root/vmlinuz" "$work/vmlinuz" && cp "$root/initrd.img" "$work/initrd"
}

boot_machine() { # host
  local host=$1
  [[ $VM != kvm && $VM != tcg ]] || local -x ACCEL=$VM
  [ -e "$work/disk.ext4" ] || make_disk
  ip -n "$name" tuntap add "p-$host" mode tap
  ip -n "$name" link set "p-$host" master br0 up
  ip netns exec "$name" scripts/qemu.sh "$work" "$work/$host" 2048 "ip=${address[$host]}::10.251.7.1:255.255.255.0::eth0:off" \
    -daemonize -nic "tap,model=virtio-net-pci,ifname=p-$host,script=no,downscript=no,mac=52:54:00:00:07:${address[$host]##*.}"
  pid[$host]=$(cat "$work/$host.pid")
  until_true 300 "sshd of $host" server "$host" true
}
