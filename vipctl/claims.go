package vipctl

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
)

const (
	// claimsEach is the time in which at most claimsMost claims to an address are reported. So ten thousand forged
	// claims a second become ten events a second.
	claimsEach = time.Second
	claimsMost = 10
)

// Claims counts the claims of others to our addresses, and decides which ones to report. The zero value is ready to
// use. It belongs to one goroutine.
type Claims struct {
	of map[netip.Addr]*claimed
}

type claimed struct {
	since  election.Instant // when the window began
	told   int              // how many were reported in it
	silent int              // how many claims there were since the last report
}

// Heard adds so many claims to an address, and returns whether to report them now. count is the number of claims since
// the last report, including these.
func (c *Claims) Heard(now election.Instant, addr netip.Addr, n int) (count int, tell bool) {
	if c.of == nil {
		c.of = map[netip.Addr]*claimed{}
	}
	a := c.of[addr]
	if a == nil {
		a = &claimed{since: now}
		c.of[addr] = a
	}
	a.silent += n
	if now.Sub(a.since) >= claimsEach {
		a.since, a.told = now, 0
	}
	if a.told == claimsMost {
		return 0, false
	}
	a.told++
	count, a.silent = a.silent, 0
	return count, true
}

// Keep forgets all addresses for which keep returns false.
func (c *Claims) Keep(keep func(netip.Addr) bool) {
	for a := range c.of {
		if !keep(a) {
			delete(c.of, a)
		}
	}
}
