# Three nodes and one VIP. Copy this file to /etc/quorate/quorate.yaml on n1, n2 and n3, and change
# node and address. Create the key file once with `quorate keygen`, and copy it to all three.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key

vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
