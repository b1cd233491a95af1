package cluster

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/subprocess"
)

// maxLinkErrorLen limits the error of a connection, in runes. Findings quote it, and a peer can supply
// a part of it.
const maxLinkErrorLen = 300

// linkStatuses returns the result of the latest connection attempt to each peer that has been
// dialed.
func (m *Member) linkStatuses() []nodestatus.LinkStatus {
	dialResults := m.link.DialResults()
	others := m.peerAddresses()
	if !m.raft.State().Formed() {
		// Until a restarted node has a quorum, only Raft knows the registered addresses.
		for _, server := range m.raft.Stats().Members {
			others = append(others, server.Address)
		}
	}
	slices.SortFunc(others, netip.AddrPort.Compare)
	var out []nodestatus.LinkStatus
	for _, addr := range slices.Compact(others) {
		if err, dialed := dialResults[addr]; dialed && addr != m.self.Address {
			out = append(out, newLinkStatus(addr, err))
		}
	}
	return out
}

// replacementInstance returns the ID of a gossip member that runs at address with a new data_dir, or
// "" if there is none. A member that has moved there, or a removed one that lingers in gossip, does
// not count.
func (m *Member) replacementInstance(address string) string {
	st := m.raft.State()
	for _, peer := range m.gossip.Members() {
		_, isMember := st.Nodes[peer.Instance]
		_, wasMember := st.Retired[peer.Instance]
		if peer.Address.String() == address && !isMember && !wasMember {
			return peer.Instance.String()
		}
	}
	return ""
}

func newLinkStatus(addr netip.AddrPort, err error) nodestatus.LinkStatus {
	l := nodestatus.LinkStatus{Address: addr.String(), State: nodestatus.LinkOK}
	var refused *peerlink.RefusedError
	var network *net.OpError
	switch {
	case err == nil:
		return l
	case errors.As(err, &refused):
		l.State = nodestatus.LinkState(refused.Reason.String())
		l.Cluster = refused.Cluster
		l.Detail = subprocess.OneLine(refused.Detail, maxLinkErrorLen)
		return l
	case errors.Is(err, syscall.ECONNREFUSED):
		l.State = nodestatus.LinkClosed
	case errors.Is(err, context.DeadlineExceeded) && !errors.As(err, &network):
		// The host accepted the connection, and the handshake timed out.
		l.State = nodestatus.LinkHung
	default:
		l.State = nodestatus.LinkNoReply
	}
	l.Detail = subprocess.OneLine(err.Error(), maxLinkErrorLen)
	l.Cause = subprocess.OneLine(innermostError(err).Error(), maxLinkErrorLen)
	return l
}

// innermostError returns the end of err's chain. Of several wrapped errors it follows the last, because
// a sentinel precedes the cause.
func innermostError(err error) error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		all := joined.Unwrap()
		return innermostError(all[len(all)-1])
	}
	if inner := errors.Unwrap(err); inner != nil {
		return innermostError(inner)
	}
	return err
}
