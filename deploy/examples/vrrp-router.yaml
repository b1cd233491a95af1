# A standalone VRRP router. It needs no cluster and no key, and two nodes are enough. The same file
# works on both. Split brain is possible: if the routers cannot reach each other, both hold the VIP
# (docs/vrrp.md).
election: vrrp
node: n1                            # default: the hostname

vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
    preempt: 30s                    # default true; false disables preemption
    vrrp:
      id: 51
      priority: {n1: 150, n2: 100}  # per node, or a single number, default 100
