# A keepalived outside the cluster (with-keepalived.conf) has the same VIP. It stays backup while
# any node of the cluster holds the VIP, and takes over when none can.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key

vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
    vrrp:
      id: 51               # keepalived's virtual_router_id
      priority: 254        # higher than keepalived's priority
      interval: 1s         # backup routers learn it from the adverts
      checksum: auto       # match keepalived's checksum variant
