package cluster

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/votes"
)

// An instance that is known at two addresses has either moved or been copied. Gossip and the Raft
// configuration cannot tell which, because both remember an address after the node has left it.
// They only trigger a query of the addresses, and the status reports the latest replies. A healthy
// cluster sends no queries, and the results never affect ownership.

const (
	// suspicionTTL is how long the two addresses of an instance are queried after the last sign of
	// a clash. Gossip reports a lasting clash once per minute.
	suspicionTTL = 2 * time.Minute
	// electionsAfterMove is the number of election timeouts for which moved voters are not reported
	// if they could still elect a leader.
	electionsAfterMove = 10
)

// An instanceClash is one instance at two addresses.
type instanceClash struct{ one, other fsm.Node }

// A suspicion is a clash whose addresses are to be queried.
type suspicion struct {
	instanceClash
	at time.Time
}

// locations is the result of one round of queries.
type locations struct {
	clones []instanceClash         // the instances that replied at two addresses
	moved  []nodestatus.MovedVoter // see findMovedVoters
}

// A locator holds the state of locateInstances. The zero value is ready to use.
type locator struct {
	// The first of the consecutive rounds that found moved voters. Only locateInstances uses it.
	movedSince time.Time

	mu         sync.Mutex
	suspicions map[fsm.InstanceID]suspicion // at most election.MaxNodes entries
	latest     locations
}

// suspect makes the next rounds query both addresses of c.
func (l *locator) suspect(c instanceClash) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.suspicions == nil {
		l.suspicions = map[fsm.InstanceID]suspicion{}
	}
	if _, known := l.suspicions[c.one.ID]; known || len(l.suspicions) < election.MaxNodes {
		l.suspicions[c.one.ID] = suspicion{c, time.Now()}
	}
}

// suspectedAddresses drops the expired suspicions, and returns the addresses of the others.
func (l *locator) suspectedAddresses() (addrs []netip.AddrPort) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.suspicions, func(_ fsm.InstanceID, s suspicion) bool { return time.Since(s.at) >= suspicionTTL })
	for _, s := range l.suspicions {
		addrs = append(addrs, s.one.Address, s.other.Address)
	}
	return addrs
}

func (l *locator) publish(found locations) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latest = found
}

func (l *locator) current() locations {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.latest
}

// locateInstances runs one round of queries, and replaces the result of the previous round.
func (m *Member) locateInstances(ctx context.Context) {
	voters := votersOf(m.raft.Stats().Members)
	var hellos []election.Hello
	if addrs := append(m.locator.suspectedAddresses(), m.addressesAfterMove(voters)...); len(addrs) > 0 {
		hellos = append(duplicateDetector{m}.collectHellos(ctx, addrs, nil), m.bootstrapper.Hello())
	}
	found := locations{clones: findClones(hellos), moved: findMovedVoters(m.raft.Cluster(), voters, hellos)}
	for _, c := range found.clones {
		m.locator.suspect(c)
		if m.logLimit.Allow("clone " + c.one.ID.String()) {
			m.logClash(gossip.InstanceClash, c.one, c.other)
		}
	}
	switch {
	case len(found.moved) == 0:
		m.locator.movedSince = time.Time{}
	case m.locator.movedSince.IsZero():
		m.locator.movedSince = time.Now()
	}
	electable := len(found.moved) == 1 && len(voters) <= votes.MaxVotersAllNeeded
	if electable && time.Since(m.locator.movedSince) < electionsAfterMove*raftnode.TimeoutForLease(m.cfg.Lease) {
		found.moved = nil
	}
	m.locator.publish(found)
}

// addressesAfterMove returns the registered and the announced addresses of the voters, if this node
// knows no leader and any voter announces a new address. A shared witness answers no queries.
func (m *Member) addressesAfterMove(voters []raftnode.Member) []netip.AddrPort {
	if !m.raft.Leader().ID.IsZero() {
		return nil
	}
	announced := append(slicesx.Map(m.gossip.Members(), gossipNode), m.self)
	var registered, changed []netip.AddrPort
	for _, v := range voters {
		if v.Address != m.witness.addr() {
			registered = append(registered, v.Address)
		}
		n, ok := slicesx.Find(announced, func(n fsm.Node) bool { return n.ID == v.ID })
		if ok && n.Address != v.Address {
			changed = append(changed, n.Address)
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return append(registered, changed...)
}

// movedVoters returns the value of nodestatus.Status.MovedVoters.
func (m *Member) movedVoters() []nodestatus.MovedVoter {
	if !m.raft.Leader().ID.IsZero() {
		return nil
	}
	return m.locator.current().moved
}

// findClones returns the instances that have replied from more than one address.
func findClones(hellos []election.Hello) (clones []instanceClash) {
	nodes := slicesx.Map(hellos, func(h election.Hello) fsm.Node { return h.Node })
	slices.SortFunc(nodes, func(a, b fsm.Node) int { return cmp.Or(a.ID.Compare(b.ID), a.Address.Compare(b.Address)) })
	for i := 1; i < len(nodes); i++ {
		if nodes[i-1].ID == nodes[i].ID && nodes[i-1].Address != nodes[i].Address {
			clones = append(clones, instanceClash{nodes[i-1], nodes[i]})
		}
	}
	return clones
}

// findMovedVoters returns the voters that have replied from new addresses, sorted by name, if that
// explains why the cluster has no leader: a majority is running, and the voters that have not moved
// are no majority.
//
// The result leads an operator to `quorate recover`, so it is empty if any reply suggests that the
// cluster lives on elsewhere: a node has a running copy, knows a leader, or was already recovered.
func findMovedVoters(cluster fsm.ClusterID, voters []raftnode.Member, hellos []election.Hello) []nodestatus.MovedVoter {
	livesOn := func(h election.Hello) bool {
		return h.Leader.IsValid() || !h.ClusterID.IsZero() && h.ClusterID != cluster
	}
	if slices.ContainsFunc(hellos, livesOn) || len(findClones(hellos)) > 0 {
		return nil
	}
	var moved []nodestatus.MovedVoter
	running := 0
	for _, v := range voters {
		h, replied := slicesx.Find(hellos, func(h election.Hello) bool { return h.Node.ID == v.ID })
		if !replied {
			continue
		}
		running++
		if h.Node.Address != v.Address {
			moved = append(moved, nodestatus.MovedVoter{
				Name:       h.Node.Name,
				OldAddress: v.Address.String(),
				Address:    h.Node.Address.String(),
			})
		}
	}
	majority := len(voters)/2 + 1
	if running < majority || len(voters)-len(moved) >= majority {
		return nil
	}
	slices.SortFunc(moved, func(a, b nodestatus.MovedVoter) int { return cmp.Compare(a.Name, b.Name) })
	return moved
}
