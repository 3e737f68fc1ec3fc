# /etc/patroni/config.yml. On each machine, change `name` and the address 10.0.0.1.
# Replace each @PLACEHOLDER@ with a secret, as docs/guides/postgresql.md shows. Until then, this file is deliberately
# invalid YAML, so that Patroni cannot start with a published password.
scope: main
name: db-1

# The local sidecar, which Patroni treats as a Consul agent. sidelock.service.d/patroni.conf enables that API.
consul:
  host: 127.0.0.1:5625
  token: @PATRONI_KEY@

restapi:
  listen: 10.0.0.1:8008
  connect_address: 10.0.0.1:8008
  # Changes, such as a switchover, require this password. Health checks and other reads do not.
  authentication: {username: patroni, password: @RESTAPI_PASSWORD@}

bootstrap:
  # Patroni reads this section only when it bootstraps the cluster. To change it later, use `patronictl edit-config`.
  dcs:
    ttl: 30
    loop_wait: 10
    retry_timeout: 10
    maximum_lag_on_failover: 1048576
    # Commits wait for a standby. Without this setting, a failover can lose the latest commits.
    synchronous_mode: true
    postgresql:
      use_pg_rewind: true
      parameters:
        wal_log_hints: "on"
  initdb:
    - encoding: UTF8
    - data-checksums

postgresql:
  listen: 0.0.0.0:5432
  connect_address: 10.0.0.1:5432
  data_dir: /var/lib/postgresql/15/patroni
  bin_dir: /usr/lib/postgresql/15/bin
  parameters:
    unix_socket_directories: /var/run/postgresql
  authentication:
    superuser: {username: postgres, password: @SUPERUSER_PASSWORD@}
    replication: {username: replicator, password: @REPLICATION_PASSWORD@}
    rewind: {username: rewind, password: @REWIND_PASSWORD@}
  pg_hba:
    - local all all peer
    - host all all 127.0.0.1/32 scram-sha-256
    - host all all 10.0.0.0/24 scram-sha-256
    - host replication replicator 10.0.0.0/24 scram-sha-256
