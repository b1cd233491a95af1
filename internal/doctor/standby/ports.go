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
	turn      int // the position among the tests of the pair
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

// isOneWay reports whether the port is blocked on the standby, but not on the owner. Two resets prove
// nothing, because both firewalls may have sent them.
func (t *portTest) isOneWay() bool {
	return t.isBlocked(forward) && !t.isBlocked(reverse) && t.results[forward].Outcome != t.results[reverse].Outcome
}

// testAddr returns the own address of h that stands in for a VIP, or the zero value if there is none.
// Firewall rules often depend on the interface and on the address family, so both must be those of the VIP.
func (h *host) testAddr(v *vip) netip.Addr {
	candidates := slicesx.Filter(h.ownAddresses, func(own netip.Prefix) bool { return own.Contains(v.addr) })
	switch {
	case len(candidates) > 0:
	case v.usesBGP: // the clients arrive through whichever interface the routers choose
		candidates = []netip.Prefix{netip.PrefixFrom(h.nodeAddress, h.nodeAddress.BitLen())}
	default:
		candidates = h.Addresses[h.interfaceOf[v.addr.String()]]
	}
	var addr netip.Addr
	for _, own := range candidates {
		if own.Addr().Is4() == v.addr.Is4() && (!addr.IsValid() || own.Addr() == h.nodeAddress) {
			addr = own.Addr()
		}
	}
	return addr
}

// planPortTests returns up to doctor.MaxPortTests tests. If there are more service ports, it takes turns
// between the pairs, so that a standby whose firewall blocks every port is found.
func (c *comparison) planPortTests(pairs []*pair) (tests []*portTest) {
	byKey := map[testKey]*portTest{}
	for _, p := range pairs {
		before := len(tests)
		for _, e := range p.endpoints {
			key := testKey{p.owner.testAddr(e.vip), p.standby.testAddr(e.vip), e.Port()}
			if !key.ownerAddr.IsValid() || !key.standbyAddr.IsValid() {
				c.omit(p.standby, fmt.Sprintf("its firewall was not tested for %s, because the test needs an own address of "+
					"that family on the VIP's interface of both %s and %s", e, p.owner.name, p.standby.name), e.Port())
				continue
			}
			if byKey[key] == nil {
				byKey[key] = &portTest{testKey: key, pair: p, turn: len(tests) - before}
				tests = append(tests, byKey[key])
			}
			byKey[key].endpoints = append(byKey[key].endpoints, e)
		}
	}
	slices.SortStableFunc(tests, func(a, b *portTest) int { return cmp.Compare(a.turn, b.turn) })
	n := min(len(tests), doctor.MaxPortTests)
	for _, skipped := range slicesx.GroupBy(tests[n:], func(t *portTest) *host { return t.pair.standby }) {
		ports := portsOf(endpointsOf(skipped))
		c.omit(skipped[0].pair.standby, fmt.Sprintf("its firewall was not tested for %s, because a run makes at most %d tests",
			doctor.DescribePorts(ports), doctor.MaxPortTests), ports...)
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
			c.omit(t.pair.standby, fmt.Sprintf("the test from %s to %s has no result%s", from.name, syn.To, cause), t.port)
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
	blocked = c.recordSYNs(blocked, reverse, c.ask(queries))
	oneWay := slicesx.Filter(blocked, (*portTest).isOneWay)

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
	endpoints := endpointsOf(tests)
	first, ports := tests[0], doctor.DescribePorts(portsOf(endpoints))
	owner, standby, result := first.pair.owner.name, first.pair.standby.name, first.results[forward]
	observed := "get no reply"
	switch result.Outcome {
	case doctor.SYNRejected:
		observed = "are rejected with an ICMP error (" + result.Error + ")"
	case doctor.SYNRefused:
		observed = "are reset although " + standby + " listens there"
	}
	c.report(first.pair, doctor.ServiceGap{
		Message: fmt.Sprintf("connections from %s to %s of %s (%s) %s, but those in the other direction are not blocked",
			owner, ports, standby, first.standbyAddr, observed),
		Advice: fmt.Sprintf("compare the firewalls of %s and %s, and any between them; allow %s on %[2]s for the clients",
			owner, standby, ports),
		NoReply: result.Outcome == doctor.SYNUnanswered,
	}, endpoints...)
}

func endpointsOf(tests []*portTest) (endpoints []endpoint) {
	for _, t := range tests {
		endpoints = append(endpoints, t.endpoints...)
	}
	return endpoints
}

// portsOf returns the distinct ports of the endpoints in ascending order.
func portsOf(endpoints []endpoint) []uint16 {
	ports := slicesx.Map(endpoints, endpoint.Port)
	slices.Sort(ports)
	return slices.Compact(ports)
}
