# A witness: the third voter for a cluster of two members. It never holds a VIP, so a small host is
# enough. It needs the same vips as the members, because any of the three nodes can form the
# cluster.
cluster: prod
node: w1
role: witness
address: 10.0.0.9:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.9:7950]
key_file: /etc/quorate/cluster.key

vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
