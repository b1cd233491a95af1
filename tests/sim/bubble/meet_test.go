package bubble

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// outageBound limits the total outage while two clusters meet.
const outageBound = 3 * time.Second

// A meeting is a cluster in which `quorate recover` is run on one host, which creates a second
// cluster of the same name.
type meeting struct {
	*testCluster
	recovered *host // the host on which `quorate recover` is run
	rest      []*host
}

// meetings lists the ways in which two clusters of the same name can meet.
var meetings = []struct {
	name  string
	stays string // whether the recovered cluster must survive: "yes", "no", or "" for either
	// hosts selects the topology. 0 means three or five hosts, 1 two hosts and a shared witness,
	// and 2 two hosts and a witness node. Any other value is the number of hosts.
	hosts int
	meet  func(m *meeting)
}{
	{"the others return", "yes", 0, func(m *meeting) { m.failAndRecover(); m.restartRest(0) }},
	{"some return with empty disks", "yes", 0, func(m *meeting) { m.failAndRecover(); m.restartRest(0.4) }},
	{"the others return during faults", "yes", 0, func(m *meeting) {
		m.failAndRecover()
		m.restartRest(0.2)
		m.injectFaults()
	}},
	{"two are recovered", "", 0, func(m *meeting) { m.failAndRecover(m.rest[0]); m.restartRest(0) }},
	{"two are recovered, with faults", "", 0, func(m *meeting) {
		m.failAndRecover(m.rest[0])
		m.restartRest(0.2)
		m.injectFaults()
	}},
	{"the others kept running behind a partition", "yes", 0, func(m *meeting) {
		m.isolate(m.recovered)
		m.recovered.proc.kill(true)
		m.run(2 * time.Second)
		m.recover(m.recovered)
		m.recovered.start()
		m.isolate(m.recovered)
		m.run(m.jitter(2*time.Second, 6*time.Second))
		m.net.healAll()
	}},
	{"recovered again, on a host that had joined the recovered cluster", "", 0, func(m *meeting) {
		m.failAndRecover()
		m.run(3 * time.Second)
		second := m.rest[0]
		second.loseDisk()
		second.start()
		m.await("the second host to become a voter", time.Minute, func() bool {
			log := second.proc.member.Raft().VoterLog()
			return len(log.Last.Voters) == 2 && log.LastCommitted
		})
		m.run(2 * time.Second)
		m.recovered, m.rest[0] = second, m.recovered
		m.failAndRecover()
		m.restartRest(0)
	}},
	{"recovered on a drained host", "no", 0, func(m *meeting) {
		if err := m.recovered.proc.member.Agent().Drain(context.Background(), m.recovered.name(), true, "test"); err != nil {
			m.fail("Drain(%s) failed: %v", m.recovered.name(), err)
		}
		m.await("the groups to leave the drained host", time.Minute, func() bool {
			return !slices.Contains(m.holders(), m.recovered) && m.unsettled() == ""
		})
		m.run(time.Second) // let the host apply the change
		m.failAndRecover()
		m.restartRest(0)
	}},
	{"two hosts and a witness", "yes", 2, func(m *meeting) { m.failAndRecover(); m.restartRest(0) }},
	{"recovered on the witness", "no", 2, func(m *meeting) {
		at := slices.IndexFunc(m.rest, func(h *host) bool { return h.role == fsm.Witness })
		m.recovered, m.rest[at] = m.rest[at], m.recovered
		m.failAndRecover()
		m.restartRest(0)
	}},
	{"two hosts and a shared witness", "yes", 1, func(m *meeting) {
		m.witness.kill()
		m.failAndRecover()
		if m.chance(0.5) {
			m.restartRest(0)
			m.maybeRun(4 * time.Second)
			m.witness.start()
		} else {
			m.witness.start()
			m.maybeRun(9 * time.Second)
			m.restartRest(0)
		}
	}},
	{"a new host joins one of the clusters as they meet", "", 5, func(m *meeting) {
		other := m.rest[0]
		third := m.rest[1]
		m.blockPair(m.recovered, other)
		m.blockPair(m.recovered, third)
		m.failAndRecover(other)
		other.start()
		for _, h := range m.rest[2:] {
			m.net.setPower(h.addr.Addr(), false)
		}
		third.loseDisk()
		m.run(4 * time.Second)
		m.later(m.jitter(0, 5*time.Second), third.start)
		m.later(2500*time.Millisecond, m.net.healAll)
		m.run(5 * time.Second)
	}},
}

// recover waits for h's process to exit, and then runs `quorate recover` on h.
func (c *testCluster) recover(h *host) {
	c.await(h.name()+" to exit", stopBound, h.proc.exited)
	if c.witness != nil {
		running := c.witness.proc != nil
		if forgotten, err := c.abandonAtWitness(h); err != nil || forgotten != running {
			c.fail("Abandon() on %s = %t, %v; want %t, nil", h.name(), forgotten, err, running)
		}
	}
	c.recoverDataDir(h)
}

// recoverDataDir makes the stopped host h the only member of a new cluster.
func (c *testCluster) recoverDataDir(h *host) {
	dir, err := raftnode.OpenDataDir(h.dir)
	if err == nil {
		id := fsm.ClusterID{byte(c.rng.IntN(256)), byte(h.i + 1)}
		self := fsm.Node{ID: dir.Instance(), Name: h.name(), Address: h.addr, Role: h.role}
		err = raftnode.Recover(dir, self, id, slog.New(slog.DiscardHandler))
		dir.Close()
	}
	if err != nil {
		c.fail("recovering %s failed: %v", h.name(), err)
	}
}

