# Debian hosts in namespaces, for tests of the package. They reach each other and nothing else.
#
# Source it with `die`, `say` and these set: name, work (a directory), store (has `root`, which each host
# gets a copy of), hosts, and address (by host, in 10.251.7.0/24). A root with systemd boots it.

declare -A pid=()
groups=()
passed=0

# What the first process of a host does: its root, its mounts, its control groups; then it waits.
cat >"$work/init" <<'INIT'
set -e
w=$1 lower=$2 hostname=$3
mount --make-rprivate /
mkdir -p "$w/upper" "$w/work" "$w/root" "$w/docker"
mount -t overlay overlay -o "lowerdir=$lower,upperdir=$w/upper,workdir=$w/work" "$w/root"
cd "$w/root"
mkdir -p var/lib/docker .old
mount --bind "$w/docker" var/lib/docker
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=1777 tmpfs tmp
mount -t tmpfs -o mode=755 tmpfs dev
mknod -m 666 dev/null c 1 3; mknod -m 666 dev/zero c 1 5; mknod -m 666 dev/full c 1 7
mknod -m 666 dev/random c 1 8; mknod -m 666 dev/urandom c 1 9; mknod -m 666 dev/tty c 5 0
mkdir dev/net dev/pts dev/shm
mknod -m 666 dev/net/tun c 10 200
mount -t devpts -o newinstance,ptmxmode=0666,mode=0620 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t tmpfs tmpfs dev/shm
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mount -t cgroup2 cgroup2 sys/fs/cgroup
else
    mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
    while IFS=: read -r _ controllers _; do
        [ -n "$controllers" ] || continue
        at=sys/fs/cgroup/${controllers#name=}
        mkdir -p "$at"
        mount -t cgroup -o "$controllers" cgroup "$at"
    done </proc/self/cgroup
fi
hostname "$hostname"
echo "$hostname" >etc/hostname
cp "$w/../hosts" etc/hosts
# systemd would change these for the whole machine.
for part in fs kernel vm; do mount --bind -o ro "proc/sys/$part" "proc/sys/$part"; done
pivot_root . .old
umount -l .old
rmdir .old 2>/dev/null || true
touch /run/up
if [ -e /sbin/init ]; then
    mount --make-rshared /
    exec env -i container=other /sbin/init
fi
# bash takes in and forgets the ends of whatever is left to it.
exec chroot . /bin/bash -c 'while :; do sleep 3600 & wait $!; done'
INIT

# Runs a command in a group of its own in every hierarchy, so that it is the root of what the host sees.
in_groups() { # host, command...
  local host=$1 base path controllers
  shift
  # From a copy, because each move changes the file.
  while IFS=: read -r _ controllers path; do
    if [ -n "$controllers" ]; then base=/sys/fs/cgroup/${controllers#name=}$path
    elif [ -e /sys/fs/cgroup/cgroup.controllers ]; then base=/sys/fs/cgroup
    else continue; fi
    base=${base%/}/$name
    mkdir -p "$base/$host"
    [ ! -e "$base/cpuset.cpus" ] || for file in cpuset.cpus cpuset.mems; do
      cat "$base/../$file" >"$base/$file"
      cat "$base/$file" >"$base/$host/$file"
    done
    echo "$base" >>"$work/groups"
    echo "$BASHPID" >"$base/$host/cgroup.procs"
  done <<<"$(cat /proc/self/cgroup)"
  exec "$@"
}

start_host() { # host
  local host=$1 shell
  mkdir -p "$work/$host"
  (in_groups "$host" unshare --mount --uts --ipc --net --pid --cgroup --fork --kill-child \
    bash "$work/init" "$work/$host" "$store/root" "$host") >"$work/$host/init.log" 2>&1 &
  shell=$!
  for _ in $(seq 100); do
    pid[$host]=$(cat "/proc/$shell/task/$shell/children" 2>/dev/null | tr -d ' ')
    if [ -n "${pid[$host]}" ] && [ -e "/proc/${pid[$host]}/root/run/up" ]; then break; fi
    [ -d "/proc/$shell" ] || break
    sleep 0.1
  done
  mapfile -t groups < <(sort -u "$work/groups")
  [ -n "${pid[$host]}" ] && [ -e "/proc/${pid[$host]}/root/run/up" ] || die "$host did not start: $(cat "$work/$host/init.log")"
  ip -n "$name" link add "p-$host" type veth peer name eth0 netns "${pid[$host]}"
  ip -n "$name" link set "p-$host" master br0 up
  on "$host" sh -c "ip link set lo up; ip address add ${address[$host]}/24 dev eth0; ip link set eth0 up; ip route add default via 10.251.7.1"
}

on() { # host, command...
  local host=$1
  shift
  nsenter --target "${pid[$host]}" --all --root --wd=/proc/"${pid[$host]}"/root env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root "$@"
}

make_switch() {
  ip netns add "$name"
  ip -n "$name" link add br0 type bridge
  ip -n "$name" address add 10.251.7.1/24 dev br0
  ip -n "$name" link set br0 up
  local host
  echo '127.0.0.1 localhost' >"$work/hosts"
  for host in "${hosts[@]}"; do echo "${address[$host]} $host $host.example.com"; done >>"$work/hosts"
}

remove_hosts() {
  local host group
  for host in "${hosts[@]}"; do
    # The first process of a pid namespace takes all others with it.
    [ -z "${pid[$host]:-}" ] || kill -KILL "${pid[$host]}" 2>/dev/null || true
  done
  ip netns del "$name" 2>/dev/null || true
  for group in "${groups[@]}"; do
    for _ in $(seq 50); do
      find "$group" -depth -type d -exec rmdir {} + 2>/dev/null || true
      [ -d "$group" ] || break
      sleep 0.1
    done
  done
  rm -rf "$work" 2>/dev/null || { sleep 1; rm -rf "$work"; }
}

until_true() { # seconds, what, command...
  local end=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$end" ] || die "$what: $("$@" 2>&1 | tail -n 3)"
    sleep 0.2
  done
}

ok() { # what
  say "ok: $1"
  passed=$((passed + 1))
}
