package bgp

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"net/netip"
	"sync"

	"github.com/osrg/gobgp/v4/pkg/packet/bgp"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A question is what neighbours are asked for once: how long the paths to some addresses are that they know.
type question struct {
	of    map[netip.Addr]bool
	mu    sync.Mutex
	paths map[netip.Addr]int // of those that were heard
	all   syncx.Signal       // each address was heard
}

// PathLengths has the neighbours say again what they know (RFC 2918), until ctx ends, and returns how many ASes are in the path to each
// of these addresses. Those are missing of which no neighbour says anything: some routers tell an AS nothing that came from there.
func (s *Speaker) PathLengths(ctx context.Context, of []netip.Addr) map[netip.Addr]int {
	if len(of) == 0 {
		return nil
	}
	q := &question{of: slicesx.Set(of), paths: map[netip.Addr]int{}, all: syncx.New()}
	s.asked.Store(q)
	defer s.asked.CompareAndSwap(q, nil)
	asked := false
	for _, n := range s.sessions {
		if n.refreshes() {
			n.ask.Send()
			asked = true
		}
	}
	if !asked {
		return nil
	}
	select {
	case <-ctx.Done():
	case <-q.all:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return maps.Clone(q.paths)
}

// heard takes an UPDATE of a neighbour.
func (q *question) heard(update []byte) {
	length, to := readUpdate(update)
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, a := range to {
		if q.of[a] && length > 0 {
			q.paths[a] = min(length, cmp.Or(q.paths[a], length))
		}
	}
	if len(q.paths) == len(q.of) {
		q.all.Send()
	}
}

// readUpdate returns the single addresses that an UPDATE leads to, and the length of the path there, as far as the library understands it.
func readUpdate(b []byte) (length int, to []netip.Addr) {
	defer func() { _ = recover() }() // whatever a router sends, it must not end this process
	u := &bgp.BGPUpdate{}
	_ = u.DecodeFromBytes(b) // what is wrong with the rest does not matter
	reached := u.NLRI
	for _, a := range u.PathAttributes {
		switch a := a.(type) {
		case *bgp.PathAttributeAsPath:
			for _, p := range a.Value {
				length += p.ASLen()
			}
		case *bgp.PathAttributeMpReachNLRI:
			reached = append(reached, a.Value...)
		}
	}
	for _, r := range reached {
		if p, ok := r.NLRI.(*bgp.IPAddrPrefix); ok && p.Prefix.IsSingleIP() {
			to = append(to, p.Prefix.Addr())
		}
	}
	return length, to
}

// cut splits off what begins with its own length, in so many octets.
func cut(b []byte, size int) (value, rest []byte, ok bool) {
	if len(b) < size {
		return nil, nil, false
	}
	n := int(b[0])
	if size == 2 {
		n = int(binary.BigEndian.Uint16(b))
	}
	b = b[size:]
	if len(b) < n {
		return nil, nil, false
	}
	return b[:n], b[n:], true
}
