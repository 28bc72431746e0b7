# Microservices as tutorials have them: a gateway, a service for accounts on PostgreSQL, a service for
# profiles on MariaDB, secrets, a config, two networks that keep the databases apart.
#
#   make images-microservices                            the images, from Debian's packages (600 MB)
#   for name in token_key auth_db_password users_db_password; do
#     head -c 24 /dev/urandom | base64 | swarmctl secret create $name -
#   done
#   swarmctl deploy ms -c specs/microservices.yml
#   curl -X PUT  http://NODE:8085/auth/accounts -d '{"name": "ada", "password": "loop"}'
#   curl -X POST http://NODE:8085/auth/login    -d '{"name": "ada", "password": "loop"}'      gives a token
#   curl -X PUT  http://NODE:8085/users/me -H 'Authorization: Bearer TOKEN' -d '{"email": "ada@example.org"}'
#   curl         http://NODE:8085/users
#
# What it shows: services that wait for their databases by being unhealthy until they answer, databases that
# stay with their data (one node, stop-first), passwords that only those who need them can read, a gateway
# whose configuration is the cluster's.
version: "3.13"

x-python: &python
  healthcheck:
    test: ["CMD", "python3", "/app/service.py"]
    interval: 3s
    timeout: 3s
    retries: 3
    start_period: 60s
    start_interval: 1s
  deploy:
    replicas: 2
    update_config:
      order: start-first
      failure_action: rollback
    restart_policy:
      condition: any

x-database: &database
  replicas: 1
  update_config:
    # Never two at a time on the same data.
    order: stop-first
  placement:
    # Only a preference for the first start. After that, a database stays on the node with its volume.
    preferences:
      - spread: node.labels.data

services:
  gateway:
    image: swarm-demo/nginx:1
    networks: [front]
    ports:
      - "8085:80"
    configs:
      - source: gateway
        target: /etc/nginx/nginx.conf
    deploy:
      replicas: 2
      update_config:
        order: start-first

  auth:
    <<: *python
    image: swarm-demo/microservices:1
    command: ["/app/auth.py"]
    networks: [front, accounts]
    environment:
      DB_HOST: auth_db
    secrets: [token_key, auth_db_password]

  users:
    <<: *python
    image: swarm-demo/microservices:1
    command: ["/app/users.py"]
    networks: [front, profiles]
    environment:
      DB_HOST: users_db
      AUTH: http://auth:8080
    secrets: [users_db_password]

  auth_db:
    image: postgres:15
    networks: [accounts]
    environment:
      POSTGRES_DB: auth
      POSTGRES_USER: auth
      POSTGRES_PASSWORD_FILE: /run/secrets/auth_db_password
    secrets: [auth_db_password]
    volumes:
      - auth_data:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "-U", "auth"]
      interval: 3s
      start_period: 60s
      start_interval: 1s
    deploy: *database

  users_db:
    image: mariadb:10.11
    networks: [profiles]
    environment:
      MARIADB_DATABASE: users
      MARIADB_USER: users
      MARIADB_PASSWORD_FILE: /run/secrets/users_db_password
      MARIADB_RANDOM_ROOT_PASSWORD: "1"
    secrets: [users_db_password]
    volumes:
      - users_data:/var/lib/mysql
    healthcheck:
      test: ["CMD", "mariadb-admin", "--protocol=tcp", "--host=127.0.0.1", "ping"]
      interval: 3s
      start_period: 60s
      start_interval: 1s
    deploy: *database

networks:
  front:
  # Each database with its service, and nobody else.
  accounts:
  profiles:

volumes:
  auth_data:
  users_data:

secrets:
  token_key:
    external: true
  auth_db_password:
    external: true
  users_db_password:
    external: true

configs:
  gateway:
    content: |
      worker_processes 1;
      error_log stderr;
      events {}
      http {
        access_log off;
        # Names are asked for anew, so that the gateway starts before what it leads to.
        resolver 127.0.0.11 valid=5s;
        server {
          listen 80;
          location = /health { return 200; }
          location /auth  { set $$to http://auth:8080;  proxy_pass $$to; }
          location /users { set $$to http://users:8080; proxy_pass $$to; }
        }
      }
