# /etc/patroni/config.yml on n1 and n2 of postgresql.yaml. Set name and both connect_address values
# for each host. name must equal the host's node in postgresql.yaml. Patroni does not start
# until you have replaced the three placeholders for passwords, as docs/postgresql.md shows.
scope: main
name: n1
# This is version 2 of the etcd API, for Patroni 3.0.2 (Debian 12). With "etcd3:", that Patroni takes
# the leader key from the new primary when it resumes after a freeze, which loses that primary's
# writes. With Patroni 4, write "etcd3:": etcd 3.6 and later have only version 3.
etcd:
  hosts: [10.0.0.1:2379, 10.0.0.2:2379, 10.0.0.3:2379]
  protocol: https
  cacert: /etc/patroni/etcd.crt
  cert: /etc/patroni/etcd.crt
  key: /etc/patroni/etcd.key
restapi:
  listen: 0.0.0.0:8008
  connect_address: 10.0.0.1:8008
  # Anyone can read the status. A request that changes something needs the password, and must come
  # from a database host.
  allowlist: [127.0.0.1, 10.0.0.1, 10.0.0.2]
  authentication:
    username: patroni
    password: !SET-THE-API-PASSWORD
bootstrap:
  dcs:
    ttl: 30
    loop_wait: 10
    retry_timeout: 10
    failsafe_mode: true             # without etcd, stay primary while the other member is reachable
    postgresql:
      use_pg_rewind: true
      pg_hba:
      - local all all peer
      - host all all 127.0.0.1/32 scram-sha-256
      - host replication replicator 127.0.0.1/32 scram-sha-256
      # Only the database hosts may log in as Patroni's two users.
      - host all,replication postgres,replicator 10.0.0.1/32 scram-sha-256
      - host all,replication postgres,replicator 10.0.0.2/32 scram-sha-256
      - host all postgres,replicator all reject
      - host all all 10.0.0.0/24 scram-sha-256
  initdb: [data-checksums, {encoding: UTF8}]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: 10.0.0.1:5432
  use_unix_socket: true
  data_dir: /var/lib/postgresql/patroni
  bin_dir: /usr/lib/postgresql/15/bin
  authentication:
    superuser:
      username: postgres
      password: !SET-THE-SUPERUSER-PASSWORD
    replication:
      username: replicator
      password: !SET-THE-REPLICATION-PASSWORD
