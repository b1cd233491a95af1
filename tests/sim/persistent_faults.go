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
	x := &Chaos{World: New(env, seed), lease: lease}
	defer x.Close()
	e := newPlacementRun(x, seed, false)
	x.monitor.tracing = trace
	x.monitor.brief = true
	e.traceDocument(x.env.Document)
	x.Run(4 * time.Second)
	s := &persistentFaults{placementRun: e, rand: r}
	for range 1 + r.IntN(3) {
		s.addFault()
	}
	x.Run(persistentSettleTime)
	clear(e.moves)
	downtime := map[string]time.Duration{}
	const step = 20 * time.Millisecond
	for at := time.Duration(0); at < persistentWatchTime && len(x.monitor.violations) == 0; at += step {
		x.Run(step)
		for _, g := range x.env.Document.Groups {
			if x.Holder(x.addrIndex(g.Addrs()[0])) == nil {
				downtime[g.Name] += step
			}
		}
	}
	for _, g := range x.env.Document.Groups {
		if n := e.moves[g.Name]; n > maxPersistentMoves {
			x.violatef("%s changes its owner %d times in %v (%v)", g.Name, n, persistentWatchTime, s.descriptions)
		}
		if d := downtime[g.Name]; d > 4*time.Second && s.canServe(g) {
			x.violatef("%s is dark for %v of %v (%v)", g.Name, d, persistentWatchTime, s.descriptions)
		}
	}
	return x
}

// persistentFaults tracks the faults injected by RunPersistentFaults.
type persistentFaults struct {
	*placementRun
	rand         *rand.Rand
	descriptions []string
	faulty       map[*host]bool // hosts that are ineligible or partitioned
	not          map[string]map[*host]bool
}

func (s *persistentFaults) addFault() {
	if s.faulty == nil {
		s.faulty = map[*host]bool{}
		s.not = map[string]map[*host]bool{}
	}
	h := s.hosts[s.rand.IntN(len(s.hosts))]
	o := s.hosts[(h.i+1+s.rand.IntN(len(s.hosts)-1))%len(s.hosts)]
	record := func(format string, args ...any) {
		what := fmt.Sprintf(format, args...)
		s.descriptions = append(s.descriptions, what)
		s.tracef("STANDING %s", what)
	}
	switch s.rand.IntN(12) {
	case 0:
		record("n%d does not reach n%d", h.i+1, o.i+1)
		s.block(h.i, o.i)
		s.faulty[h] = true
	case 1:
		record("datagrams of n%d do not reach n%d", h.i+1, o.i+1)
		s.net.datagramsBlocked[h.i][o.i] = true
		s.faulty[h] = true
	case 2:
		record("n%d hears no datagrams", h.i+1)
		for i := range s.hosts {
			s.net.datagramsBlocked[i][h.i] = i != h.i
		}
		s.faulty[h] = true
	case 3:
		record("n%d is dead", h.i+1)
		h.kill()
		s.faulty[h] = true
	case 4:
		record("n%d asks for too long a lease", h.i+1)
		h.lease = 3 * s.lease
		h.restart(time.Millisecond)
		s.faulty[h] = true
	case 5:
		record("the kernel of n%d refuses addresses", h.i+1)
		h.rejectsAddresses = true
		h.restart(time.Millisecond)
		s.faulty[h] = true
	case 6:
		record("n%d has no carrier", h.i+1)
		h.setCarrier(false)
		s.faulty[h] = true
	case 7:
		record("n%d stands still", h.i+1)
		h.freeze()
		s.faulty[h] = true
	case 8:
		what := checkNames[s.rand.IntN(len(checkNames))]
		record("check %s fails on n%d", what, h.i+1)
		s.setFailing(h, what, true)
		s.faulty[h] = true
	case 9:
		record("%s of n%d is down", trackedDevice, h.i+1)
		h.post(core.LinkChanged{Name: trackedDevice})
		s.faulty[h] = true
	case 10:
		record("n%d is drained", h.i+1)
		s.submitCommand(fsm.Command{Drain: &fsm.Drain{Node: h.node.ID, Drained: true}})
		s.faulty[h] = true
	default:
		record("n%d is removed", h.i+1)
		s.submitCommand(fsm.Command{Retire: &fsm.Retire{Node: h.node.ID}})
		s.faulty[h] = true
	}
}

// canServe reports whether a majority of the hosts is healthy and one of those is eligible for g.
func (s *persistentFaults) canServe(g fsm.Group) bool {
	healthy := 0
	eligible := 0
	for _, h := range s.hosts {
		if s.faulty[h] {
			continue
		}
		healthy++
		if p, named := g.Priority[h.node.Name]; h.node.Role == fsm.Member && (!named || p > 0) {
			eligible++
		}
	}
	return healthy > len(s.hosts)/2 && eligible > 0
}
