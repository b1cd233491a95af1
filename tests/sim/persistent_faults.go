package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

const (
	persistentSettleTime = 8 * time.Second
	persistentWatchTime  = 26 * time.Second
	// maxPersistentMoves is the maximum number of owner changes per group during
	// persistentWatchTime. It allows for retrying two failing nodes with a backoff that doubles
	// each time.
	maxPersistentMoves = 14
)

// RunPersistentFaults runs a simulation in which up to three faults begin at the same instant and
// never end, and nothing else fails. The cluster must converge and serve every group that some node
// can serve.
func RunPersistentFaults(seed uint64, trace bool) *Chaos {
	r := rand.New(rand.NewPCG(seed, 6))
	env := FaultFreeEnv(3 + 2*(r.IntN(3)/2))
	lease := []time.Duration{100, 250}[r.IntN(2)] * time.Millisecond
	env.Leases = []time.Duration{lease}
	env.ProbeTime = 20 * time.Millisecond
	c := &Chaos{World: New(env, seed), lease: lease}
	defer c.Close()
	pr := newPlacementRun(c, seed, false)
	c.monitor.tracing = trace
	c.monitor.brief = true
	pr.traceDocument(c.env.Document)
	c.Run(4 * time.Second)
	f := &persistentFaults{placementRun: pr, rand: r}
	for range 1 + r.IntN(3) {
		f.addFault()
	}
	c.Run(persistentSettleTime)
	clear(pr.moves)
	downtime := map[string]time.Duration{}
	const step = 20 * time.Millisecond
	for at := time.Duration(0); at < persistentWatchTime && len(c.monitor.violations) == 0; at += step {
		c.Run(step)
		for _, g := range c.env.Document.Groups {
			if c.Holder(c.addrIndex(g.Addrs()[0])) == nil {
				downtime[g.Name] += step
			}
		}
	}
	for _, g := range c.env.Document.Groups {
		if n := pr.moves[g.Name]; n > maxPersistentMoves {
			c.violatef("group %s changed its owner %d times in %v, want at most %d; persistent faults: %q",
				g.Name, n, persistentWatchTime, maxPersistentMoves, f.descriptions)
		}
		if d := downtime[g.Name]; d > 4*time.Second && f.canServe(g) {
			c.violatef("group %s was down for %v of %v although a node can serve it, want at most 4s; persistent faults: %q",
				g.Name, d, persistentWatchTime, f.descriptions)
		}
	}
	return c
}

// persistentFaults tracks the faults injected by RunPersistentFaults.
type persistentFaults struct {
	*placementRun
	rand         *rand.Rand
	descriptions []string
	faulty       map[*host]bool // hosts that are ineligible or partitioned
}

func (f *persistentFaults) addFault() {
	if f.faulty == nil {
		f.faulty = map[*host]bool{}
	}
	h := f.hosts[f.rand.IntN(len(f.hosts))]
	o := f.hosts[(h.i+1+f.rand.IntN(len(f.hosts)-1))%len(f.hosts)]
	record := func(format string, args ...any) {
		what := fmt.Sprintf(format, args...)
		f.descriptions = append(f.descriptions, what)
		f.tracef("PERSISTENT FAULT %s", what)
	}
	switch f.rand.IntN(12) {
	case 0:
		record("n%d does not reach n%d", h.i+1, o.i+1)
		f.block(h.i, o.i)
		f.faulty[h] = true
	case 1:
		record("datagrams of n%d do not reach n%d", h.i+1, o.i+1)
		f.net.datagramsBlocked[h.i][o.i] = true
		f.faulty[h] = true
	case 2:
		record("n%d receives no datagrams", h.i+1)
		for i := range f.hosts {
			f.net.datagramsBlocked[i][h.i] = i != h.i
		}
		f.faulty[h] = true
	case 3:
		record("n%d is dead", h.i+1)
		h.kill()
		f.faulty[h] = true
	case 4:
		record("n%d requests a lease that is too long", h.i+1)
		h.lease = 3 * f.lease
		h.restart(time.Millisecond)
		f.faulty[h] = true
	case 5:
		record("the kernel of n%d refuses addresses", h.i+1)
		h.rejectsAddresses = true
		h.restart(time.Millisecond)
		f.faulty[h] = true
	case 6:
		record("n%d has no carrier", h.i+1)
		h.setCarrier(false)
		f.faulty[h] = true
	case 7:
		record("n%d is frozen", h.i+1)
		h.freeze()
		f.faulty[h] = true
	case 8:
		what := checkNames[f.rand.IntN(len(checkNames))]
		record("check %s fails on n%d", what, h.i+1)
		f.setFailing(h, what, true)
		f.faulty[h] = true
	case 9:
		record("%s of n%d is down", trackedDevice, h.i+1)
		h.post(core.LinkChanged{Name: trackedDevice})
		f.faulty[h] = true
	case 10:
		record("n%d is drained", h.i+1)
		f.submitCommand(fsm.Command{Drain: &fsm.Drain{Node: h.node.ID, Drained: true}})
		f.faulty[h] = true
	default:
		record("n%d is removed", h.i+1)
		f.submitCommand(fsm.Command{Retire: &fsm.Retire{Node: h.node.ID}})
		f.faulty[h] = true
	}
}

// canServe reports whether a majority of the hosts is healthy and one of those is eligible for g.
func (f *persistentFaults) canServe(g fsm.Group) bool {
	healthy := 0
	eligible := 0
	for _, h := range f.hosts {
		if f.faulty[h] {
			continue
		}
		healthy++
		if p, named := g.Priority[h.node.Name]; h.node.Role == fsm.Member && (!named || p > 0) {
			eligible++
		}
	}
	return healthy > len(f.hosts)/2 && eligible > 0
}
