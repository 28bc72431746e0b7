# The case `postgres` of scripts/test-servers.sh: a web app on specs/postgres-ha.yml outlives all its hosts.

pg_settings='export BASE_IMAGE=swarm-demo/patroni:1'
pg_pipeline="$pg_settings; swarmctl deploy ha --build -c specs/postgres-ha.yml -c postgres-app.yml \
  -H tcp://a:2376,tcp://b:2376,tcp://c:2376 --tlscacert cluster-api.pem --token-file ci.token"

pg_guide() { # heading: prints the commands below it
  awk -v heading="## $1" '/^## / { found = $0 == heading } /^```/ { inside = !inside; next } found && inside' docs/guides/postgres-ha.md
}

pg_set_up() {
  local images
  images=$store/patroni-$(cat specs/postgres-ha/Dockerfile scripts/images-postgres-ha.sh | cksum | cut -d' ' -f1)
  [ -d "$images" ] || { scripts/images-postgres-ha.sh "$work/patroni" && mv "$work/patroni" "$images"; }
  cat "$images"/*.tar | on laptop docker load --quiet
  tar -c specs/{notes,postgres-ha,postgres-ha.yml} -C tests/servers postgres-app.yml | on laptop tar -x -C /root
  start_servers a b c
  expect 0 "sh dist/install.sh; $up --api
    openssl rand -hex 24 >backup-password
    swarmctl repository add offsite sftp:ann@nas.example.com:backups --password-file backup-password --ssh-key .ssh/backup --known-hosts .ssh/known_hosts"
  expect 0 "$pg_settings; $(pg_guide 'Deploy it')" Leader
  expect 0 "swarmctl token create ci --role deployer --stack ha >ci.token
    swarmctl stack grant ha --repository offsite --domain '*' --secret={postgres,replicator,app}_password"
  expect 0 "$pg_pipeline"
  expect 0 'swarmctl context create colleague -H tcp://a:2376 --tlscacert cluster-api.pem --token-file ci.token
    swarmctl --context colleague whoami'
}

# A visitor for each name. `acknowledged` gets a line for each note: its text, and when it was answered.
pg_start_writers() {
  laptop 'touch writing; for host in a b c; do
    while [ -e writing ]; do
      text=$host-$((++count))
      if curl -fs -m 5 -d "{\"text\": \"$text\"}" $host/notes; then echo "$text $EPOCHSECONDS" >>acknowledged; fi
      sleep 0.5
    done >/dev/null 2>&1 &
  done'
  until_true 60 "a note is written" laptop 'test -s acknowledged'
}

pg_member_on() { # host: prints its slot
  laptop 'swarmctl service ps ha_pg -f desired-state=running --format "{{.Node}} {{.Name}}"' | sed -n "s/^$1 .*ha_pg\.//p"
}

pg_is_whole() {
  sleep 3
  laptop '[ "$(swarmctl service ls | grep -cE "ha_(etcd|pg) .* 3/3")" = 2 ]; swarmctl exec ha_pg.1 patronictl list | grep "Sync Standby"'
}

pg_host_with() { # role as Patroni's API calls it, host...: prints the first that has it, or else the first
  local host
  for host in "${@:2}"; do
    laptop "swarmctl exec ha_pg.$(pg_member_on "$host") busybox wget -qO- 127.0.0.1:8008/$1" >/dev/null 2>&1 || continue
    echo "$host"
    return
  done
  echo "$2"
}

pg_check_rows() {
  local missing
  missing=$(laptop 'cut -d" " -f1 acknowledged | sort >expected
    swarmctl exec ha_pg.1 sh -c "PGPASSWORD=\$(cat /run/secrets/app_password) psql -h db -U app -Atc \"SELECT text FROM notes\"" >rows
    sort rows | comm -13 - expected') || die "cannot read the notes: $(laptop 'head -n 3 rows')"
  [ -z "$missing" ] || die "acknowledged notes are lost: $missing"
}

pg_longest_pause() { # since
  laptop 'cat acknowledged; echo now $EPOCHSECONDS' |
    awk -v last="$1" '$2 > last { if ($2 - last > most) most = $2 - last; last = $2 } END { print most + 0 }'
}

case_postgres() {
  local first=(a b c) added=() version=1 round dead new host began pause
  pg_set_up
  pg_start_writers
  until_true 120 "the database has all members" pg_is_whole
  for round in primary:d sync:e primary:f; do
    dead=$(pg_host_with "${round%:*}" "${first[@]}") new=${round#*:} began=$EPOCHSECONDS
    read -ra first <<<"${first[*]/$dead/}"
    power_off "$dead"
    until_true 60 "writes resume" laptop "sleep 1; [ \$(tail -n 1 acknowledged | cut -d' ' -f2) -gt $((began + 5)) ]"
    expect 0 'timeout 15 swarmctl node ls; timeout 15 swarmctl --context colleague whoami'
    expect 0 "sed -i 's/^VERSION = .*/VERSION = $((++version))/' specs/notes/notes/__init__.py; $pg_pipeline"
    for host in "${first[@]}" "${added[@]}"; do expect 0 "curl -fsS -m 20 $host/notes | cut -c-40" "\"version\": $version,"; done

    start_servers "$new"
    added+=("$new")
    expect 0 "swarmctl node rm --force $dead; swarmctl cluster up ${first[*]/#/root@} ${added[*]/#/root@}" 'Nodes ready: 3 of 3. Managers: 3.'
    laptop "sed -i 's/^${address[$dead]} /${address[$new]} /' /etc/hosts"
    until_true 300 "$new has joined etcd and PostgreSQL" pg_is_whole
    expect 0 "swarmctl volume backup ha_pg.$(pg_member_on "$new") --accept-data-loss" verified
    pg_check_rows
    pause=$(pg_longest_pause "$began")
    [ "$pause" -le 60 ] || die "writes paused for $pause s"
    ok "$dead died, writes paused for $pause s, the pipeline shipped a fix, and $new joined"
  done
  expect 0 "$pg_pipeline"

  expect 0 'rm writing; sleep 6; swarmctl volume backup ha_pg.1; curl -fsS -d "{\"text\": \"too late\"}" d/notes'
  expect 0 "$(pg_guide 'Back up and restore')"
  until_true 120 "the restored database takes writes" laptop 'curl -fsS -m 5 -d "{\"text\": \"restored\"}" d/notes'
  pg_check_rows
  expect 1 'grep "too late" rows'
  ok "a backup brings back all $(laptop 'wc -l <expected') acknowledged notes, and no later one"
}
