package peerlink

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"
)

// failureTTL is how long a failed connection counts as evidence about a peer. A node redials a
// missing peer well within this time, so a lasting fault stays on record.
const failureTTL = 30 * time.Second

// A dialResult is the outcome of one connection.
type dialResult struct {
	err error // nil for success
	at  time.Time
}

func (r dialResult) isExpired() bool { return r.err != nil && time.Since(r.at) >= failureTTL }

// dialResults records the outcome of the last connection to each address. Only configured addresses
// are dialled, so the map stays small.
type dialResults struct {
	mu   sync.Mutex
	last map[netip.AddrPort]dialResult
}

// record stores the outcome of a connection; a nil err means success. identityChecked says whether
// the peer has also verified this node's cluster name and instance ID. A success without that check
// does not clear a recent refusal that was about the name or the ID.
func (d *dialResults) record(to netip.AddrPort, err error, identityChecked bool) {
	if errors.Is(err, context.Canceled) {
		return // the caller cancelled, which says nothing about the address
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.last[to]
	identityRefused := ReasonOf(before.err) > BadCertificate && !before.isExpired()
	if err == nil && !identityChecked && identityRefused {
		return
	}
	if d.last == nil {
		d.last = map[netip.AddrPort]dialResult{}
	}
	d.last[to] = dialResult{err: err, at: time.Now()}
}

// DialResults returns the outcome of this node's last connection to each address: nil for success,
// a *Refused, or a network error. It omits failures that are more than 30 seconds old.
func (l *Link) DialResults() map[netip.AddrPort]error {
	l.dialResults.mu.Lock()
	defer l.dialResults.mu.Unlock()
	results := map[netip.AddrPort]error{}
	for addr, r := range l.dialResults.last {
		if !r.isExpired() {
			results[addr] = r.err
		}
	}
	return results
}
