// Package qos marks the traffic between nodes, so that hosts and switches can prefer it to the
// clients' traffic when a link is congested.
package qos

import "golang.org/x/sys/unix"

const (
	// NetworkControl is the IPv4 TOS byte and the IPv6 traffic class for DSCP CS6, which VRRP and
	// BGP use too.
	NetworkControl = 48 << 2
	// Priority is the highest socket priority that needs no CAP_NET_ADMIN.
	Priority = 6
)

// Mark sets the DSCP and the priority of a socket. It ignores errors, because only the option of
// the socket's own address family applies, and the socket works without any of them.
func Mark(fd int) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_TOS, NetworkControl)
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_TCLASS, NetworkControl)
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PRIORITY, Priority) // last: IP_TOS resets it
}
