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
	"github.com/quorate/quorate/internal/agent/core"
)

// links returns how the last connection to each other node's port went, if there was one.
func (n *Member) links() []core.LinkStatus {
	ways := n.link.Ways()
	others := n.peerAddresses()
	slices.SortFunc(others, netip.AddrPort.Compare)
	var out []core.LinkStatus
	for _, at := range slices.Compact(others) {
		if err, called := ways[at]; called && at != n.self.Address {
			out = append(out, linkStatus(at, err))
		}
	}
	return out
}

// replacedAt returns the instance that runs at the address of another one. It is empty if none is heard.
func (n *Member) replacedAt(address string, id fsm.InstanceID) string {
	for _, m := range n.gossip.Members() {
		if m.Address.String() == address && m.Instance != id {
			return m.Instance.String()
		}
	}
	return ""
}

func linkStatus(at netip.AddrPort, err error) core.LinkStatus {
	l := core.LinkStatus{Address: at.String(), State: core.LinkWell}
	var refused *peerlink.Refused
	var network *net.OpError
	switch {
	case err == nil:
		return l
	case errors.As(err, &refused):
		l.State, l.Cluster, l.Detail = core.LinkState(refused.Reason.String()), refused.Cluster, refused.Detail
		return l
	case errors.Is(err, syscall.ECONNREFUSED):
		l.State = core.LinkClosed
	case errors.Is(err, context.DeadlineExceeded) && !errors.As(err, &network):
		l.State = core.LinkHangs
	default:
		l.State = core.LinkSilent
	}
	l.Detail = err.Error()
	return l
}
