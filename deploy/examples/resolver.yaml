# A VIP for a DNS resolver: unbound, with resolver-unbound.conf. Both files are the same on all
# nodes, except for node and address here. docs/recipes.md describes the failure scenarios.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key

checks:
  # unbound resolves this name locally. Query a public name to also fail over when upstream
  # resolution fails.
  dns: {command: [/usr/bin/dig, +tries=1, "@127.0.0.1", localhost], interval: 500ms, fall: 2}

vips:
  dns:
    addresses: [10.0.0.200/24]
    checks: [dns]
