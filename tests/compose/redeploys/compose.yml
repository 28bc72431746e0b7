x-base: &base {image: "busybox:test", init: true, restart: unless-stopped}
services:
  db:
    <<: *base
    command: [sh, -c, "touch /srv/site/${DB_PASSWORD:-a}; exec httpd -f -h /srv/site"]
    healthcheck: {test: [CMD, wget, -qO-, 127.0.0.1], interval: 2s}
  app:
    <<: *base
    command: [sh, -c, "wget -qO- db/${APP_PASSWORD:-a} && exec httpd -f -h /srv/site"]
    healthcheck: {test: [CMD, wget, -qO-, 127.0.0.1], interval: 2s}
    depends_on: {db: {condition: service_healthy}}
  front:
    <<: *base
    command: sleep 1000
    environment: {VERSION: "${VERSION:-1}"}
    depends_on: {app: {condition: service_healthy}}
  local: {<<: *base, image: "example/redeploys:local", pull_policy: never, command: sleep 1000}
  slow:
    <<: *base
    command: [sh, -c, "sleep 8; exec httpd -f -h /srv/site"]
    environment: {VERSION: "${DB_PASSWORD:-a}"}
  impatient:
    <<: *base
    command: [sh, -c, "/usr/bin/curl -fsS -m 2 slow && exec httpd -f -h /srv/site"]
    environment: {VERSION: "${DB_PASSWORD:-a}"}
    depends_on: [slow]
  site: {<<: *base, command: sleep 1000}
  admin: {<<: *base, command: sleep 1000, profiles: [tools]}
