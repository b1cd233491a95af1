# The address of a DNS resolver: unbound, with resolver-unbound.conf. Both files are the same on all nodes but for node and
# address here. docs/recipes.md says what happens when something fails.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key

checks:
  # unbound knows this name itself. Ask for one of the Internet's if the address is to leave a host that cannot resolve.
  dns: {command: [/usr/bin/dig, +tries=1, "@127.0.0.1", localhost], interval: 500ms, fall: 2}

vips:
  dns:
    addresses: [10.0.0.200/24]
    checks: [dns]
