# Three hosts behind three leaf switches, with VIPs announced by BGP (docs/bgp.md). This file is for
# n1. On the other hosts, change node, address and neighbors.
cluster: prod
node: n1
address: 10.0.1.1:7950
peers: [10.0.1.1:7950, 10.0.2.1:7950, 10.0.3.1:7950]
key_file: /etc/quorate/cluster.key
bgp:
  as: 64512
  neighbors: [10.0.1.254, "2001:db8:1::254"] # the leaf; or [127.0.0.1, "::1"] for a routing daemon on this host
vips:
  web:
    addresses: [10.99.0.1/32, "2001:db8:99::1/128"]
    announce: bgp
