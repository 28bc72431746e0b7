#!/bin/sh
# MariaDB with the variables of the official image that specs/microservices.yml uses.
set -eu
data=/var/lib/mysql
mkdir -p "$data" /run/mysqld
chown -R mysql:mysql "$data" /run/mysqld
# Only what an interrupted first start has left is removed, never data that was there before.
if [ -z "$(ls -I lost+found "$data")" ]; then touch "$data/.initializing"; fi
if [ -e "$data/.initializing" ]; then
    rm -rf "${data:?}"/*
    mariadb-install-db --user=mysql --datadir="$data" --auth-root-authentication-method=socket --skip-test-db >/dev/null
    mariadbd --user=mysql --datadir="$data" --bootstrap >/dev/null <<SQL
FLUSH PRIVILEGES;
CREATE DATABASE $MARIADB_DATABASE;
CREATE USER '$MARIADB_USER'@'%' IDENTIFIED BY '$(cat "$MARIADB_PASSWORD_FILE")';
GRANT ALL ON $MARIADB_DATABASE.* TO '$MARIADB_USER'@'%';
SQL
    rm "$data/.initializing"
    sync "$data"
fi
exec mariadbd --user=mysql --datadir="$data" --bind-address=0.0.0.0 --skip-name-resolve
