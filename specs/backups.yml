# Dumps of PostgreSQL, MariaDB, Redis and SQLite, taken while they run. See docs/backups.md.
# The passwords are public, so deploy this only in a lab. `make test-backups` makes the images.
#
#   swarmctl repository add offsite URL --password-file password
#   swarmctl deploy db -c specs/backups.yml
#   swarmctl volume backup db_postgres
#   swarmctl volume restore db_postgres
x-nightly: &nightly
  repository: offsite
  schedule: "30 2 * * *"
  mode: dump

services:
  postgres:
    image: swarm-demo/postgres:1
    environment:
      POSTGRES_PASSWORD: example
    volumes: ["postgres:/var/lib/postgresql/data"]
    deploy:
      x-backup:
        <<: *nightly
        # The local socket needs no password.
        dump: pg_basebackup -U "$${POSTGRES_USER:-postgres}" -D - -Ft -X fetch -c fast
        restore: mkdir -p "$$PGDATA" && tar -x -C "$$PGDATA"

  mariadb:
    image: swarm-demo/mariadb:1
    environment:
      MARIADB_ROOT_PASSWORD: example
      # The dump lacks the login file of healthcheck.sh. With this, the official image makes it again.
      MARIADB_AUTO_UPGRADE: "1"
    volumes: ["mariadb:/var/lib/mysql"]
    deploy:
      x-backup:
        <<: *nightly
        dump: |
          export MYSQL_PWD="$${MARIADB_ROOT_PASSWORD:-$$(cat "$$MARIADB_ROOT_PASSWORD_FILE")}"
          mariadb-backup --backup --user=root --stream=mbstream --target-dir=/tmp
        restore: mbstream -x -C /var/lib/mysql && mariadb-backup --prepare --target-dir=/var/lib/mysql

  redis:
    image: swarm-demo/redis:1
    command: redis-server --requirepass example
    environment:
      REDISCLI_AUTH: example
    volumes: ["redis:/data"]
    deploy:
      x-backup:
        <<: *nightly
        # Through a file, because redis-cli cannot cut the transfer's end marker off a pipe.
        dump: &redis-dump redis-cli --rdb /tmp/dump >&2 && cat /tmp/dump && rm /tmp/dump
        restore: cat >/data/dump.rdb && chown redis /data/dump.rdb

  redis-aof:
    image: swarm-demo/redis:1
    command: redis-server --requirepass example --appendonly yes
    environment:
      REDISCLI_AUTH: example
    volumes: ["redis-aof:/data"]
    deploy:
      x-backup:
        <<: *nightly
        dump: *redis-dump
        # This server would ignore dump.rdb and start empty. It accepts a dump as the start of its log.
        restore: cat >/data/appendonly.aof && chown redis /data/appendonly.aof

  sqlite:
    image: swarm-demo/sqlite:1
    # Stands in for an app: while its connection is open, new rows are only in app.db-wal.
    command: [sqlite3, /data/app.db, .timeout 10000, PRAGMA journal_mode=WAL, .tables, .shell sleep 365d]
    init: true
    volumes: ["sqlite:/data"]
    deploy:
      x-backup:
        <<: *nightly
        # Outside a transaction, each write of the app would make the copy start again.
        dump: |
          sqlite3 -readonly /data/app.db '.timeout 10000' 'BEGIN; PRAGMA schema_version' '.backup /tmp/dump' >/dev/null
          cat /tmp/dump && rm /tmp/dump
        restore: cat >/data/app.db

volumes:
  postgres:
  mariadb:
  redis:
  redis-aof:
  sqlite:
