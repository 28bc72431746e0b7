# The recipes of docs/guides/backup-recipes.md: dumps of databases, taken while they run.
# The passwords are public, so deploy this only in a lab. scripts/images-backups.sh makes the images.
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
    deploy: &postgres
      x-backup:
        <<: *nightly
        # On a pipe, pg_basebackup takes the WAL last, and has no slot of its own to retain it.
        # This slot ends with psql, and `\copy` reports a program's failure, unlike `\!`.
        # The server is process 1, and restarts if it inherits a process that a signal has ended.
        # `exec` and `trap` keep a cancelled dump from leaving one.
        dump: |
          export PGUSER="$${POSTGRES_USER:-postgres}"
          exec psql -Xq -v ON_ERROR_STOP=1 -o /dev/null -d postgres \
            -c "SELECT pg_create_physical_replication_slot('dump', true, temporary => true)" \
            -c "\copy (SELECT LIMIT 0) TO PROGRAM 'trap \"exit 1\" TERM; pg_basebackup -D - -Ft -X fetch -c fast'"
        restore: |
          mkdir -p "$$PGDATA"
          tar -x -C "$$PGDATA"
        verify: pg_verifybackup "$$PGDATA"

  postgres-18:
    image: swarm-demo/postgres:18
    environment:
      POSTGRES_PASSWORD: example
    volumes: ["postgres-18:/var/lib/postgresql"]
    deploy: *postgres

  mariadb:
    image: swarm-demo/mariadb:1
    environment:
      MYSQL_ROOT_PASSWORD: example
      # The dump lacks the login file of healthcheck.sh. With this, the official image makes it again.
      MARIADB_AUTO_UPGRADE: "1"
    volumes: ["mariadb:/var/lib/mysql"]
    deploy:
      x-backup:
        <<: *nightly
        # mariadb-backup blocks the signal that cancels a dump, and would keep its lock.
        dump: |
          file=$${MARIADB_ROOT_PASSWORD_FILE:-$${MYSQL_ROOT_PASSWORD_FILE:-/dev/null}}
          export MYSQL_PWD="$${MARIADB_ROOT_PASSWORD:-$${MYSQL_ROOT_PASSWORD:-$$(cat "$$file")}}"
          trap 'kill -KILL $$!' TERM
          mariadb-backup --backup --user=root --stream=mbstream --target-dir=/tmp &
          wait $$!
        restore: |
          mbstream -x -C /var/lib/mysql
          mariadb-backup --prepare --target-dir=/var/lib/mysql
        verify: |
          mariadbd --user=root --skip-grant-tables --max-allowed-packet=1G &
          until mariadb-admin --silent ping; do kill -0 $$!; sleep 1; done
          mariadb-dump --all-databases --single-transaction --max-allowed-packet=1G >/dev/null

  mysql:
    image: swarm-demo/mysql:1
    environment:
      MYSQL_ROOT_PASSWORD: example
    volumes: ["mysql:/var/lib/mysql"]
    deploy:
      x-backup:
        <<: *nightly
        dump: |
          export MYSQL_PWD="$${MYSQL_ROOT_PASSWORD:-$$(cat "$${MYSQL_ROOT_PASSWORD_FILE:-/dev/null}")}"
          mysqldump -uroot --all-databases --single-transaction --routines --events \
            --hex-blob --set-gtid-purged=OFF --max-allowed-packet=1G
        # The dump's users take effect at the next start, so root needs no password until then.
        restore: |
          mysqld --user=mysql --initialize-insecure
          mysqld --user=mysql --daemonize --skip-log-bin --event-scheduler=OFF --max-allowed-packet=1G
          mysql -uroot --max-allowed-packet=1G
          mysqladmin -uroot shutdown
        verify: |
          mysqld --user=mysql --daemonize --skip-grant-tables --max-allowed-packet=1G
          mysqldump --all-databases --single-transaction --set-gtid-purged=OFF --max-allowed-packet=1G >/dev/null

  mongo:
    image: swarm-demo/mongo:1
    environment:
      MONGO_INITDB_ROOT_USERNAME: root
      MONGO_INITDB_ROOT_PASSWORD: example
    volumes: ["mongo:/data/db"]
    deploy:
      x-backup:
        <<: *nightly
        # The lock outlives its connection, so the signal that cancels a dump must not reach mongosh.
        # tar exits with 1 if a file changes, and checkpoints go on under the lock.
        dump: |
          user=$$MONGO_INITDB_ROOT_USERNAME
          password=$${MONGO_INITDB_ROOT_PASSWORD:-$$(cat "$${MONGO_INITDB_ROOT_PASSWORD_FILE:-/dev/null}")}
          url='mongodb://127.0.0.1/admin?serverSelectionTimeoutMS=60000'
          admin() { HOME=/tmp setsid mongosh "$$url" $${user:+-u "$$user" -p "$$password"} --eval "$$1" >/dev/null; }
          trap exit TERM
          trap 'admin "db.fsyncUnlock()"' EXIT
          admin 'db.fsyncLock()'
          tar -c -C /data/db --exclude=diagnostic.data --exclude='WiredTigerPreplog.*' . || [ $$? = 1 ]
        restore: tar -x -C /data/db
        verify: |
          test -s /data/db/WiredTiger
          mongod --fork --logpath /tmp/log
          mongodump --archive >/dev/null

  redis:
    image: swarm-demo/redis:1
    command: redis-server --requirepass example
    environment: &redis-login
      REDISCLI_AUTH: example
    volumes: ["redis:/data"]
    deploy: &redis
      x-backup:
        <<: *nightly
        dump: redis-cli --rdb -
        # redis-cli cannot cut the transfer's end marker off a pipe.
        # With `appendonly yes` the server ignores dump.rdb, so that is the start of its log too.
        restore: |
          cd /data
          cat >dump.rdb
          tail -c 40 dump.rdb >end
          if grep -Eq '[0-9a-f]{40}' end; then
            truncate -s $$(($$(stat -c %s dump.rdb) - 40)) dump.rdb
          fi
          rm end
          mkdir appendonlydir
          ln dump.rdb appendonlydir/restored.rdb
          echo 'file restored.rdb seq 1 type b' >appendonlydir/appendonly.aof.manifest
        verify: redis-check-rdb /data/dump.rdb

  redis-aof:
    image: swarm-demo/redis:1
    command: redis-server --requirepass example --appendonly yes
    environment: *redis-login
    volumes: ["redis-aof:/data"]
    deploy: *redis

  valkey:
    image: swarm-demo/valkey:1
    # A transfer through the disk has no end marker.
    command: valkey-server --requirepass example --appendonly yes --repl-diskless-sync no
    environment: *redis-login
    volumes: ["valkey:/data"]
    deploy: *redis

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
          if find /data -type f ! -path '/data/app.db*' ! -name '.swarmctl-files*' ! -name '.git*' | grep . >&2; then echo 'the dump would lack these files' >&2; exit 1; fi
          trap 'rm -f /tmp/dump' EXIT
          sqlite3 -readonly /data/app.db '.timeout 10000' 'BEGIN; PRAGMA schema_version' '.backup /tmp/dump' >/dev/null
          cat /tmp/dump
        restore: cat >/data/app.db
        verify: |
          test -s /data/app.db
          test "$$(sqlite3 /data/app.db 'PRAGMA integrity_check')" = ok

volumes:
  postgres:
  postgres-18:
  mariadb:
  mysql:
  mongo:
  redis:
  redis-aof:
  valkey:
  sqlite:
