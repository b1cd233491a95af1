package vipctl

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
)

const (
	// At most maxClaimsPerWindow claims (ARP or Neighbor Advertisements from another host for a
	// VIP) are reported per address in each claimWindow. 10,000 forged claims per second thus cause
	// only ten events per second.
	claimWindow        = time.Second
	maxClaimsPerWindow = 10
)

// A ConflictReportLimiter counts claims by other hosts to this host's VIPs (see ParseConflict) and
// rate-limits how often they are reported. The zero value is ready to use. It is not safe for
// concurrent use.
type ConflictReportLimiter struct {
	counters map[netip.Addr]*claimCounter
}

type claimCounter struct {
	windowStart election.Instant // start of the current window
	reported    int              // reports in the current window
	unreported  int              // claims since the last report
}

// Record records n frames in which another host claimed addr, and returns whether the caller should
// report them now. If so, count is the number of such claims since the last report, including these
// n.
func (l *ConflictReportLimiter) Record(now election.Instant, addr netip.Addr, n int) (count int, report bool) {
	if l.counters == nil {
		l.counters = map[netip.Addr]*claimCounter{}
	}
	counter := l.counters[addr]
	if counter == nil {
		counter = &claimCounter{windowStart: now}
		l.counters[addr] = counter
	}
	counter.unreported += n
	if now.Sub(counter.windowStart) >= claimWindow {
		counter.windowStart = now
		counter.reported = 0
	}
	if counter.reported == maxClaimsPerWindow {
		return 0, false
	}
	counter.reported++
	count = counter.unreported
	counter.unreported = 0
	return count, true
}

// Keep discards the counters of all addresses for which keep returns false.
func (l *ConflictReportLimiter) Keep(keep func(netip.Addr) bool) {
	for a := range l.counters {
		if !keep(a) {
			delete(l.counters, a)
		}
	}
}
