# IPv6 for both the node addresses and the VIPs. VRRP for IPv6 lists the virtual router's link-local
# address first (RFC 9568, section 5.2.9). A link-local VIP requires interface, because every
# interface is in that subnet.
cluster: prod
node: n1
address: "[fd00::1]:7950"
peers: ["[fd00::1]:7950", "[fd00::2]:7950", "[fd00::3]:7950"]
key_file: /etc/quorate/cluster.key

vips:
  gateway:
    addresses: ["fe80::200/64", "2001:db8::200/64"]
    interface: eth0
    vrrp:
      id: 52
