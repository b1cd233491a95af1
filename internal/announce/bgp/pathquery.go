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

// A pathQuery collects the AS path lengths that neighbors report for a set of addresses during one
// PathLengths call.
type pathQuery struct {
	addrs    map[netip.Addr]bool
	mu       sync.Mutex
	lengths  map[netip.Addr]int // shortest AS path received so far, by address
	complete syncx.Signal       // signalled once every address has a result
}

// PathLengths requests a route refresh (RFC 2918) from the neighbors and returns the shortest AS
// path length reported for each address. It waits until every address has a result or ctx is done.
// Addresses that no neighbor reports are omitted; some routers never send a route back to the AS
// that originated it.
func (s *Speaker) PathLengths(ctx context.Context, addrs []netip.Addr) map[netip.Addr]int {
	if len(addrs) == 0 {
		return nil
	}
	q := &pathQuery{addrs: slicesx.Set(addrs), lengths: map[netip.Addr]int{}, complete: syncx.NewSignal()}
	s.query.Store(q)
	defer s.query.CompareAndSwap(q, nil)
	requested := false
	for _, sess := range s.sessions {
		if sess.canRefresh() {
			sess.refreshRequested.Notify()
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

// handleUpdate records the path lengths in a neighbor's UPDATE message.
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

// parseUpdate returns the AS path length and the host routes in an UPDATE message, as far as gobgp
// can decode it.
func parseUpdate(b []byte) (length int, addrs []netip.Addr) {
	defer func() { _ = recover() }() // a malformed message must not crash the process
	u := &bgp.BGPUpdate{}
	_ = u.DecodeFromBytes(b) // use the decoded part, even if the rest is malformed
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

// cutLengthPrefixed splits off a value that is preceded by a length field of size octets (1 or 2).
// It returns false if b is too short.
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
