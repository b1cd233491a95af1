package keepalived

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vrrpcompat"
)

// keepalived derives two delays from advert_int: how long an owner may be silent, and how long a
// preferred node waits before it takes a VIP back. A standalone router does the same. A cluster
// needs a setting for each, which this file chooses.

// setTiming sets the lease in c, and adjusts the advert intervals and preempt delays of the groups.
func (t *translation) setTiming(c *config.Config) {
	c.Lease = t.chooseLease()
	c.Renew = config.AdvisedRenew(c.Lease)
	for _, g := range t.groups {
		t.lengthenAdvertInterval(g, c.ServeTime())
	}
	t.addFailbackWait()
	for _, n := range t.nodes {
		for _, s := range n.global.startupDelays {
			t.reportStartupDelay(s)
		}
	}
}

// downTime returns how long keepalived waits without an advert before it takes over, apart from the
// skew time.
func (in *instance) downTime() time.Duration { return vrrpcompat.DownAdverts * in.Interval }

// chooseLease returns the lease that tolerates the same pauses of an owner as keepalived did. All
// groups share it, so it follows the shortest advert interval in any file.
func (t *translation) chooseLease() time.Duration {
	var instances []*instance
	for _, g := range t.groups {
		instances = append(instances, g.origin.instances...)
	}
	in := slices.MinFunc(instances, func(a, b *instance) int { return cmp.Compare(a.Interval, b.Interval) })
	lease := min(max(in.downTime(), config.DefaultLease), config.MaxLease)
	if lease != in.downTime() {
		t.addFinding(cmp.Or(in.byKeyword["advert_int"], in.stmt).pos, Changed, "advert_int",
			"keepalived failed over after about %s, but the lease is %s, because an imported lease is %s to %s; see "+
				"docs/failover.md#choosing-the-lease", config.FormatDuration(in.downTime()),
			config.FormatDuration(lease), config.FormatDuration(config.DefaultLease),
			config.FormatDuration(config.MaxLease))
	}
	return lease
}

// lengthenAdvertInterval raises the advert interval of g to the minimum that the lease allows.
func (t *translation) lengthenAdvertInterval(g *group, serveTime time.Duration) {
	minInterval := config.MinAdvertInterval(vrrpcompat.Version(g.VRRP.Version), serveTime)
	if g.VRRP.ID == 0 || g.VRRP.Interval >= minInterval {
		return
	}
	t.report(g.origin.first().stmt, Changed, "vrrp.interval is %s instead of %s, so that an external backup router "+
		"does not take over before the lease has expired",
		config.FormatDuration(minInterval), config.FormatDuration(g.VRRP.Interval))
	g.VRRP.Interval = minInterval
}

// addFailbackWait adds keepalived's down time to the delay of each group that preempts. Services
// rely on that wait to finish starting. Groups that move together need the same delay, and get the
// longest, because a sync group waits for all of its members.
func (t *translation) addFailbackWait() {
	roots := t.buildDocument().AffinityRoots()
	waitByRoot := map[int]time.Duration{}
	for i, g := range t.groups {
		for _, in := range g.origin.instances {
			waitByRoot[roots[i]] = max(waitByRoot[roots[i]], in.downTime())
		}
	}
	for i, g := range t.groups {
		if g.Preempt.Yes {
			g.Preempt.Delay += waitByRoot[roots[i]]
		}
	}
}

// reportStartupDelay reports a statement by which keepalived leaves the VIPs alone for a while after its start.
func (t *translation) reportStartupDelay(s *statement) {
	delay, err := time.ParseDuration(s.arg(0) + "s")
	if err != nil || delay <= 0 { // keepalived has no delay either
		return
	}
	const text = "a node that has just started can take a VIP at once. "
	g, preempts := slicesx.Find(t.groups, func(g *group) bool { return g.Preempt.Yes })
	if !preempts {
		t.report(s, Lost, text+"If its service needs time, add a health check for the service")
		return
	}
	closest := fsm.Preempt{Yes: true, Delay: g.Preempt.Delay + delay}
	t.report(s, Lost, text+"For a failback, `preempt: %s` in %s comes closest, and likewise in other groups; "+
		"it also delays the return of a node whose health check has recovered", config.FormatPreempt(closest), g.Name)
}
