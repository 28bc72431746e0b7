# The laptop and the blank servers of scripts/test-servers.sh.

make_root() {
  local root=$store/root mirrored='docker.io nftables restic rsync ca-certificates apparmor curl pebble ufw linux-image-cloud-amd64 zstd'
  [ "${CASES:-}" != balancer ] || mirrored+=' haproxy'
  [ "$(cat "$store/root.list" 2>/dev/null)" != "$mirrored" ] || return 0
  say "making a Debian root"
  rm -rf --one-file-system "$store"
  mkdir -p "$store"
  mmdebstrap --mode=root --variant=minbase --include=systemd-sysv,dbus,openssh-server,sudo,iproute2,procps \
    --dpkgopt=force-unsafe-io --customize-hook="mkdir -p \"\$1/srv/mirror/partial\" &&
      APT_CONFIG=\$MMDEBSTRAP_APT_CONFIG apt-get install --yes --download-only -o Dir::Cache::archives=\"\$1/srv/mirror\" $mirrored" \
    bookworm "$root" >"$store/log" 2>&1 || die "mmdebstrap: $(tail -n 3 "$store/log")"
  (cd "$root/srv/mirror" && dpkg-scanpackages . >Packages 2>/dev/null)
  echo 'deb [trusted=yes] file:/srv/mirror ./' >"$root/etc/apt/sources.list"
  : >"$root/etc/resolv.conf"
  chroot "$root" sh -ec '
    systemctl mask --quiet systemd-sysctl systemd-binfmt systemd-modules-load systemd-random-seed systemd-pstore \
      getty.target timers.target systemd-journald-audit.socket proc-sys-fs-binfmt_misc.automount
    useradd --create-home --groups sudo --shell /bin/bash ann
    echo ann:secret | chpasswd'
  echo "$mirrored" >"$store/root.list"
}

boot() { # host
  start_host "$1"
  until_true 120 "sshd of $1" on "$1" systemctl is-active ssh
}

laptop() { # script
  on laptop bash -ec "PATH=/usr/local/bin:\$PATH; cd; $1" </dev/null
}

server() { # host, command...
  on laptop ssh -n "$1" "$(printf '%q ' "${@:2}")"
}

# Root and ann, whose password for sudo is "secret", accept the laptop's key.
authorize_key='mkdir -p ~root/.ssh ~ann/.ssh; tee ~ann/.ssh/authorized_keys >~root/.ssh/authorized_keys'

trust_laptop() { # host
  laptop 'cat .ssh/id_ed25519.pub' | on "$1" sh -ec "$authorize_key"
}

start_servers() { # host...
  local host
  for host; do
    [ -z "${pid[$host]:-}" ] || continue
    if [ -n "${VM:-}" ]; then
      boot_machine "$host"
    else
      boot "$host"
      trust_laptop "$host"
    fi
  done
}

power_off() { # host...
  local host
  for host; do
    # First the link, so that no peer sees a connection close.
    [ -z "${pid[$host]:-}" ] || ip -n "$name" link set "p-$host" down
    [ -z "${pid[$host]:-}" ] || kill -KILL "${pid[$host]}"
    unset "pid[$host]"
  done
}

# What `make dist` has for installing, in a directory of the laptop.
publish() { # directory, checkout, programs
  local out=/proc/${pid[laptop]}/root/root/$1
  "$2/scripts/deb.sh" --fast --bins "$(realpath "$3")" --out "$out" >/dev/null
  [ "$1" != dist ] || scripts/archive.sh "linux_$(uname -m)" "$out" "$3/swarmctl"
  cp packaging/install.sh "$out"
  laptop "cd $1; sha256sum swarmctl_* >SHA256SUMS"
}

start_laptop() {
  printf '%s\n' "${address[laptop]} nas.example.com" "${address[b]} hello.example.com" >>"$work/hosts"
  boot laptop
  laptop '
    apt-get update && apt-get install --yes --no-install-recommends docker.io ca-certificates curl pebble
    mkdir -p .ssh && ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519 && cp .ssh/id_ed25519 .ssh/backup
    echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts
    mkdir pebble && cd pebble
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out ca.pem \
      -subj /CN=pebble -addext subjectAltName=DNS:laptop -addext basicConstraints=CA:FALSE
    echo "{\"pebble\": {\"listenAddress\": \":14000\", \"managementListenAddress\": \":15000\",
      \"certificate\": \"ca.pem\", \"privateKey\": \"key.pem\", \"httpPort\": 80, \"tlsPort\": 443}}" >config.json
    systemd-run --unit pebble --same-dir -E PEBBLE_VA_NOSLEEP=1 pebble -config config.json
    curl -fsS --retry 6 --retry-all-errors --cacert ca.pem https://laptop:15000/roots/0 >>/etc/ssl/certs/ca-certificates.crt
  ' >"$work/laptop.log" 2>&1 || die "the laptop: $(tail "$work/laptop.log")"
  trust_laptop laptop
  # No registry is within reach, so Debian's Python stands in for the official image.
  scripts/images-python.sh "$work/images" >/dev/null
  cat "$work"/images/*.tar | on laptop docker load --quiet >/dev/null
  laptop 'docker tag swarm-demo/python:1 python:3-slim'
  if [ -n "${DIST:-}" ]; then cp -r "$DIST" "/proc/${pid[laptop]}/root/root/dist"; else publish dist . "$bins"; fi
}

# As the manual of 11aa27a has it: the package by hand, then three managers.
set_up_old_cluster() { # host...
  local host old
  old=${OLD:-$(scripts/get-release.sh 11aa27a)}
  mkdir -p "$work/old"
  git archive 11aa27a Cargo.toml packaging scripts specs | tar -x -C "$work/old"
  publish old "$work/old" "$old"
  start_servers "$@"
  for host; do
    laptop "scp -rq old $host: && ssh $host sh old/install.sh --host" >"$work/log" 2>&1 || die "$(tail "$work/log")"
    until_true 60 "the agent of $host" server "$host" swarmctl version
    if [ "$host" = "$1" ]; then
      server "$host" swarmctl init >/dev/null
    else
      server "$host" swarmctl join --token "$(server "$1" swarmctl token manager -q)" "${address[$1]}" >/dev/null
    fi
  done
}
