# What all members share. join-postgres adds names and passwords.
scope: postgres
restapi: {listen: "0.0.0.0:8008"}
etcd3: {hosts: "etcd1:2379,etcd2:2379,etcd3:2379"}

bootstrap:
  # An empty etcd does not prove that there is no database. join-postgres drops this for the founder.
  method: refuse
  refuse: {command: "false"}
  initdb: [data-checksums]
  post_bootstrap: create-app
  # Read once. Change these later with `patronictl edit-config`.
  dcs:
    ttl: 25
    loop_wait: 3
    retry_timeout: 10
    primary_start_timeout: 30
    # A commit waits for a standby, even while there is none, and only that standby is promoted.
    synchronous_mode: true
    synchronous_mode_strict: true
    ignore_slots: [{name: dump_pg1}, {name: dump_pg2}, {name: dump_pg3}]
    postgresql:
      use_pg_rewind: true
      parameters:
        wal_keep_size: 1GB
        max_slot_wal_keep_size: 10GB
        # Frees the locks of clients whose proxy has lost its host.
        tcp_keepalives_idle: 15
        tcp_keepalives_interval: 5
        tcp_keepalives_count: 3

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /var/lib/postgresql/data/live
  pgpass: /tmp/pgpass
  use_unix_socket: true
  use_unix_socket_repl: true
  basebackup: {checkpoint: fast}
  parameters: {unix_socket_directories: /tmp}
  pg_hba:
    - local all,replication all trust
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
