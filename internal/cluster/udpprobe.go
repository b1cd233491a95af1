package cluster

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A member whose UDP is blocked is as unreachable as one that is down. The last TCP connection does
// not tell them apart, because it may be from before the failure. A node therefore probes an
// unreachable member with both protocols. The result is purely diagnostic.

const (
	// udpProbeInterval is the minimum time between two rounds of probes.
	udpProbeInterval = 2 * time.Second
	// udpProbeTTL is how long a result is valid if no newer one replaces it.
	udpProbeTTL = 15 * time.Second
	// udpProbePings is how many pings in a row must be lost.
	udpProbePings = 3
)

// A udpProbe holds the requests for probes, and their results.
type udpProbe struct {
	requests  chan map[fsm.InstanceID]netip.AddrPort // unbuffered, so that no request is outdated
	blockedAt sync.Map                               // when UDP was last found blocked, by fsm.InstanceID
}

// describe marks the members to which only TCP passes, and requests new probes unless some are
// running. It skips the members to which TCP is known to fail, and a shared witness, which replies
// to no ping (see witnessSilence).
func (p *udpProbe) describe(now time.Time, s *nodestatus.Status) {
	tcpFails := map[string]bool{}
	for _, l := range s.Links {
		tcpFails[l.Address] = l.State != nodestatus.LinkOK
	}
	suspects := map[fsm.InstanceID]netip.AddrPort{}
	for i, member := range s.Members {
		// The agent has formatted both values, so they parse.
		id, _ := fsm.ParseInstanceID(member.Instance)
		addr, _ := netip.ParseAddrPort(member.Address)
		if member.Alive || tcpFails[member.Address] || member.Address == s.Witness {
			p.blockedAt.Delete(id)
			continue
		}
		suspects[id] = addr
		if at, found := p.blockedAt.Load(id); found {
			s.Members[i].UDPBlocked = now.Sub(at.(time.Time)) < udpProbeTTL
		}
	}
	if len(suspects) > 0 {
		select {
		case p.requests <- suspects:
		default:
		}
	}
}

// runUDPProbes serves the requests for probes until ctx is done.
func (m *Member) runUDPProbes(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case suspects := <-m.udpProbe.requests:
			var wg sync.WaitGroup
			for id, addr := range suspects {
				wg.Go(func() {
					if m.passesOnlyTCP(ctx, id, addr) {
						m.udpProbe.blockedAt.Store(id, time.Now())
					} else {
						m.udpProbe.blockedAt.Delete(id)
					}
				})
			}
			wg.Wait()
			syncx.Sleep(ctx, udpProbeInterval)
		}
	}
}

// passesOnlyTCP reports whether a node accepts connections but replies to no ping. It connects before
// and after the pings, so that a node that starts or stops in between does not count.
func (m *Member) passesOnlyTCP(ctx context.Context, id fsm.InstanceID, addr netip.AddrPort) bool {
	connects := func() bool {
		conn, err := m.link.DialRaft(ctx, addr, id)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	}
	if !connects() {
		return false
	}
	for range udpProbePings {
		if ctx.Err() != nil || m.gossip.Ping(addr) {
			return false
		}
	}
	return connects()
}
