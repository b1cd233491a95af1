# Two firewalls, n1 and n2, and a witness. The inner VIP is the LAN's gateway, and the outer VIP is
# the NAT source address. conntrackd (firewalls-conntrackd.conf) replicates connection state to the
# other firewall, and firewalls.nft has the rules. This file is the same on all nodes except for
# node, address and role. docs/recipes.md describes the failure scenarios.
cluster: prod
node: n1
address: 10.0.0.1:7950
peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]
key_file: /etc/quorate/cluster.key
# role: witness                     # on n3

vips:
  gateway:
    addresses: [10.0.0.200/24, {address: 192.0.2.200/24, interface: eth1}]
    interface: eth0
    reset_connections: false        # conntrackd preserves them
    hooks:
      # Commit the other firewall's connections to the kernel, and start replicating.
      active: [/bin/sh, -c, conntrackd -c && conntrackd -f && conntrackd -R && conntrackd -B]
      # Expire old connections within a minute, and request a resync from the other firewall.
      backup: [/bin/sh, -c, conntrackd -t; conntrackd -n]
      fault: [/bin/sh, -c, conntrackd -t; conntrackd -n]
