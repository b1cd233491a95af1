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
type pathQuery struct {
	addrs    map[netip.Addr]bool
	mu       sync.Mutex
	lengths  map[netip.Addr]int // of those that were heard
	complete syncx.Signal       // each address was heard
}

// PathLengths has the neighbours say again what they know (RFC 2918), until ctx ends, and returns how many ASes are in the path to each
// of these addresses. Those are missing of which no neighbour says anything: some routers tell an AS nothing that came from there.
func (s *Speaker) PathLengths(ctx context.Context, addrs []netip.Addr) map[netip.Addr]int {
	if len(addrs) == 0 {
		return nil
	}
	q := &pathQuery{addrs: slicesx.Set(addrs), lengths: map[netip.Addr]int{}, complete: syncx.NewSignal()}
	s.query.Store(q)
	defer s.query.CompareAndSwap(q, nil)
	requested := false
	for _, n := range s.sessions {
		if n.canRefresh() {
			n.refreshRequested.Notify()
			requested = true
		}
	}
	if !requested {
		return nil
	}
	select {
	case <-ctx.Done():
	case <-q.complete:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return maps.Clone(q.lengths)
}

// heard takes an UPDATE of a neighbour.
func (q *pathQuery) handleUpdate(update []byte) {
	length, addrs := parseUpdate(update)
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, a := range addrs {
		if q.addrs[a] && length > 0 {
			q.lengths[a] = min(length, cmp.Or(q.lengths[a], length))
		}
	}
	if len(q.lengths) == len(q.addrs) {
		q.complete.Notify()
	}
}

// readUpdate returns the single addresses that an UPDATE leads to, and the length of the path there, as far as the library understands it.
func parseUpdate(b []byte) (length int, addrs []netip.Addr) {
	defer func() { _ = recover() }() // whatever a router sends, it must not end this process
	u := &bgp.BGPUpdate{}
	_ = u.DecodeFromBytes(b) // what is wrong with the rest does not matter
	nlri := u.NLRI
	for _, a := range u.PathAttributes {
		switch a := a.(type) {
		case *bgp.PathAttributeAsPath:
			for _, p := range a.Value {
				length += p.ASLen()
			}
		case *bgp.PathAttributeMpReachNLRI:
			nlri = append(nlri, a.Value...)
		}
	}
	for _, r := range nlri {
		if p, ok := r.NLRI.(*bgp.IPAddrPrefix); ok && p.Prefix.IsSingleIP() {
			addrs = append(addrs, p.Prefix.Addr())
		}
	}
	return length, addrs
}

// cut splits off what begins with its own length, in so many octets.
func cutLengthPrefixed(b []byte, size int) (value, rest []byte, ok bool) {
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
