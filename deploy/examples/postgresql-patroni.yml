# /etc/patroni/config.yml on n1 and n2 of postgresql.yaml. Set name and both connect_address values
# for each host. name must equal the host's node in postgresql.yaml.
scope: main
name: n1
# Use version 2 of the etcd API. With "etcd3:", Patroni 3.0.2 (Debian 12) takes the leader key from
# the new primary when it resumes after a freeze, which loses that primary's writes. Later versions
# do not have this problem.
etcd:
  hosts: [10.0.0.1:2379, 10.0.0.2:2379, 10.0.0.3:2379]
restapi:
  listen: 0.0.0.0:8008
  connect_address: 10.0.0.1:8008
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
      - host all all 10.0.0.0/24 scram-sha-256
      - host replication replicator 127.0.0.1/32 scram-sha-256
      - host replication replicator 10.0.0.0/24 scram-sha-256
  initdb: [data-checksums, {encoding: UTF8}]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: 10.0.0.1:5432
  use_unix_socket: true
  data_dir: /var/lib/postgresql/patroni
  bin_dir: /usr/lib/postgresql/15/bin
  authentication:
    superuser: {username: postgres, password: change-me}
    replication: {username: replicator, password: change-me-too}
