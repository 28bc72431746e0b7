# The steps of `cluster up` and `cluster upgrade` on a host. They run as root, and can be repeated.
set -eu
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:/usr/local/bin:/snap/bin LC_ALL=C DEBIAN_FRONTEND=noninteractive
# Ubuntu would restart Docker after any installation.
export NEEDRESTART_SUSPEND=1
export SWARMCTL_HOST=unix:///run/swarmctl/docker.sock
unset DOCKER_HOST DOCKER_CONTEXT DOCKER_TLS_VERIFY
cache=/var/cache/swarmctl
log=/var/log/swarmctl-install.log
lock=/run/swarmctl-install.lock
settings=/etc/swarmctl/agent.toml
api=/etc/swarmctl/api

fail() {
  echo "$*" >&2
  exit 1
}

has() {
  command -v "$1" >/dev/null
}

# A step runs to its end when the client is gone, and the next run waits for it.
exclusively() {
  trap '' HUP
  exec 9>"$lock"
  flock -w 900 9 || fail "another installation is still running; see $log"
}

logged() { # command...
  "$@" >>"$log" 2>&1 </dev/null 9>&-
}

# Up to about three minutes, which a new server may need for its own updates.
retry() { # command...
  for pause in 1 1 2 4 8 15 30 60 60; do
    "$@" && return
    sleep "$pause"
  done
  "$@"
}

# A blank host has no curl.
get() { # path, socket
  perl -MIO::Socket::UNIX -e '
    alarm 30;
    my $api = IO::Socket::UNIX->new($ARGV[1]) or die "$ARGV[1]: $!\n";
    print $api "GET $ARGV[0] HTTP/1.0\r\nHost: swarmctl\r\n\r\n";
    my ($head, $body) = split /\r\n\r\n/, join("", <$api>), 2;
    $head =~ /^\S+ 200/ ? print $body : die "$body\n";' "$1" "${2:-${SWARMCTL_HOST#unix://}}"
}

facts() {
  [ ! -e "$lock" ] || exclusively
  echo "hostname=$(uname -n)"
  echo "free_kib=$(df -Pk /var/lib | awk 'NR == 2 { print $4 }')"
  [ ! -d /run/systemd/system ] || echo systemd=
  if has apt-get; then
    echo "architecture=$(dpkg --print-architecture)"
    dpkg-query -Wf '${db:Status-Status} ${Version}\n' swarmctl 2>/dev/null | sed -n 's/^installed /package=/p'
    if dpkg-query -Wf '${db:Status-Status}\n' docker.io docker-ce docker-engine 2>/dev/null | grep -qvE 'not-installed|config-files'; then
      echo docker=package
    elif has dockerd || [ -e /snap/bin/docker ]; then
      echo docker=other
    fi
  fi
  if has ip; then
    ip -4 -o address show scope global | awk '{ sub("/.*", "", $4); print "address=" $2, $4 }'
  else
    for address in $(hostname -I); do echo "address=? $address"; done
  fi
  if has ufw && ufw status | grep -q '^Status: active'; then
    echo firewall=ufw
  elif has firewall-cmd && firewall-cmd --state >/dev/null 2>&1; then
    echo firewall=firewalld
  elif has nft; then
    nft list chains 2>/dev/null | awk '$1 == "table" { table = $2 " " $3 } $1 == "chain" { chain = $2 }
      /type filter hook input/ && table !~ /swarmctl/ { print "firewall=nft " table, chain }'
  fi
  [ -e /dev/net/tun ] || [ -d /sys/module/wireguard ] || modprobe -qn wireguard 2>/dev/null || echo no_wireguard=
  [ ! -e /var/lib/swarmctl/ledger/node.json ] || echo ledger=
  [ ! -e "$cache/previous.deb" ] || echo upgrading=
  [ ! -e "$cache/installed.sha256" ] || echo "checksum=$(cat "$cache/installed.sha256")"
  [ ! -e /var/lib/docker/swarm/docker-state.json ] || echo swarm_files=
  # `echo` would expand the escapes of JSON.
  printf '%s\n' "engine=$(get /info /var/run/docker.sock 2>/dev/null)"
  printf '%s\n' "agent=$(get /info 2>/dev/null)"
  echo "agent_pid=$(systemctl show --value -p MainPID swarmctl-agent 2>/dev/null)"
  echo "program=$(swarmctl-agent --version 2>/dev/null | cut -d' ' -f2)"
  echo "group=$(getent group swarmctl | cut -d: -f4)"
  if api_is_managed; then
    echo api=managed
    echo "api_names=$(cat "$api/names" 2>/dev/null)"
  elif api_listens || grep -qsE '^ *(api-|SWARMCTL_API_)' "$settings" /etc/default/swarmctl; then
    echo api=other
  fi
}

