# The same file works on all nodes: each uses its hostname as its name, and finds its own address in
# peers.
cluster: hot-standby
peers: [10.51.1.11:7950, 10.51.1.12:7950, 10.51.1.13:7950]
key_file: /key/cluster.key

checks:
  nginx: {http: "http://127.0.0.1/"}

vips:
  web:
    addresses: [10.51.1.200/24]
    checks: [nginx]
