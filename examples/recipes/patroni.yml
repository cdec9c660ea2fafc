# The settings that all nodes of a Patroni cluster share. See docs/etcd-recipes.md for the others.
scope: shop # the keys are below /service/shop/

etcd3:
  protocol: https
  use_proxies: true # keep the given address, and ignore the list of members

bootstrap:
  dcs:
    postgresql:
      use_pg_rewind: true
      pg_hba:
        - host all all samenet scram-sha-256
        - host replication replicator samenet scram-sha-256

postgresql:
  authentication:
    superuser:
      username: postgres
    replication:
      username: replicator
  parameters:
    unix_socket_directories: "" # TCP only, so that several nodes can share a machine

watchdog:
  mode: "off" # see Patroni's manual before you let it reset the machine
