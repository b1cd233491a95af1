package interop

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// plainRow is a row of version 3, IPv4, multicast, for what the matrix leaves as it is by default.
func plainRow(m mode, number int, change func(*virtual)) *row {
	r := &row{peer: keepalivedKind, mode: m, version: 3, cells: map[scenario]result{}}
	r.virtual = makeVirtual(r, number)
	change(&r.virtual)
	return r
}

// TestOutrankedHold checks that a cluster configured to keep its VIPs when outranked does so next
// to a keepalived with a higher priority. Both hosts then serve the VIPs, as configured, and the
// cluster reports that.
func TestOutrankedHold(t *testing.T) {
	tier.Long(t)
	t.Parallel() // it waits most of the time
	try(t, outrankedHold)
}

func outrankedHold(t *testing.T) *network {
	r := plainRow(cluster, 0, func(v *virtual) { v.outranked = "hold" })
	n := assemble(t, keepalivedKind, cluster, []*row{r}, longLease)
	must.Do(t, n.ours.start(t.Context()))
	n.begin(theyAreActive)
	n.await(n.rows, n.us(), "our side comes up", lab.Now(), startLimit)
	from := lab.Now()
	n.sayAll(n.rows, highPriority, nil)
	until(t, "keepalived advertises", longestDown+grace, func() bool {
		return len(n.speakers(r.virtual, n.them(), from, lab.Now())) > 0
	})
	pause(longestDown)
	n.undisturbed(r, r.virtual, from)
	until(t, "a node names the router that outranks it", 0, func() bool {
		return slices.ContainsFunc(n.ours.nodes, func(node *node) bool {
			var s lab.Status
			namesPeer := func(v lab.StatusVIP) bool { return strings.Contains(v.Problem, n.host.IPv4.String()) }
			return lab.GetJSON(t.Context(), node.socket, "/v1/status", &s) == nil &&
				slices.ContainsFunc(s.VIPs, namesPeer)
		})
	})
	if two := longest(n.wire.answersBetween(r.virtual.addresses[0].Addr(), from, lab.Now()),
		twoAnswer); two < longestDown/2 {
		n.fail(r, "two hosts answered for %v, and both should all the time", two)
	}
	gone := lab.Now()
	must.Do(t, n.peer.quit())
	n.await(n.rows, n.us(), "we alone are Active in the end", gone, longestDown+grace)
	return n
}

// TestPreempt checks that a standalone VRRP router that joins a keepalived with a lower priority
// does not preempt it before the configured time.
func TestPreempt(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	try(t, preempt)
}

func preempt(t *testing.T) *network {
	const delay = 3 * time.Second
	never := plainRow(alone, 0, func(v *virtual) { v.preempt = "false" })
	later := plainRow(alone, 1, func(v *virtual) { v.preempt = delay.String() })
	n := assemble(t, keepalivedKind, alone, []*row{never, later}, 0)
	n.begin(theyAreActive)
	n.sayAll(n.rows, lowPriority, nil)
	n.await(n.rows, n.them(), "keepalived comes up", lab.Now(), longestDown+grace)
	from := lab.Now()
	must.Do(t, n.ours.start(t.Context()))
	took := n.await([]*row{later}, n.us(), "we take over after the delay", from, delay+longestDown+grace)
	if took[later] < delay { // also if keepalived stalls for longer than our down timer
		n.fail(later, "we answered %v after we started, but the delay is %v", took[later], delay)
	}
	two := n.oneAtATime(n.rows, from, anInterval)
	t.Logf("with preempt: %v we answered after %v; two hosts answered for at most %v", delay, took[later], two)
	pause(longestDown)
	n.onlyActive([]*row{never}, n.them(), from, lab.Now())
	gone := lab.Now()
	must.Do(t, n.peer.quit())
	n.await(n.rows, n.us(), "we are Active in the end", gone, longestDown+grace)
	return n
}
