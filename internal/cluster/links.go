package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// linkStatuses returns the result of the latest connection attempt to each peer that has been
// dialed.
func (n *Member) linkStatuses() []nodestatus.LinkStatus {
	dialResults := n.link.DialResults()
	others := n.peerAddresses()
	slices.SortFunc(others, netip.AddrPort.Compare)
	var out []nodestatus.LinkStatus
	for _, addr := range slices.Compact(others) {
		if err, dialed := dialResults[addr]; dialed && addr != n.self.Address {
			out = append(out, newLinkStatus(addr, err))
		}
	}
	return out
}

// replacementInstance returns the ID of a gossip member that runs at address but is not the
// instance id. It returns "" if there is none.
func (n *Member) replacementInstance(address string, id fsm.InstanceID) string {
	for _, m := range n.gossip.Members() {
		if m.Address.String() == address && m.Instance != id {
			return m.Instance.String()
		}
	}
	return ""
}

func newLinkStatus(addr netip.AddrPort, err error) nodestatus.LinkStatus {
	l := nodestatus.LinkStatus{Address: addr.String(), State: nodestatus.LinkOK}
	var refused *peerlink.Refused
	var network *net.OpError
	switch {
	case err == nil:
		return l
	case errors.As(err, &refused):
		l.State = nodestatus.LinkState(refused.Reason.String())
		l.Cluster = refused.Cluster
		l.Detail = refused.Detail
		return l
	case errors.Is(err, syscall.ECONNREFUSED):
		l.State = nodestatus.LinkClosed
	case errors.Is(err, context.DeadlineExceeded) && !errors.As(err, &network):
		l.State = nodestatus.LinkHung
	default:
		l.State = nodestatus.LinkNoReply
	}
	l.Detail = err.Error()
	return l
}
