package bubble

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// silentBound is for how long nobody may serve while two clusters meet.
const silentBound = 3 * time.Second

// A meeting is a cluster of which one host is recovered, so that there are two clusters.
type meeting struct {
	*testCluster
	witness *shared // of many clusters, if it has one
	left    *host   // the one that is recovered
	rest    []*host
}

// meetings are the ways in which two clusters of one name come to meet. stays says whether the one
// stays that was recovered, if that is certain.
var meetings = []struct {
	name, stays string
	hosts       int // if they are not three or five
	meet        func(m *meeting)
}{
	{"the others return", "yes", 0, func(m *meeting) { m.recovers(); m.comeBack(0) }},
	{"some of them with nothing", "yes", 0, func(m *meeting) { m.recovers(); m.comeBack(0.4) }},
	{"everything fails meanwhile", "yes", 0, func(m *meeting) { m.recovers(); m.comeBack(0.2); m.fails() }},
	{"two are recovered", "", 0, func(m *meeting) { m.recovers(m.rest[0]); m.comeBack(0) }},
	{"two are, and everything fails", "", 0, func(m *meeting) { m.recovers(m.rest[0]); m.comeBack(0.2); m.fails() }},
	{"the others lived on behind a cut", "yes", 0, func(m *meeting) {
		m.cutOff(m.left)
		m.left.life.kill(true)
		m.run(2 * time.Second)
		m.recover(m.left)
		m.left.start()
		m.cutOff(m.left)
		m.run(m.jitter(2*time.Second, 6*time.Second))
		m.net.mendAll()
	}},
	{"it is recovered once more, on a host that had joined it", "", 0, func(m *meeting) {
		m.recovers()
		m.run(3 * time.Second)
		second := m.rest[0]
		second.loseDisk()
		second.start()
		m.await("the second to vote", time.Minute, func() bool {
			log := second.life.part.Raft().VoterLog()
			return len(log.Last.Voters) == 2 && log.LastCommitted
		})
		m.run(2 * time.Second)
		m.left, m.rest[0] = second, m.left
		m.recovers()
		m.comeBack(0)
	}},
	{"it was recovered on a drained host", "no", 0, func(m *meeting) {
		if err := m.left.life.part.Agent().Drain(context.Background(), m.left.name(), true, "test"); err != nil {
			m.fail("drain: %v", err)
		}
		m.await("its groups to leave", time.Minute, func() bool {
			return !slices.Contains(m.servers(), m.left) && m.unsettled() == ""
		})
		m.run(time.Second) // until it knows that itself
		m.recovers()
		m.comeBack(0)
	}},
	{"two hosts and a witness", "yes", 2, func(m *meeting) { m.recovers(); m.comeBack(0) }},
	{"it was recovered on the witness", "no", 2, func(m *meeting) {
		at := slices.IndexFunc(m.rest, func(h *host) bool { return h.role == fsm.Witness })
		m.left, m.rest[at] = m.rest[at], m.left
		m.recovers()
		m.comeBack(0)
	}},
	{"two hosts and the witness of many clusters", "yes", 1, func(m *meeting) {
		m.witness.kill()
		m.recovers()
		if m.chance(0.5) {
			m.comeBack(0)
			m.maybe(4 * time.Second)
			m.witness.start()
		} else {
			m.witness.start()
			m.maybe(9 * time.Second)
			m.comeBack(0)
		}
	}},
	{"a new host joins one of two just then", "", 5, func(m *meeting) {
		other := m.rest[0]
		third := m.rest[1]
		m.cutBoth(m.left, other)
		m.cutBoth(m.left, third)
		m.recovers(other)
		other.start()
		for _, h := range m.rest[2:] {
			m.net.setPower(h.addr.Addr(), false)
		}
		third.loseDisk()
		m.run(4 * time.Second)
		m.later(m.jitter(0, 5*time.Second), third.start)
		m.later(2500*time.Millisecond, m.net.mendAll)
		m.run(5 * time.Second)
	}},
}

// recover is `quorate recover` on a host whose process has ended.
func (c *testCluster) recover(h *host) {
	c.await("the end of "+h.name(), stopBound, h.life.over)
	dir, err := raftnode.OpenDataDir(h.dir)
	if err == nil {
		id := fsm.ClusterID{byte(c.rng.IntN(256)), byte(h.i + 1)}
		err = raftnode.Recover(dir, fsm.Node{ID: dir.Instance(), Name: h.name(), Address: h.addr, Role: h.role}, id,
			slog.New(slog.DiscardHandler))
		dir.Close()
	}
	if err != nil {
		c.fail("recover %s: %v", h.name(), err)
	}
}

