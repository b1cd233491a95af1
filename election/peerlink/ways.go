package peerlink

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"sync"
)

// ways records how the last connection to each address went. Only configured addresses are called, so there are few.
type dialResults struct {
	mu   sync.Mutex
	last map[netip.AddrPort]error
}

// note records the result of a connection; nil means success. greeted says whether the other side has also checked who this node
// is. Without that, a connection does not show whether cluster name and instance are right.
func (d *dialResults) record(to netip.AddrPort, err error, identityChecked bool) {
	if errors.Is(err, context.Canceled) {
		return // the caller gave up, which says nothing about the address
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

// Ways returns how the last connection from this node to each address went: nil for success, a *Refused, or an error of the
// network.
func (l *Link) Ways() map[netip.AddrPort]error {
	l.dialResults.mu.Lock()
	defer l.dialResults.mu.Unlock()
	return maps.Clone(l.dialResults.last)
}
