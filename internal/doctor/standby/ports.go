package standby

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A portTest compares how the owner and a standby treat each other's SYNs to a service port. A firewall
// may admit only the clients, so a port counts as blocked on the standby only if it is open on the owner.
type portTest struct {
	testKey
	pair      *pair
	endpoints []endpoint
	results   [2]doctor.SYNResult // by direction
}

type testKey struct {
	ownerAddr, standbyAddr netip.Addr
	port                   uint16
}

// A direction is that of a SYN.
type direction int

const (
	forward direction = iota // from the owner to the standby
	reverse
)

// leg returns the sender, the receiver and the SYN of one direction.
func (t *portTest) leg(d direction) (from, to *host, syn doctor.SYN) {
	if d == forward {
		return t.pair.owner, t.pair.standby, doctor.SYN{From: t.ownerAddr, To: netip.AddrPortFrom(t.standbyAddr, t.port)}
	}
	return t.pair.standby, t.pair.owner, doctor.SYN{From: t.standbyAddr, To: netip.AddrPortFrom(t.ownerAddr, t.port)}
}

// isBlocked reports whether something has kept the SYN of one direction from the receiver's TCP stack.
func (t *portTest) isBlocked(d direction) bool {
	switch t.results[d].Outcome {
	case doctor.SYNUnanswered, doctor.SYNRejected:
		return true
	case doctor.SYNRefused: // normal if the service listens only on the VIP
		_, to, syn := t.leg(d)
		return to.listeners.Accepts(syn.To)
	}
	return false
}

// testAddrs returns the addresses between which the ports of a VIP are tested. Firewall rules often
// depend on the interface and the address family, so it prefers addresses in the subnet of the VIP.
func (p *pair) testAddrs(vip netip.Addr) (owner, standby netip.Addr) {
	owner, standby = p.owner.addrNear(vip), p.standby.addrNear(vip)
	if owner.IsValid() && standby.IsValid() {
		return owner, standby
	}
	return p.owner.nodeAddress, p.standby.nodeAddress
}

// addrNear returns an own address of h in the subnet of vip, or the zero value.
func (h *host) addrNear(vip netip.Addr) (near netip.Addr) {
	for _, own := range h.Addresses {
		if own.Contains(vip) && (!near.IsValid() || own.Addr() == h.nodeAddress) {
			near = own.Addr()
		}
	}
	return near
}

// planPortTests returns up to doctor.MaxPortTests tests. If there are more service ports, it takes turns
// between the pairs, so that a standby whose firewall blocks every port is found.
func (c *comparison) planPortTests(pairs []*pair) (tests []*portTest) {
	byKey := map[testKey]*portTest{}
	turn := map[*portTest]int{}
	for _, p := range pairs {
		before := len(tests)
		for _, e := range p.endpoints {
			key := testKey{port: e.Port()}
			key.ownerAddr, key.standbyAddr = p.testAddrs(e.Addr())
			if byKey[key] == nil {
				byKey[key] = &portTest{testKey: key, pair: p}
				turn[byKey[key]] = len(tests) - before
				tests = append(tests, byKey[key])
			}
			byKey[key].endpoints = append(byKey[key].endpoints, e)
		}
	}
	slices.SortStableFunc(tests, func(a, b *portTest) int { return cmp.Compare(turn[a], turn[b]) })
	n := min(len(tests), doctor.MaxPortTests)
	tooMany := fmt.Sprintf("not all of its ports were tested, because one run sends SYNs to at most %d", doctor.MaxPortTests)
	for _, t := range tests[n:] {
		c.omit(t.pair.standby, tooMany, t.port)
	}
	return tests[:n]
}

// addSYNs adds the SYNs of one direction to the queries of their senders.
func addSYNs(queries map[string]doctor.ServiceQuery, tests []*portTest, d direction) {
	for _, t := range tests {
		from, _, syn := t.leg(d)
		q := queries[from.instance]
		q.SYNs = append(q.SYNs, syn)
		queries[from.instance] = q
	}
}

// recordSYNs stores the results of the SYNs that addSYNs has requested, and returns the tests that have one.
func (c *comparison) recordSYNs(tests []*portTest, d direction, answers map[string]doctor.ServiceAnswer) (done []*portTest) {
	next := map[*host]int{}
	for _, t := range tests {
		from, _, syn := t.leg(d)
		answer := answers[from.instance]
		if i := next[from]; i < len(answer.SYNs) {
			t.results[d] = answer.SYNs[i]
		}
		next[from]++
		if t.results[d].Outcome == "" {
			cause := humanize.Prefixed(": ", cmp.Or(answer.Problem, t.results[d].Error))
			c.omit(t.pair.standby, fmt.Sprintf("%s could not send a SYN to %s%s", from.name, syn.To, cause), t.port)
			continue
		}
		done = append(done, t)
	}
	return done
}

// comparePorts takes the answers with the forward results, tests the blocked ports in the reverse
// direction, and reports those that are open there.
func (c *comparison) comparePorts(tests []*portTest, answers map[string]doctor.ServiceAnswer) {
	tests = c.recordSYNs(tests, forward, answers)
	blocked := slicesx.Filter(tests, func(t *portTest) bool { return t.isBlocked(forward) })
	queries := map[string]doctor.ServiceQuery{}
	addSYNs(queries, blocked, reverse)
	blocked = c.recordSYNs(blocked, reverse, c.askSome(queries))
	oneWay := slicesx.Filter(blocked, func(t *portTest) bool { return !t.isBlocked(reverse) })

	type observation struct {
		ownerAddr, standbyAddr netip.Addr
		result                 doctor.SYNResult
	}
	observationOf := func(t *portTest) observation { return observation{t.ownerAddr, t.standbyAddr, t.results[forward]} }
	for _, same := range slicesx.GroupBy(oneWay, observationOf) {
		c.reportBlocked(same)
	}
}

// reportBlocked reports ports that a standby blocks in the same way. Hooks rarely open a firewall, so
// they are no excuse.
func (c *comparison) reportBlocked(tests []*portTest) {
	var endpoints []endpoint
	for _, t := range tests {
		endpoints = append(endpoints, t.endpoints...)
	}
	first, ports := tests[0], doctor.DescribePorts(portsOf(endpoints))
	owner, standby, result := first.pair.owner.name, first.pair.standby.name, first.results[forward]
	observed := "get no reply"
	if result.Outcome != doctor.SYNUnanswered {
		observed = fmt.Sprintf("fail with %q", result.Error)
	}
	if result.Outcome == doctor.SYNRefused {
		observed += " although " + standby + " listens there"
	}
	c.report(first.pair, doctor.ServiceGap{
		Message: fmt.Sprintf("connections from %s to %s of %s (%s) %s, but those in the other direction are not blocked",
			owner, ports, standby, first.standbyAddr, observed),
		Advice: fmt.Sprintf("compare the firewalls of %s and %s, and any between them; allow %s on %[2]s for the clients",
			owner, standby, ports),
		NoReply: result.Outcome == doctor.SYNUnanswered,
	}, endpoints...)
}

// portsOf returns the distinct ports of the endpoints in ascending order.
func portsOf(endpoints []endpoint) []uint16 {
	ports := slicesx.Map(endpoints, endpoint.Port)
	slices.Sort(ports)
	return slices.Compact(ports)
}
