# The whole sample shop: a saga over NATS, event sourcing in PostgreSQL, a gateway with login, traces
# and alerts. `make demo-full` makes its images and secrets and deploys it; docs/guides/shop.md explains it.
#
#   SHOP_URL   where browsers reach the shop
#   SHOP_API   the cluster's API, for Prometheus' discovery and the logs of a trace

x-environment: &environment
  OTEL_EXPORTER_OTLP_ENDPOINT: ${SHOP_OTLP_ENDPOINT:-http://traces:4318}
  OTEL_BSP_SCHEDULE_DELAY: 1000 # ms, so that a trace is there when one looks for it

x-service: &service
  image: shop
  read_only: true
  environment: *environment
  x-probes:
    liveness: {http: 9100/health, timeout: 10s}
  depends_on:
    migrate: {condition: service_completed_successfully}

x-deploy: &deploy
  labels: {prometheus.io/scrape: "true", prometheus.io/port: "9100"}
  update_config: {order: start-first, failure_action: rollback}
  restart_policy: {delay: 1s}
  resources: {limits: {memory: 256M}}

x-deploy-with-canary: &deploy-with-canary
  <<: *deploy
  replicas: 2
  x-canary:
    steps: [10%, 25%]
    interval: 10s
    # The delivery script sends traffic, and sets this. A deploy by hand may have none.
    min_requests: ${SHOP_CANARY_REQUESTS:-0}
    # The hosts of a lab share their cores with the deploy itself.
    latency_margin: 400%

# Services without requests have no canary. They wait until the others have passed theirs.
x-after-canaries: &after-canaries
  gateway: {condition: service_started}
  orders: {condition: service_started}
  inventory: {condition: service_started}

services:
  gateway:
    <<: *service
    command: [gateway]
    environment:
      <<: *environment
      SHOP_URL: ${SHOP_URL:-http://localhost}
      SHOP_ISSUER: ${SHOP_URL:-http://localhost}/login/api/oidc
      SHOP_ISSUER_INTERNAL: http://login:4593/api/oidc
      SHOP_ORDERS: http://orders:8080
      SHOP_INVENTORY: http://inventory:8080
      SHOP_TRACES: http://traces:8080
    secrets: [identity_key, client_gateway]
    deploy:
      <<: *deploy-with-canary
      x-routes: [{path: /, port: 8080, compress: true}]
      # A 503 of the gateway is about a service behind it, and has been retried there.
      x-upstream: {retries: 0, eject_after: 0}

  orders:
    <<: *service
    command: [orders]
    secrets: [db_orders, nats_token, identity_key]
    deploy:
      <<: *deploy-with-canary
      x-upstream: {port: 8080}

  inventory:
    <<: *service
    command: [inventory]
    secrets: [db_inventory, nats_token]
    deploy:
      <<: *deploy-with-canary
      x-upstream: {port: 8080}

  payments:
    <<: *service
    command: [payments]
    secrets: [db_payments, nats_token]
    depends_on: *after-canaries
    deploy: *deploy

  invoices:
    <<: *service
    command: [invoices]
    secrets: [db_invoices, nats_token]
    depends_on: *after-canaries
    deploy: *deploy

  traces:
    <<: *service
    command: [traces]
    environment:
      SHOP_API: ${SHOP_API:-https://manager:2376}
    secrets: [db_traces, identity_key, api_token, api_ca]
    depends_on: *after-canaries
    deploy: *deploy

  # The only service with every database's password, so the audit runs with its settings too.
  migrate:
    image: shop
    build:
      context: ../target/shop/image
      args: {VERSION: "${SHOP_VERSION:-dev}"}
    command: [migrate]
    secrets: [db_postgres, db_orders, db_inventory, db_payments, db_invoices, db_traces, nats_token]
    depends_on:
      db: {condition: service_healthy}
      nats: {condition: service_healthy}
    deploy:
      restart_policy: {condition: on-failure, max_attempts: 3}

  db:
    image: swarm-demo/postgres:1
    command: [postgres, -c, max_connections=200]
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_postgres
    secrets: [db_postgres]
    volumes: ["db:/var/lib/postgresql/data"]
    healthcheck:
      # Patient, because a restart makes a busy database busier.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres, --timeout=25]
      retries: 10
    deploy:
      restart_policy: {delay: 1s}

  nats:
    image: swarm-demo/nats:1
    command: [nats-server, --config, /nats.conf]
    configs: [nats.conf]
    secrets: [nats_token]
    volumes: ["nats:/data"]
    x-probes:
      readiness: {http: 8222/healthz, timeout: 10s}
    deploy:
      restart_policy: {delay: 1s}

  login:
    image: swarm-demo/glewlwyd:1
    command: [sh, /glewlwyd.sh]
    environment:
      SHOP_URL: ${SHOP_URL:-http://localhost}
      PROVIDER_URL: ${SHOP_URL:-http://localhost}/login
    configs: [glewlwyd.sh]
    secrets: [provider_key, client_gateway, client_robot, password_ann, password_bob, password_cleo]
    healthcheck:
      test: test -e configured && curl -fs -o /dev/null http://127.0.0.1:4593/api/oidc/jwks
    deploy:
      x-routes: [{path: /login, port: 4593, strip_path: true, rate_limit: 20/s, burst: 100}]

  prometheus:
    image: swarm-demo/prometheus:1
    command: [prometheus, --config.file=/prometheus.yml, --storage.tsdb.path=/data]
    environment:
      SHOP_API: ${SHOP_API:-https://manager:2376}
    configs: [prometheus.yml, alerts.yml]
    secrets: [api_token, api_ca]
    volumes: ["prometheus:/data"]
    ports: ["9090:9090"]

  alertmanager:
    image: swarm-demo/prometheus:1
    command: [prometheus-alertmanager, --config.file=/alertmanager.yml, --storage.path=/data, --cluster.listen-address=]
    configs: [alertmanager.yml]
    ports: ["9093:9093"]

volumes:
  db:
  nats: {x-exclusive: true}
  prometheus: {x-exclusive: true}

configs:
  nats.conf: {file: shop/nats.conf, template_driver: golang}
  glewlwyd.sh: {file: shop/glewlwyd.sh}
  prometheus.yml: {file: shop/prometheus.yml, template_driver: golang}
  alerts.yml: {file: shop/alerts.yml}
  alertmanager.yml: {file: shop/alertmanager.yml}

# Created once, at set-up, so that a pipeline can deploy without having them.
secrets:
  db_postgres: {external: true, name: shop_db_postgres}
  db_orders: {external: true, name: shop_db_orders}
  db_inventory: {external: true, name: shop_db_inventory}
  db_payments: {external: true, name: shop_db_payments}
  db_invoices: {external: true, name: shop_db_invoices}
  db_traces: {external: true, name: shop_db_traces}
  nats_token: {external: true, name: shop_nats_token}
  identity_key: {external: true, name: shop_identity_key}
  provider_key: {external: true, name: shop_provider_key}
  client_gateway: {external: true, name: shop_client_gateway}
  client_robot: {external: true, name: shop_client_robot}
  password_ann: {external: true, name: shop_password_ann}
  password_bob: {external: true, name: shop_password_bob}
  password_cleo: {external: true, name: shop_password_cleo}
  api_token: {external: true, name: shop_api_token}
  api_ca: {external: true, name: shop_api_ca}