// recovers has all hosts fail, and one come back that is recovered. So are others, which do not
// come back yet.
func (m *meeting) recovers(others ...*host) {
	for _, h := range m.hosts {
		h.life.kill(true)
	}
	for _, h := range append(others, m.left) {
		m.recover(h)
	}
	m.left.start()
	m.maybe(4 * time.Second)
}

// comeBack starts the others, some of them with nothing.
func (m *meeting) comeBack(empty float64) {
	for _, h := range m.rest {
		m.maybe(3 * time.Second)
		m.await("the end of "+h.name(), stopBound, h.life.over)
		if h.role == fsm.Member && m.chance(empty) {
			h.loseDisk()
		}
		h.start()
	}
}

// maybe lets up to a while pass, or nothing.
func (m *meeting) maybe(most time.Duration) { m.run(m.jitter(0, most) * time.Duration(m.rng.IntN(2))) }

// fails makes some random faults, and ends them.
func (m *meeting) fails() {
	m.turnWeather()
	for range 4 + m.rng.IntN(12) {
		m.run(m.jitter(0, 1500*time.Millisecond))
		h := m.hosts[m.rng.IntN(len(m.hosts))]
		switch m.rng.IntN(6) {
		case 0, 1:
			m.kill(h, m.chance(0.5))
		case 2:
			m.cutOff(h)
		case 3:
			m.partition(h)
		case 4:
			m.freeze(h)
		default:
			m.net.mendAll()
		}
	}
	m.net.mendAll()
	m.net.setWeather(weather{})
	m.run(2 * time.Second)
}

// servers returns who serves the first address.
func (c *testCluster) servers() (who []*host) {
	c.judge.mu.Lock()
	defer c.judge.mu.Unlock()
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
	for s := range from(max(numSeeds(), len(meetings))) {
		k := meetings[s%uint64(len(meetings))]
		synctest.Test(t, func(t *testing.T) {
			m := &meeting{}
			switch k.hosts {
			case 0:
				m.testCluster = newCluster(t, 3+2*int(s/uint64(len(meetings))%2), s)
			case 1:
				m.testCluster, m.witness = newPair(t, s)
			case 2:
				m.testCluster, _ = newSite(t, s, 10*time.Millisecond)
			default:
				m.testCluster = newCluster(t, k.hosts, s)
			}
			m.form()
			if m.witness != nil {
				m.whole()
			}
			m.run(2 * time.Second)
			for _, i := range m.rng.Perm(len(m.hosts)) {
				if h := m.hosts[i]; m.left == nil && h.role == fsm.Member {
					m.left = h
				} else {
					m.rest = append(m.rest, h)
				}
			}
			k.meet(m)
			two, none := m.oneStays()
			t.Logf("seed %d, %s: two served for %v, and nobody for %v", s, k.name, two, none)
			if stays := m.servers()[0].cluster() == m.left.cluster(); k.stays != "" && stays != (k.stays == "yes") {
				m.fail("%s: the wrong one stays", k.name)
			}
			m.killAll()
		})
	}
}

func (h *host) cluster() fsm.ClusterID { return h.life.part.Raft().Cluster() }

// oneStays lets time pass until one host has served for three seconds, and returns for how long two
// did before, and nobody.
func (m *meeting) oneStays() (two, none time.Duration) {
	began := m.judge.now()
	for last := began; m.judge.now()-last < 3*time.Second; {
		was := m.judge.now()
		who := m.servers()
		m.run(5 * time.Millisecond)
		took := m.judge.now() - was
		switch {
		case len(who) == 0:
			none += took
		case len(who) > 1:
			two += took
			if len(who) > 2 || who[0].cluster() == who[1].cluster() {
				m.fail("%d hosts serve", len(who))
			}
		default:
			continue
		}
		if last = m.judge.now(); two > rivalBound || none > silentBound {
			m.fail("two served for %v, and nobody for %v", two, none)
		}
	}
	stays := m.servers()[0].cluster()
	for _, h := range m.hosts {
		if !h.life.over() && h.formed() && h.cluster() != stays {
			m.await(h.name()+" to stand back", gossipBound, func() bool {
				s := h.status().State
				return s == nodestatus.NodeSuperseded || s == nodestatus.NodeRemoved
			})
		}
	}
	for _, wrong := range m.judge.verdict() {
		if !strings.Contains(wrong, "can answer") && !strings.Contains(wrong, "can still answer") { // which two clusters may do for a moment
			m.fail("%s", wrong)
		}
	}
	return two, none
}
