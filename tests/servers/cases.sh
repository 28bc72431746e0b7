# The cases of scripts/test-servers.sh.

up='swarmctl cluster up root@a root@b root@c'

expect() { # exit code, script for the laptop, part of its output...
  local code=0 part
  laptop "$2" 2>&1 | tee "$work/output" || code=$?
  [ "$code" = "$1" ] || die "exit code $code of: $2"
  for part in "${@:3}"; do grep -qF -- "$part" "$work/output" || die "no \"$part\" in the output of: $2"; done
}

on_all() { # script, host...
  local host
  for host in "${@:2}"; do server "$host" sh -c "$1" || return; done
}

case_refusals() {
  start_servers a b
  laptop 'cp -r dist damaged; for file in damaged/swarmctl_*; do echo >>"$file"; done'
  expect 1 'sh damaged/install.sh' 'does not match'
  expect 0 'sh dist/install.sh'
  server b sh -c 'apt-get update && apt-get install --yes nftables' >/dev/null 2>&1
  server b nft 'table inet closed { chain input { type filter hook input priority 0; udp dport 4788 drop; }; }'
  expect 1 "$up --from damaged" 'root@c: ssh:' 'does not match' 'cannot reach 4788/udp'
  server b nft delete table inet closed
  start_servers c
  expect 0 "$up --plan" 'install Docker and swarmctl' 'create an encrypted cluster'
  on_all '! test -e /var/cache/swarmctl' a b c || die "a host was changed"
  ok "an unreachable host, a damaged package and a closed port are named together, and nothing changes"
  local step
  for step in installing joining; do
    expect 0 ": >log; $up 2>log & until grep -q $step log; do kill -0 \$! || exec cat log; sleep 0.2; done; sleep 1; kill -9 \$!; cat log" "$step"
  done
  expect 0 "$up" 'Nodes ready: 3 of 3. Managers: 3.'
  ok "a run that was killed twice is finished by the next"
}

# Blocks marked `file=NAME` are appended to that file, and those marked `console run` are run.
script_of_guide() {
  awk -v after_first='swarmctl ingress update --acme-directory https://laptop:14000/dir --acme-ca pebble/ca.pem; mkdir hello; cd hello' '
    /^```$/ { print end; inside = 0; end = "" }
    inside
    /^```console run/ { inside = 1; end = after_first; after_first = "" }
    /^```.* file=/ { inside = 1; end = "END"; print "cat >>" substr($2, 6) " <<\\END" }' docs/guides/getting-started.md
}

case_guide() {
  local host before state='systemctl show -p MainPID swarmctl-agent; cksum /var/log/dpkg.log; docker ps -q'
  start_servers a b c
  expect 0 "$(script_of_guide)" 'Hello, visitor 1' 'Welcome, visitor 2' 'Hello, visitor 3'
  expect 0 'cd hello; swarmctl deploy hello --build'
  for host in a b c; do expect 0 "curl -sS --connect-to ::$host: https://hello.example.com/" visitor; done
  ok "getting started works as printed, with valid HTTPS on every host"
  before=$(on_all "$state" a b c)
  expect 0 "$up --acme-email you@example.com && swarmctl cluster upgrade" 'have this release already'
  [ "$(on_all "$state" a b c)" = "$before" ] || die "the second run changed a host"
  ok "a second run changes nothing"
}

block() { # number: of docs/guides/pipelines.md, for the guide's stack
  awk -v number="$1" '/^```/ { fences++; next } fences == 2 * number - 1' docs/guides/pipelines.md | sed 's/\.example\.com//g; s/shop/hello/'
}

case_pipeline() {
  expect 0 "$(block 1)" '-H tcp://a:2376,tcp://b:2376,tcp://c:2376'
  expect 0 "cd hello; swarmctl stack grant hello --repository nas; sed -i s/visitor/guest/ app.py; $(block 2)"
  expect 0 'swarmctl audit --user ci; swarmctl stack rollback hello' deploy
  ok "a pipeline deploys as the manual says"
}

case_replace() {
  local dead others
  dead=$(laptop 'swarmctl service ps hello_web -f desired-state=running --format "{{.Node}}"')
  others=$(printf 'root@%s\n' a b c | grep -vx "root@$dead" | xargs)
  power_off "$dead"
  start_servers g
  until_true 60 "$dead is down" laptop 'swarmctl node ls | grep Down'
  expect 0 "swarmctl node rm --force --plan $dead" 'volume restore hello_web'
  expect 1 'swarmctl status' 'gone for good: `swarmctl volume restore hello_web'
  expect 0 "swarmctl volume restore hello_web; swarmctl node rm --force $dead"
  expect 0 "swarmctl cluster up $others root@g; swarmctl cluster upgrade" 'Nodes ready: 3 of 3. Managers: 3.'
  expect 0 'curl -sS --connect-to ::g: https://hello.example.com/' 'visitor 4'
  ok "a dead manager is replaced, and its data restored"
}

case_recover() {
  # A backup that the cluster took by itself may be from between the removal of the stack and its return.
  expect 0 'swarmctl repository backup nas'
  power_off a b c g
  start_servers h
  expect 0 'swarmctl cluster up --name spare root@h' 'Nodes ready: 1 of 1.'
  expect 0 'swarmctl recover sftp:ann@nas.example.com:backups --password-file backup-password --ssh-key .ssh/backup --known-hosts .ssh/known_hosts'
  # No registry has the image, and the domain leads to a dead host, so image and certificate come from the backup.
  expect 0 'curl -sS --retry 6 --retry-all-errors --connect-to ::h: https://hello.example.com/' 'visitor 4'
  ok "a blank server recovers the app with its image, certificate and data"
}

case_upgrade() {
  local before upgrade='swarmctl cluster upgrade root@d root@e root@f'
  set_up_old_cluster d e f
  expect 0 'sh dist/install.sh'
  laptop 'for host in d e f; do docker save python:3-slim | ssh $host docker load --quiet; done'
  server d swarmctl service create --name web --replicas 2 -p 8080:8000 -l swarmctl.route.path=/ -l swarmctl.route.port=8000 \
    --no-resolve-image python:3-slim busybox httpd -f -p 8000 -h /etc
  mkdir "$work/broken"
  cp "$bins"/{agent,container-gate,container-init,swarmctl} "$work/broken"
  cp /bin/true "$work/broken/orchestrator"
  publish broken . "$work/broken"
  before=$(on_all 'docker ps -q' d e f)
  laptop 'for url in {d,e,f}:{80,8080}; do
    curl -fsS --retry 5 --retry-all-errors -o /dev/null $url/group
    timeout 1800 curl -s --rate 10/s -m 20 -w "%{stderr}%{http_code} %{errormsg}\n" "$url/group?[1-18000]" >/dev/null 2>codes-$url &
    echo $! >>load
  done'
  expect 1 "$upgrade --from broken --timeout 30s" 'rolled back to 0.1.0, and healthy' '0 of 3'
  ok "a host that fails is rolled back"
  expect 0 "$upgrade --finalize" 'Backup: ' 'The upgrade is finalized'
  expect 0 'kill $(cat load); sleep 1; ! grep -v "^200" codes-*'
  [ "$(on_all 'docker ps -q' d e f)" = "$before" ] || die "containers were replaced"
  ok "11aa27a is upgraded, and none of $(laptop 'cat codes-* | wc -l') requests failed"
}

case_wait() {
  start_servers "${hosts[@]}"
  say "the laptop, which reaches ${hosts[*]:1} by ssh: nsenter --target ${pid[laptop]} --all --root --wd su -"
  for _ in {1..1800}; do sleep 2; done
}
