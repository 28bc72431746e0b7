# PostgreSQL, Redis and a three-member etcd on local volumes, for a manager and two workers.
# They accept every client without a password, so deploy this only in a lab.
# scripts/images-databases.sh makes the images.
#
#   swarmctl deploy db -c specs/databases.yml
#   swarmctl exec db_postgres.1 psql -U postgres -l
#   swarmctl exec db_etcd.1 etcdctl member list
services:
  postgres:
    image: swarm-demo/postgres:1
    environment:
      POSTGRES_HOST_AUTH_METHOD: trust
    ports:
      - "5432:5432"
    volumes:
      - postgres:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "postgres", "-t", "60"]
      interval: 3s
      timeout: 1m
      start_period: 5m
    deploy:
      placement:
        constraints: [node.role == worker]

  redis:
    image: swarm-demo/redis:1
    command: redis-server --appendonly yes --appendfsync always --protected-mode no
    ports:
      - "6379:6379"
    volumes:
      - redis:/data
    deploy:
      placement:
        constraints: [node.role == worker]

  etcd:
    image: swarm-demo/etcd:1
    hostname: "etcd{{.Task.Slot}}"
    # With postgres-ha/bin/join-etcd, a member that has lost its volume joins again.
    entrypoint: [join-etcd, docker-entrypoint.sh]
    command: etcd
    environment:
      MEMBERS: etcd1 etcd2 etcd3
    ports:
      # etcd's clients choose a member themselves.
      - {target: 2379, published: 2379, mode: host}
    volumes:
      - etcd:/var/lib/etcd
    x-probes:
      # Not a health check: restarting a member does not help it to find a quorum.
      readiness: {http: 2379/health, interval: 1s, timeout: 10s}
    deploy:
      replicas: 3
      labels:
        swarmctl.not-ready-peers: "true"
      x-disruption-budget: {group: etcd, max_unavailable: 1}

volumes:
  postgres:
  redis:
  etcd:
    name: "db_etcd{{.Task.Slot}}"