receive() { # checksum; the package is on standard input
  exclusively
  install -d -m 755 "$cache"
  cat >"$cache/new.deb"
  chmod 644 "$cache/new.deb"
  echo "$1  $cache/new.deb" | sha256sum --check --status || fail "the package arrived damaged"
}

# Fails only while another program holds apt's lists. A broken mirror shows in the installation.
update_lists() {
  ! apt-get update 2>&1 </dev/null | tee -a "$log" | grep 'Could not get lock' >/dev/null
}

apt_install() { # package...
  logged apt-get install --yes --no-remove --no-install-recommends -o DPkg::Lock::Timeout=600 \
    -o Dpkg::Options::=--force-confold "$@" || fail "apt-get failed; the end of $log:
$(tail -n 8 "$log")"
}

agent_answers() {
  swarmctl version >/dev/null 2>&1
}

install_package() {
  exclusively
  rm -f "$cache/installed.sha256"
  # After a power loss during an installation.
  [ -z "$(ls /var/lib/dpkg/updates)" ] || logged dpkg --force-confold --configure --pending || true
  retry update_lists || true
  # Without its parser, Docker starts no container on a kernel with AppArmor.
  extra=$(if grep -qs Y /sys/module/apparmor/parameters/enabled; then echo apparmor; fi)
  # shellcheck disable=SC2086
  apt_install --no-upgrade ca-certificates $extra
  apt_install --reinstall --allow-downgrades "$cache/new.deb"
  # Debian 13 has the client in a package of its own.
  has docker || apt_install docker-cli
}

start_agent() {
  logged systemctl enable --now docker swarmctl-agent && retry agent_answers ||
    fail "the agent does not start:
$(journalctl --no-pager -o cat -n 8 -u docker -u swarmctl-agent)"
}

# Packs the installed files, because the package that they came from may be gone.
save_previous() {
  exclusively
  [ ! -e "$cache/previous.deb" ] || return 0
  tree=$cache/previous
  rm -rf "$tree"
  install -d -m 755 "$tree" "$tree/DEBIAN"
  # Small systems leave out manual pages.
  dpkg-query --listfiles swarmctl | while read -r file; do
    [ -f "$file" ] || [ -L "$file" ] || continue
    [ -d "$tree${file%/*}" ] || install -d -m 755 "$tree${file%/*}"
    cp -a "$file" "$tree$file"
  done
  dpkg-query -Wf 'Package: swarmctl\nVersion: ${Version}\nArchitecture: ${Architecture}\nMaintainer: ${Maintainer}\nDepends: ${Depends}\nDescription: ${Description}\n' swarmctl >"$tree/DEBIAN/control"
  for name in postinst prerm postrm; do
    dpkg-query --control-show swarmctl "$name" >"$tree/DEBIAN/$name"
    chmod 755 "$tree/DEBIAN/$name"
  done
  (cd "$tree" && find . -path './etc/*' -type f | cut -c2-) >"$tree/DEBIAN/conffiles"
  dpkg-deb -Znone --build "$tree" "$cache/previous.new" >/dev/null
  sync "$cache/previous.new"
  mv "$cache/previous.new" "$cache/previous.deb"
  rm -rf "$tree"
}

