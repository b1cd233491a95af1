// Package interop tests quorate on one LAN with third-party VRRP routers, namely Debian's
// keepalived and FRR's vrrpd, and determines from the network which router is Active.
//
// The evidence is a packet capture at every host's switch port, which records VRRP adverts and
// replies to ARP and neighbour discovery. quorate's own status is used only for its counts of
// rejected packets.
package interop
