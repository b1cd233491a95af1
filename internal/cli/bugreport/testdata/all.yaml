# Every key that can hold a secret: the test puts one there, and fails if a key is missing.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
witness: 198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq
key_file: /etc/quorate/cluster.key
bgp: {as: 64512, neighbors: [10.0.0.254], password: secret}
vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
    checks: [page, database]
    hooks:
      before_active: [/usr/local/bin/promote, --wait]
      active: [/usr/local/bin/cloud-ip, attach]
      backup: [/usr/local/bin/cloud-ip, detach]
      fault: [/usr/local/bin/alarm]
      stop: [/usr/local/bin/goodbye]
    vrrp:
      id: 51
      version: 2
      password: secret
checks:
  page:
    http: http://127.0.0.1/healthz
  database:
    command: [/usr/local/bin/check-database, --fast]
hooks:
  active: [/usr/local/bin/cloud-ip, attach]
  backup: [/usr/local/bin/cloud-ip, detach]
  fault: [/usr/local/bin/alarm]
  stop: [/usr/local/bin/goodbye]
