# The VIP follows a node whose HAProxy (haproxy.cfg) is running and can reach a backend. Both files
# are the same on all nodes, except for node and address here. docs/recipes.md describes the failure
# scenarios.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key

checks:
  haproxy: {http: "http://127.0.0.1/healthz", interval: 500ms, fall: 2}

vips:
  web:
    addresses: [10.0.0.200/24]
    checks: [haproxy]
