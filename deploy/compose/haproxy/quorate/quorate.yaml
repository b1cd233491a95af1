# The same file works on all nodes: each uses its hostname as its name, and finds its own address in
# peers.
cluster: haproxy
peers: [10.51.4.11:7950, 10.51.4.12:7950, 10.51.4.13:7950]
key_file: /key/cluster.key

checks:
  haproxy: {http: "http://127.0.0.1/healthz"}

vips:
  web:
    addresses: [10.51.4.200/24]
    checks: [haproxy]
