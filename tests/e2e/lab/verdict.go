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
	// The part of TwoOwners in which both owners were nodes of the cluster, and not keepalived.
	TwoNodes time.Duration `json:"two_nodes_ns"`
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
	if len(t6) > 0 {
		v.Outage6 = Outage(t6[0].Replies, from, to).Length()
	}
	v.Overlaps = overlapsInEither(t4, t6)
	v.TwoOwners = TotalLength(v.Overlaps)
	v.TwoNodes = v.TwoOwners
	v.ClientOutage = Outage(c.Client.TraceBetween(from, to).Replies, from, to).Length()
	if c.keepalivedHost != nil {
		name := c.keepalivedHost.Name
		v.KeepalivedActive = c.Watches[name].WasActive(from, to)
		if v.TwoOwners > 0 {
			v.TwoNodes = TotalLength(overlapsInEither(withoutHost(t4, name), withoutHost(t6, name)))
		}
	}
	return v, c.observersErr()
}

// overlapsInEither returns the spans with two owners of the IPv4 VIP or of the IPv6 VIP.
func overlapsInEither(t4, t6 []Trace) []Span {
	return union(append(Overlaps(t4), Overlaps(t6)...))
}

// withoutHost returns copies of the traces that lack the replies of the named host.
func withoutHost(traces []Trace, name string) []Trace {
	traces = slices.Clone(traces)
	for i, t := range traces {
		traces[i].Replies = slices.DeleteFunc(slices.Clone(t.Replies), func(r Reply) bool { return r.Host == name })
	}
	return traces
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
