# Two firewalls, n1 and n2, and a third host that only votes. The inner address is the gateway of the LAN, the outer one
# what connections leave as. conntrackd (firewalls-conntrackd.conf) tells the other firewall of them, and firewalls.nft has the
# rules. This file is the same on all nodes but for node, address and role. docs/recipes.md says what happens when
# something fails.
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
    reset_connections: false        # the firewalls share them
    hooks:
      # Put into the kernel what the other firewall told, and begin to tell.
      active: [/bin/sh, -c, conntrackd -c && conntrackd -f && conntrackd -R && conntrackd -B]
      # Forget old connections in a minute, and ask the other firewall for its own.
      backup: [/bin/sh, -c, conntrackd -t; conntrackd -n]
      fault: [/bin/sh, -c, conntrackd -t; conntrackd -n]
