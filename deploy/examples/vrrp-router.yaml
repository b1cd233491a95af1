# A VRRP router of its own: no cluster, no key, two nodes are enough. The same file serves both.
# Nothing promises a single owner: two routers that do not hear each other both answer (docs/vrrp.md).
election: vrrp
node: n1                            # default: the host name

vips:
  web:
    addresses: [10.0.0.200/24]
    interface: eth0
    preempt: 30s                    # default true; false: leave a worse router alone
    vrrp:
      id: 51
      priority: {n1: 150, n2: 100}  # of each node; or one number, default 100
