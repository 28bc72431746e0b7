# The demo: customers, products and invoices, each with a Redis of its own, a web page, a gateway and
# a picture of the cluster.
#
#   swarmctl deploy demo -c specs/demo.yml        (or: docker stack deploy -c specs/demo.yml demo)
#
# Then, on port 80 of any node: the shop. On port 8080 of any node: the cluster.
#
# What it shows: service discovery (services find each other by name), ports published on every node,
# health checks, a new task for every one that dies, updates that undo themselves when the new version
# does not get healthy, services that start in any order because each waits for what it needs.
#
# To try: scale customers; kill a container; power a worker off; roll customers to version 2
# (image swarm-demo/customers:2) and back.
version: "3.13"

x-service: &service
  networks: [front, data]
  healthcheck:
    # Alive, not ready: a service whose database is away needs no restart. The image has no shell, so
    # the check is a program.
    test: ["CMD", "/bin/healthcheck"]
    interval: 2s
    timeout: 2s
    retries: 3
    start_period: 5s
    start_interval: 500ms
  # Longer than the 8 s that the services take at most to finish what is in flight.
  stop_grace_period: 10s
  deploy: &deploy
    replicas: 1
    restart_policy:
      condition: any
    update_config:
      # The new task is healthy before the old one goes; a version that does not get there is undone.
      order: start-first
      parallelism: 1
      delay: 5s
      monitor: 5s
      failure_action: rollback
    rollback_config:
      order: start-first
      parallelism: 1
    resources:
      limits:
        memory: 128M

x-database: &database
  image: redis:latest
  networks: [data]
  healthcheck:
    test: ["CMD", "redis-cli", "ping"]
    interval: 2s
    timeout: 2s
    retries: 3
    start_period: 5s
    start_interval: 500ms
  deploy:
    replicas: 1
    labels:
      # Sample data: start empty on another host, instead of waiting for a lost one.
      swarmctl.local-volumes: move
    update_config:
      # Never two at a time on the same data.
      order: stop-first
      failure_action: rollback

services:
  customers:
    <<: *service
    image: swarm-demo/customers:1
    environment:
      REDIS_HOST: customers_db
  customers_db: *database

  products:
    <<: *service
    image: swarm-demo/products:1
    environment:
      REDIS_HOST: products_db
  products_db: *database

  # Asks customers and products before it writes an invoice: with time limits, retries and a circuit
  # breaker. Scale customers to 0 and make an invoice to see it.
  invoices:
    <<: *service
    image: swarm-demo/invoices:1
    environment:
      REDIS_HOST: invoices_db
      CUSTOMERS_API: http://customers:8080
      PRODUCTS_API: http://products:8080
  invoices_db: *database

  webapp:
    <<: *service
    image: swarm-demo/webapp:1
    networks: [front]

  api-gateway:
    <<: *service
    image: swarm-demo/api-gateway:1
    networks: [front]
    ports:
      - "80:80"
    deploy:
      <<: *deploy
      labels:
        # Prometheus finds every task of it: requests by service and status (docs/reference/metrics.md).
        prometheus.io/scrape: "true"

  # Reads the cluster from the Docker API of the node it runs on, so it has to be on a manager.
  viz:
    <<: *service
    image: swarm-demo/viz:1
    networks: [front]
    ports:
      - "8080:8080"
    volumes:
      - type: bind
        source: /var/run/docker.sock
        target: /var/run/docker.sock
    deploy:
      <<: *deploy
      placement:
        constraints:
          - node.role == manager

networks:
  # The gateway and whom it talks to.
  front:
  # The services and their databases; neither page nor gateway can reach a database.
  data:
