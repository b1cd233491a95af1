package lab

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// A Verdict summarises what the observers recorded in a time window.
type Verdict struct {
	From   Instant       `json:"from"`
	To     Instant       `json:"to"`
	Outage time.Duration `json:"outage_ns"` // longest time without an ARP reply
	// Longest time without a neighbour discovery reply; 0 without IPv6.
	Outage6 time.Duration `json:"outage6_ns"`
	// Longest time without a reply to the client.
	ClientOutage time.Duration `json:"client_outage_ns"`
	// Total time with two owners, in either address family.
	TwoOwners time.Duration `json:"two_owners_ns"`
	Overlaps  []Span        `json:"overlaps"` // the spans with two owners
	Owners    []string      `json:"owners"`   // the hosts that replied, in order
	// Whether keepalived sent an advert or held a VIP.
	KeepalivedActive bool `json:"keepalived_left"`
	// Longest time in which the probe sent no request.
	ProbeGap time.Duration `json:"longest_unasked_ns"`
}

// Judge evaluates everything recorded in [from, to]. It returns an error if an observer has failed,
// because the absence of records would then prove nothing.
func (c *Cluster) Judge(from, to Instant) (Verdict, error) {
	v := Verdict{From: from, To: to}
	traces := func(probes []*Probe) (out []Trace) {
		for _, p := range probes {
			out = append(out, p.TraceBetween(from, to))
		}
		return out
	}
	t4 := traces(c.Probes4)
	t6 := traces(c.Probes6)
	v.Outage = Outage(t4[0].Replies, from, to).Length()
	v.Owners = Owners(t4[0].Replies, from, to)
	v.ProbeGap = LongestProbeGap(t4[0], from, to).Length()
	v.Overlaps = Overlaps(t4)
	if len(t6) > 0 {
		v.Outage6 = Outage(t6[0].Replies, from, to).Length()
		v.Overlaps = union(append(v.Overlaps, Overlaps(t6)...))
	}
	v.TwoOwners = TotalLength(v.Overlaps)
	v.ClientOutage = Outage(c.Client.TraceBetween(from, to).Replies, from, to).Length()
	if c.keepalivedHost != nil {
		v.KeepalivedActive = c.Watches[c.keepalivedHost.Name].WasActive(from, to)
	}
	return v, c.observersErr()
}

func (c *Cluster) observersErr() error {
	var errs []error
	for _, p := range append(slices.Clone(c.Probes4), c.Probes6...) {
		errs = append(errs, p.Err())
	}
	for _, w := range c.Watches {
		errs = append(errs, w.Err())
	}
	if c.Keepalived != nil && !c.Keepalived.Running() {
		errs = append(errs, fmt.Errorf("keepalived exited unexpectedly: %w; its log is %s",
			c.Keepalived.Wait(0), c.Keepalived.Log))
	}
	return errors.Join(errs...)
}
