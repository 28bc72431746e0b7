#!/bin/sh
# Generates the shop's passwords and keys, one file each. Those that exist are kept.
#
#   specs/shop/secrets.sh DIRECTORY
set -eu
umask 077
mkdir -p "$1"
cd "$1"

for name in db_postgres db_orders db_inventory db_payments db_invoices db_traces \
  nats_token identity_key client_gateway client_robot; do
  [ -s $name ] || printf %s "$(openssl rand -hex 32)" >$name
done
# Short enough to type on a phone.
for name in password_ann password_bob password_cleo; do
  [ -s $name ] || printf %s "$(openssl rand -hex 8)" >$name
done
[ -s provider_key ] || openssl genpkey -quiet -algorithm RSA -pkeyopt rsa_keygen_bits:2048 -out provider_key
