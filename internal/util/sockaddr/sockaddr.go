// Package sockaddr converts IP addresses to the form that system calls take.
package sockaddr

import (
	"net/netip"

	"golang.org/x/sys/unix"
)

// From returns the socket address of a, without its zone. An IPv4-mapped address becomes an IPv4 one.
func From(a netip.AddrPort) unix.Sockaddr {
	if ip := a.Addr().Unmap(); ip.Is4() {
		return &unix.SockaddrInet4{Port: int(a.Port()), Addr: ip.As4()}
	}
	return &unix.SockaddrInet6{Port: int(a.Port()), Addr: a.Addr().As16()}
}
