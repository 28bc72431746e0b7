# PostgreSQL that survives the loss of one of three hosts. Patroni chooses the primary through etcd,
# and HAProxy leads `db:5432` to it. docs/guides/postgres-ha.md sets up the secrets and the repository.
#
#   swarmctl deploy ha -c specs/postgres-ha.yml --build
#   swarmctl exec ha_pg.1 patronictl list
x-on-three-hosts: &on-three-hosts
  replicas: 3
  placement: {max_replicas_per_node: 1}
  x-not-ready-peers: true
  x-disruption-budget: {max_unavailable: 1}

services:
  etcd:
    image: postgres-ha
    command: join-etcd etcd
    init: true
    hostname: "etcd{{.Task.Slot}}"
    environment:
      MEMBERS: etcd1 etcd2 etcd3
      ETCD_DATA_DIR: /var/lib/etcd
      ETCD_HEARTBEAT_INTERVAL: 200
      ETCD_ELECTION_TIMEOUT: 2000
      ETCD_PRE_VOTE: "true"
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    networks: [members]
    volumes: ["etcd:/var/lib/etcd"]
    x-probes:
      # Not a health check: restarting a member does not help it to find a quorum.
      readiness: {http: 2379/health, interval: 5s, timeout: 10s}
    deploy: *on-three-hosts

  pg:
    image: postgres-ha
    build:
      context: postgres-ha
      args:
        BASE_IMAGE: ${BASE_IMAGE:-debian:12-slim}
    command: join-postgres
    init: true
    hostname: "pg{{.Task.Slot}}"
    environment:
      MEMBERS: pg1 pg2 pg3
    secrets: [postgres_password, replicator_password, app_password]
    networks: [members]
    volumes: ["pg:/var/lib/postgresql/data"]
    shm_size: 256m
    stop_grace_period: 2m
    x-probes:
      # The primary, or a standby that keeps up with it.
      readiness: {http: "8008/read-only?lag=64MB", interval: 5s, timeout: 10s}
    deploy:
      <<: *on-three-hosts
      x-backup:
        repository: ${BACKUP_REPOSITORY:-offsite}
        schedule: "30 2 * * *"
        mode: dump
        # From the primary, because a standby may be behind. The slot retains the WAL meanwhile.
        dump: |
          export PGHOST=db PGUSER=replicator PGPASSWORD="$$(cat /run/secrets/replicator_password)"
          exec psql -Xq -v ON_ERROR_STOP=1 -o /dev/null -d postgres \
            -c "SELECT pg_create_physical_replication_slot('dump_$$(hostname)', true, temporary => true)" \
            -c "\copy (SELECT LIMIT 0) TO PROGRAM 'pg_basebackup -D - -Ft -X fetch -c fast'"
        # The dump stands for this directory, but comes back beside it.
        dump_omits: [live]
        restore: |
          mkdir -m 700 /var/lib/postgresql/data/restored
          tar -x -C /var/lib/postgresql/data/restored
        verify: pg_verifybackup /var/lib/postgresql/data/restored

  db:
    image: postgres-ha
    command: haproxy -f /etc/haproxy.cfg
    init: true
    networks: [default, members]
    x-probes:
      # A failover ends sooner, so it does not depend on the managers.
      readiness: {http: 8008/primary, interval: 5s, timeout: 10s, retries: 12}
    deploy:
      replicas: 2
      x-not-ready-peers: true
      x-disruption-budget: {max_unavailable: 1}
      placement: {max_replicas_per_node: 1}

networks:
  # etcd and Patroni's API ask for no password, so nothing else may be on it.
  members: {internal: true}

volumes:
  etcd: {name: "{{.Service.Name}}{{.Task.Slot}}"}
  pg: {name: "{{.Service.Name}}{{.Task.Slot}}"}

secrets:
  postgres_password: {external: true}
  replicator_password: {external: true}
  app_password: {external: true}
