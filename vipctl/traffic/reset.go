package traffic

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// resetTimeout is the time limit for one call to ResetConnections.
const resetTimeout = 500 * time.Millisecond

// ResetConnections resets every TCP connection whose local address is one of addrs, including IPv4
// connections on IPv6 sockets, and returns their number. Local programs see ECONNABORTED. The peer
// is sent an RST, provided that the address is still on this host and the fence still lets its
// packets out. Connections established during the call may be missed.
//
// With more than 128 connections, ResetConnections stops after half a second, and returns an error
// if that was not enough. The error wraps errors.ErrUnsupported if the kernel lacks support
// (CONFIG_INET_DIAG_DESTROY, Linux 4.5).
func ResetConnections(k *kernel.Kernel, addrs []netip.Addr) (int, error) {
	return ResetConnectionsWithin(k, addrs, resetTimeout)
}

// ResetConnectionsWithin is like ResetConnections, with the given time limit. It resets as many
// connections as it can in that time. If some remain, the error wraps rtnetlink.ErrTooSlow.
func ResetConnectionsWithin(k *kernel.Kernel, addrs []netip.Addr, limit time.Duration) (int, error) {
	return closeSockets(k, tcpConnections, addrs, limit)
}

// closeSockets terminates the sockets of one kind whose local address is one of addrs, and returns
// their number.
func closeSockets(k *kernel.Kernel, kind socketKind, addrs []netip.Addr, limit time.Duration) (n int, err error) {
	linksByAddr, err := resolveZones(k, addrs)
	if err != nil || len(addrs) == 0 {
		return 0, err
	}
	deadline := time.Now().Add(limit)
	for more := true; more && err == nil; {
		// Listing all sockets could use up the time. Destroying one takes several times as long as
		// listing it, so a short turn of listing finds enough work.
		found, listErr := listSockets(k, kind, linksByAddr, time.Now().Add(limit/8))
		more = errors.Is(listErr, rtnetlink.ErrTooSlow)
		var done int
		done, err = destroySockets(k, kind, found, deadline)
		n += done
		if err == nil && (!more || time.Now().After(deadline)) {
			err = listErr
		}
	}
	switch {
	case errors.Is(err, rtnetlink.ErrTooSlow):
		return n, fmt.Errorf("reset connections (%d done in %s): %w; the others are reset when their clients reach "+
			"the new owner", n, limit, err)
	case err != nil:
		return n, fmt.Errorf("reset connections (%d done): %w", n, err)
	}
	return n, nil
}
