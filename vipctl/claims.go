package vipctl

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
)

const (
	// claimsEach is the time in which at most claimsMost claims to an address are reported. So ten thousand forged
	// claims a second become ten events a second.
	claimWindow        = time.Second
	maxClaimsPerWindow = 10
)

// Claims counts the claims of others to our addresses, and decides which ones to report. The zero value is ready to
// use. It belongs to one goroutine.
type Claims struct {
	counters map[netip.Addr]*claimCounter
}

type claimCounter struct {
	windowStart election.Instant // when the window began
	reported    int              // how many were reported in it
	unreported  int              // how many claims there were since the last report
}

// Heard adds so many claims to an address, and returns whether to report them now. count is the number of claims since
// the last report, including these.
func (c *Claims) Heard(now election.Instant, addr netip.Addr, n int) (count int, report bool) {
	if c.counters == nil {
		c.counters = map[netip.Addr]*claimCounter{}
	}
	counter := c.counters[addr]
	if counter == nil {
		counter = &claimCounter{windowStart: now}
		c.counters[addr] = counter
	}
	counter.unreported += n
	if now.Sub(counter.windowStart) >= claimWindow {
		counter.windowStart, counter.reported = now, 0
	}
	if counter.reported == maxClaimsPerWindow {
		return 0, false
	}
	counter.reported++
	count, counter.unreported = counter.unreported, 0
	return count, true
}

// Keep forgets all addresses for which keep returns false.
func (c *Claims) Keep(keep func(netip.Addr) bool) {
	for a := range c.counters {
		if !keep(a) {
			delete(c.counters, a)
		}
	}
}