// failAndRecover powers off all hosts, recovers m.recovered and the given others, and starts only
// m.recovered.
func (m *meeting) failAndRecover(others ...*host) {
	for _, h := range m.hosts {
		h.proc.kill(true)
	}
	for _, h := range append(others, m.recovered) {
		m.recover(h)
	}
	m.recovered.start()
	m.maybeRun(4 * time.Second)
}

// restartRest starts the remaining hosts. Each member loses its disk first with probability pWipe.
func (m *meeting) restartRest(pWipe float64) {
	for _, h := range m.rest {
		m.maybeRun(3 * time.Second)
		m.await(h.name()+" to exit", stopBound, h.proc.exited)
		if h.role == fsm.Member && m.chance(pWipe) {
			h.loseDisk()
		}
		h.start()
	}
}

// maybeRun advances time by up to limit, or half of the time not at all.
func (m *meeting) maybeRun(limit time.Duration) {
	m.run(m.jitter(0, limit) * time.Duration(m.rng.IntN(2)))
}

// injectFaults injects some random faults, and then ends them.
func (m *meeting) injectFaults() {
	m.randomizeConditions()
	for range 4 + m.rng.IntN(12) {
		m.run(m.jitter(0, 1500*time.Millisecond))
		h := m.hosts[m.rng.IntN(len(m.hosts))]
		switch m.rng.IntN(6) {
		case 0, 1:
			m.kill(h, m.chance(0.5))
		case 2:
			m.isolate(h)
		case 3:
			m.partition(h)
		case 4:
			m.freeze(h)
		default:
			m.net.healAll()
		}
	}
	m.net.healAll()
	m.net.setConditions(conditions{})
	m.run(2 * time.Second)
}

// holders returns the hosts that serve the first VIP.
func (c *testCluster) holders() (who []*host) {
	c.checker.mu.Lock()
	defer c.checker.mu.Unlock()
	for _, h := range c.hosts {
		if h.kernel.serves(vips[0]) {
			who = append(who, h)
		}
	}
	return who
}

// TestTwoClustersMeet connects two clusters of the same name in various ways. Within seconds
// exactly one must serve and the other must be superseded. Two hosts of the same cluster must never
// serve at once.
func TestTwoClustersMeet(t *testing.T) {
	tier.Long(t)
	for s := range seedRange(max(numSeeds(), len(meetings))) {
		k := meetings[s%uint64(len(meetings))]
		synctest.Test(t, func(t *testing.T) {
			m := &meeting{}
			switch k.hosts {
			case 0:
				m.testCluster = newCluster(t, 3+2*int(s/uint64(len(meetings))%2), s)
			case 1:
				m.testCluster, _ = newPair(t, s)
			case 2:
				m.testCluster, _ = newSite(t, s, 10*time.Millisecond)
			default:
				m.testCluster = newCluster(t, k.hosts, s)
			}
			m.form()
			if m.witness != nil {
				m.awaitThreeVoters()
			}
			m.run(2 * time.Second)
			for _, i := range m.rng.Perm(len(m.hosts)) {
				if h := m.hosts[i]; m.recovered == nil && h.role == fsm.Member {
					m.recovered = h
				} else {
					m.rest = append(m.rest, h)
				}
			}
			k.meet(m)
			two, none := m.awaitSurvivor()
			t.Logf("seed %d, %s: two hosts served for %v, and the VIP was down for %v", s, k.name, two, none)
			if stays := m.holders()[0].cluster() == m.recovered.cluster(); k.stays != "" && stays != (k.stays == "yes") {
				m.fail("%s: the recovered cluster survived = %v, want %v", k.name, stays, !stays)
			}
			m.killAll()
		})
	}
}

func (h *host) cluster() fsm.ClusterID { return h.proc.member.Raft().Cluster() }

// awaitSurvivor advances time until exactly one host has served for three seconds. It returns for
// how long two hosts served before that, and for how long none did.
func (m *meeting) awaitSurvivor() (two, none time.Duration) {
	began := m.checker.now()
	for last := began; m.checker.now()-last < 3*time.Second; {
		was := m.checker.now()
		who := m.holders()
		m.run(5 * time.Millisecond)
		took := m.checker.now() - was
		switch {
		case len(who) == 0:
			none += took
		case len(who) > 1:
			two += took
			if len(who) > 2 || who[0].cluster() == who[1].cluster() {
				m.fail("%d hosts serve the VIP, want at most two and from different clusters", len(who))
			}
		default:
			continue
		}
		last = m.checker.now()
		if two > rivalBound || none > outageBound {
			m.fail("two hosts served for %v and the VIP was down for %v, want at most %v and %v",
				two, none, rivalBound, outageBound)
		}
	}
	stays := m.holders()[0].cluster()
	for _, h := range m.hosts {
		if !h.proc.exited() && h.formed() && h.cluster() != stays {
			m.await(h.name()+" to be superseded or removed", gossipBound, func() bool {
				s := h.status().State
				return s == nodestatus.NodeSuperseded || s == nodestatus.NodeRemoved
			})
		}
	}
	m.excuseViolations(canStillSend) // two clusters may briefly serve the same VIP
	return two, none
}
