package sim

import (
	"fmt"
	"testing"
	"time"
)

// reportedLoss is the packet loss from which the status has a finding.
const reportedLoss = 0.1

// firstBlame runs the cluster for d, or until a running host holds something against its LAN or against a
// link to another node, which it returns.
func (c *Chaos) firstBlame(d time.Duration) string {
	for end := c.now + d; c.now < end; {
		c.Run(100 * time.Millisecond)
		for _, h := range c.hosts {
			if !h.isRunning() || h.isSharedWitness() {
				continue
			}
			status := h.agent.Core().Status(h.clock())
			if len(status.VIPs) == 0 {
				continue // the process has just started
			}
			if complaint := lanComplaint(h, false); complaint != "" {
				return fmt.Sprintf("n%d reports %q", h.i+1, complaint)
			}
			for _, m := range status.Members {
				if m.Link != nil && max(m.Link.LossIn, m.Link.LossOut) >= reportedLoss {
					return fmt.Sprintf("n%d reports the link %+v to %s", h.i+1, *m.Link, m.Name)
				}
			}
		}
	}
	return ""
}

// singleFaults each affect one host once, for the given time, and break no link.
var singleFaults = []struct {
	name      string
	durations []time.Duration
	inject    func(c *Chaos, h *host, d time.Duration)
}{
	{
		"a crash", []time.Duration{time.Second, 5 * time.Second, 8 * time.Second, 40 * time.Second},
		func(_ *Chaos, h *host, d time.Duration) { h.restart(d) },
	},
	{
		"a firewall reload", []time.Duration{100 * time.Millisecond, 400 * time.Millisecond, time.Second},
		func(c *Chaos, h *host, d time.Duration) {
			for _, o := range c.hosts {
				c.block(o.i, h.i)
			}
			c.after(d, c.healNetwork)
		},
	},
}

// Whatever the lease, one interruption or one crash must not be blamed on a LAN or a link.
func TestSingleFaultBlamesNoLink(t *testing.T) {
	leases := []time.Duration{250 * time.Millisecond, time.Second, 3 * time.Second, 6 * time.Second, 30 * time.Second}
	fixedRuns(t, 4*len(leases)*scaledRuns(20), func(seed uint64, trace bool) *Chaos {
		n := int(seed)
		s := pauseSetup{lease: leases[n%len(leases)], isPair: n/len(leases)%4 < 3, renew: 250 * time.Millisecond}
		s.renew = min(s.renew, s.lease/4)
		c := s.start(seed, trace)
		defer c.Close()
		fault := singleFaults[n/len(leases)%2]
		h := c.hosts[c.rng.IntN(2)]
		d := fault.durations[c.rng.IntN(len(fault.durations))] + c.jitter(0, 300*time.Millisecond)
		fault.inject(c, h, d)
		if got := c.firstBlame(d + s.lease + 10*time.Second); got != "" {
			c.violatef("%+v: after %s of %v on n%d, %s, want no blame", s, fault.name, d, h.i+1, got)
		}
		return c
	})
}
