# The same file works on all nodes: each uses its hostname as its name, and finds its own address in
# peers.
cluster: mixed-fleet
peers: [10.51.5.11:7950, 10.51.5.12:7950, 10.51.5.13:7950]
key_file: /key/cluster.key

checks:
  nginx: {http: "http://127.0.0.1/"}

vips:
  web:
    addresses: [10.51.5.200/24]
    checks: [nginx]
    vrrp: {id: 51}      # keepalived's virtual_router_id; the default priority outranks keepalived
