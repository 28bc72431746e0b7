# Everything that has data, behind Traefik. Lab hosts have no IPVS, so Swarm gets dnsrr and host ports.
version: "3.13"
services:
  postgres:
    image: swarm-demo/postgres:1
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: ["rows:/var/lib/postgresql/data"]
    networks: [shared]
    deploy: {endpoint_mode: dnsrr}
  # Notes each row that PostgreSQL has acknowledged. It also has the anonymous volume of its image.
  writer:
    image: swarm-demo/postgres:1
    init: true
    stop_signal: SIGTERM
    command:
      - sh
      - -c
      - |
        export PGPASSWORD=$$(cat /run/secrets/password) PGCONNECT_TIMEOUT=2
        for _ in $$(seq 50000); do
          psql -qAt -h postgres -U postgres -c 'create table if not exists rows (id serial, at timestamptz default now())' \
            -c 'insert into rows default values returning id' 2>/dev/null >>/acks/log
          sleep 0.5
        done
    secrets: [password]
    volumes: ["/var/acks:/acks"]
    networks: [shared]
    deploy:
      endpoint_mode: dnsrr
      placement: {constraints: ["node.id == ${W2_ID}"]}
  notes:
    image: localhost/box:1
    init: true
    command: [httpd, -f, -p, "8000", -h, /]
    secrets: [binary]
    volumes: [/anonymous, "slot:/slot"]
    networks: [shared]
    deploy:
      endpoint_mode: dnsrr
      replicas: 3
      placement: {constraints: [node.labels.zone == north]}
      labels:
        traefik.enable: "true"
        traefik.http.routers.notes.rule: PathPrefix(`/`)
        traefik.http.services.notes.loadbalancer.server.port: "8000"
  each:
    image: localhost/box:1
    init: true
    command: [sleep, "86400"]
    volumes: [/anonymous]
    networks: [shared]
    deploy: {endpoint_mode: dnsrr, mode: global}
  traefik:
    image: swarm-demo/traefik:1
    command:
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.refreshSeconds=2s
      - --entrypoints.web.address=:8000
      - --global.checkNewVersion=false
    ports: [{target: 8000, published: 8000, mode: host}]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    networks: [shared]
    deploy:
      endpoint_mode: dnsrr
      placement: {constraints: [node.hostname == m1]}
networks:
  shared: {external: true}
volumes:
  rows:
  slot: {name: "slot-{{.Task.Slot}}"}
secrets:
  password: {external: true}
  binary: {external: true}
