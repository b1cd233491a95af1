package connlimit

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
)

// ListenError wraps an error from listening on the cluster port with advice for the common causes.
// network is "tcp" or "udp".
func ListenError(network string, addr netip.AddrPort, err error) error {
	advice := ""
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		advice = fmt.Sprintf("another process is using this port (see `ss -ln%sp 'sport = :%d'`); stop it, or "+
			"change the port in `address:` here and in `peers:` on every node: ", network[:1], addr.Port())
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		advice = fmt.Sprintf("no interface of this host has the address %s; correct `address:`, or bring the interface up first: ",
			addr.Addr())
	}
	return fmt.Errorf("listen on %s %s: %s%w", strings.ToUpper(network), addr, advice, err)
}
