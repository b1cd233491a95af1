# For kernels or containers without BPF. This fence is weaker: address lifetimes are whole seconds
# and start when the kernel handles the request, so a daemon that is paused just before then keeps
# the VIP beyond its lease. See docs/safety.md.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key
fence: lifetime
lease: 3s                  # the minimum with this fence

vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
    vrrp:
      id: 51
      interval: 3s         # at least 1.5 s: three intervals must cover the lease plus 1.5 s
