# The case `balancer` of scripts/test-servers.sh: the laptop is the load balancer of docs/guides/load-balancer.md.

lb_guide() { # language: prints that block, with the test's subnet
  sed -n "/^\`\`\`$1/,/^\`\`\`\$/p" docs/guides/load-balancer.md | sed "1d; \$d; s/10\.0\.0\./${address[laptop]%.*}./"
}

lb_await_visits() {
  local wanted=$(($(laptop 'wc -l <visits') + 30))
  until_true 120 "visitors go on" laptop "[ \$(wc -l <visits) -ge $wanted ]"
}

case_balancer() {
  start_servers a b c
  expect 0 "sh dist/install.sh; $up; $(lb_guide console)"
  expect 0 'for host in a b c; do docker save python:3-slim | ssh $host docker load --quiet; done
    swarmctl service create --name web --replicas 3 -l swarmctl.route.path=/ -l swarmctl.route.port=8000 \
      --init --no-resolve-image python:3-slim busybox httpd -f -p 8000 -h /etc
    apt-get install --yes --no-install-recommends haproxy >/dev/null; systemctl stop haproxy'
  lb_guide haproxy | on laptop tee /etc/haproxy/haproxy.cfg
  laptop 'systemctl start haproxy'
  until_true 60 "the balancer serves" laptop 'curl -fsS -m 5 127.0.0.1/group'
  laptop 'touch visiting visits
    while [ -e visiting ]; do
      curl -s -m 20 -o /dev/null -w "%{http_code} %{errormsg}\n" 127.0.0.1/group || true
      sleep 0.1
    done >visits 2>&1 &'
  lb_await_visits
  expect 0 'swarmctl node drain c'
  until_true 30 "the balancer avoids c" laptop 'journalctl -u haproxy | grep "nodes/c is DOWN.*code: 503"'
  lb_await_visits
  power_off c
  lb_await_visits
  expect 0 'rm visiting; ! grep -v "^200 $" visits'
  ok "a node is drained and switched off behind HAProxy, and none of $(laptop 'wc -l <visits') requests failed"
}
