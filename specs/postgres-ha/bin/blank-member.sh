# Decides whether a member without data may found a cluster: sourced by join-etcd and join-postgres.
#
# Silence proves nothing, because the silent member may have the data. So each member without data
# says so over HTTP, and a cluster is founded only if all of MEMBERS do.

me=$(hostname)
OFFER_PORT=2390

say() { echo "${0##*/}: $*" >&2; }
get() { busybox timeout 5 busybox wget -q -Y off -O - "http://$1" 2>/dev/null; }

offer() { # the time of the backup that this member could begin with, or 0
  mkdir -p /tmp/offer
  echo "$1" >/tmp/offer/index.html
  busybox httpd -f -p $OFFER_PORT -h /tmp/offer &
  offering=$!
}

withdraw_offer() {
  [ -n "${offering:-}" ] || return 0
  kill "$offering"
  wait "$offering" 2>/dev/null || true
}

# The founder is the first of those with the newest backup.
is_founder() {
  best=-1
  for member in $MEMBERS; do
    offered=$(get "$member:$OFFER_PORT/") && [ "$offered" -ge 0 ] || return 1
    if [ "$offered" -gt "$best" ]; then best=$offered founder=$member; fi
  done
  [ "$founder" = "$me" ]
}

pause() {
  rounds=$((${rounds:-0} + 1))
  [ $((rounds % 30)) != 1 ] || say "$me has no data, and waits until it can join the others, or until all of $MEMBERS say that they have none"
  sleep $((rounds < 30 ? 1 : 5))
}

trap 'exit 143' TERM INT