restore_previous() {
  exclusively
  retry logged dpkg --force-confold --install "$cache/previous.deb" || fail "dpkg failed; see $log"
  logged systemctl start swarmctl-agent
  rm -f "$cache/previous.deb" "$cache/new.deb"
}

commit() { # checksum
  echo "$1" >"$cache/installed.sha256"
  rm -f "$cache/previous.deb" "$cache/new.deb"
}

back_up() {
  install -d -m 700 /var/backups/swarmctl
  file=/var/backups/swarmctl/manager-$(date -u +%Y%m%dT%H%M%SZ).tar.gz
  swarmctl backup --disk "$file" >&2
  echo "$file"
}

init() { # address
  exclusively
  swarmctl init --encrypt --advertise-addr "$1" >/dev/null
}

join() { # token, own address, manager
  exclusively
  SWARMCTL_JOIN_TOKEN=$1 swarmctl join --advertise-addr "$2" "$3"
}

api_is_managed() {
  grep -qs "^api-tls-cert = \"$api/server.pem\"" "$settings"
}

api_listens() {
  ss -Hltn 'sport = :2376' 2>/dev/null | grep -q .
}

# The agent reads its files at any time, and must find them after a power loss.
put_in_place() { # file, whose new content is in FILE.new
  sync "$1.new"
  mv "$1.new" "$1"
}

enter_api_directory() {
  exclusively
  has openssl || apt_install openssl
  install -d -m 700 "$api"
  cd "$api"
  umask 077
}

new_key() {
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256
}

# Prints the key and the certificate of the API's authority, which it creates if there is none.
api_authority() {
  enter_api_directory
  if [ ! -e authority.pem ]; then
    new_key >authority.pem.new
    certificate=$(openssl req -x509 -key authority.pem.new -days 7300 -subj '/CN=swarmctl API authority' \
      -addext keyUsage=critical,keyCertSign)
    echo "$certificate" >>authority.pem.new
    put_in_place authority.pem
  fi
  cat authority.pem
}

api_certificate() {
  openssl x509 -in "$api/authority.pem"
}

serve_api() { # authority, names
  enter_api_directory
  echo "$1" >authority.pem.new
  put_in_place authority.pem
  # A certificate is renewed in its last year. It shares a file with its key, so both change at once.
  if [ "$(cat names 2>/dev/null)" != "$2" ] ||
    ! openssl verify -CAfile authority.pem -attime $(($(date +%s) + 365 * 86400)) server.pem >/dev/null 2>&1; then
    new_key >server.pem.new
    printf '%s\n' "subjectAltName=$2" extendedKeyUsage=serverAuth authorityKeyIdentifier=keyid >extensions
    certificate=$(openssl req -new -key server.pem.new -subj /CN=swarmctl |
      openssl x509 -req -CA authority.pem -set_serial "0x$(openssl rand -hex 16)" -days 825 -extfile extensions)
    rm extensions
    # The certificate comes first, for programs that read only one block.
    key=$(cat server.pem.new)
    printf '%s\n' "$certificate" "$key" >server.pem.new
    put_in_place server.pem
    echo "$2" >names.new
    put_in_place names
  fi
  if ! api_is_managed; then
    touch "$settings"
    cp -p "$settings" "$settings.new"
    printf '\napi-addr = ":2376"\napi-tls-cert = "%s"\napi-tls-key = "%s"\n' "$api/server.pem" "$api/server.pem" >>"$settings.new"
    put_in_place "$settings"
  fi
  # The user may have moved it to another port since.
  if ! api_listens && grep -q '^api-addr = ":2376"' "$settings"; then
    /usr/lib/swarmctl/agent --check >&2
    logged systemctl restart swarmctl-agent && retry api_listens || fail "the API does not listen:
$(journalctl --no-pager -o cat -n 8 -u swarmctl-agent)"
  fi
}

# For commands that report, and exit with 1 if they have found a problem.
report() { # argument of swarmctl...
  swarmctl "$@" || [ $? = 1 ]
}
