package peerlink

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"sync"
)

// dialResults records the outcome of the last connection to each address. Only configured addresses
// are dialled, so the map stays small.
type dialResults struct {
	mu   sync.Mutex
	last map[netip.AddrPort]error
}

// record stores the outcome of a connection; a nil err means success. identityChecked says whether
// the peer has also verified this node's cluster name and instance ID. A success without that check
// does not clear an earlier refusal that was about the name or the ID.
func (d *dialResults) record(to netip.AddrPort, err error, identityChecked bool) {
	if errors.Is(err, context.Canceled) {
		return // the caller cancelled, which says nothing about the address
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if before := ReasonOf(d.last[to]); err == nil && !identityChecked && before > BadCertificate {
		return
	}
	if d.last == nil {
		d.last = map[netip.AddrPort]error{}
	}
	d.last[to] = err
}

// DialResults returns the outcome of this node's last connection to each address: nil for success,
// a *Refused, or a network error.
func (l *Link) DialResults() map[netip.AddrPort]error {
	l.dialResults.mu.Lock()
	defer l.dialResults.mu.Unlock()
	return maps.Clone(l.dialResults.last)
}
