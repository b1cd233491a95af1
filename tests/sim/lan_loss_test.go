package sim

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

// The outage counts from the time at which the old owner's host last knew the LAN to work.
func TestOutageStartsWhenLANLastWorked(t *testing.T) {
	t.Parallel()
	const unnoticed = 600 * time.Millisecond
	events := map[string]func(h *host, at election.Instant) core.Event{
		"cut off": func(h *host, at election.Instant) core.Event {
			lost := hello.Status{State: hello.Lost, Paired: true}
			return core.HelloResult{Link: device, Gen: h.lanGen(device), Status: lost, ReachableAt: at}
		},
		"no carrier": func(_ *host, at election.Instant) core.Event {
			return core.LinkChanged{Name: device, WorkedAt: at}
		},
	}
	for _, name := range slices.Sorted(maps.Keys(events)) { // tests/tools/compare needs a fixed order
		c := clientLANCluster(t, 3, 1, 0)
		owner := c.owner()
		owner.post(events[name](owner, owner.clock().Add(-unnoticed)))
		c.Run(3 * time.Second)
		state := c.state(c.leader())
		e, _ := state.OwnerChange("web", state.Assignments["web"].Epoch)
		if got, known := e.Outage(); !known || got < unnoticed || got > unnoticed+100*time.Millisecond {
			c.fail("%s: recorded outage = %v (known: %t), want just over %v", name, got, known, unnoticed)
		}
		c.Close()
	}
}

// A node that has lost its LAN recently is better than an owner that has none.
func TestHoldDownDoesNotProlongOutage(t *testing.T) {
	t.Parallel()
	c := clientLANCluster(t, 2, 1, 0)
	defer c.Close()
	began := c.index()
	for i := range 2 {
		c.lan.setIsolated(i, true)
		c.Run(6 * time.Second)
		c.lan.setIsolated(i, false)
		c.Run(6 * time.Second)
	}
	if got, want := c.moves(began), []string{"n2 no-lan", "n1 no-lan"}; !slices.Equal(got, want) {
		c.fail("owner changes when both nodes lose the LAN in turn = %v, want %v", got, want)
	}
}

func TestStatusListsLANWithoutHellos(t *testing.T) {
	t.Parallel()
	c := clientLANCluster(t, 2, 1, 0)
	defer c.Close()
	expect := func(situation string, want ...string) {
		c.Run(40 * time.Second)
		h := c.hosts[0]
		if got := h.agent.Core().Status(h.clock()).NoHellos; !slices.Equal(got, want) {
			c.fail("%s: Status.NoHellos = %q, want %q", situation, got, want)
		}
	}
	c.hosts[1].setCarrier(false)
	expect("the standby has no carrier")
	c.lan.blocked[0][1] = true
	c.hosts[1].setCarrier(true)
	expect("n1 has seen hellos pass, so the replies of a neighbor stand in for them")
	for _, hasCarrier := range []bool{false, true} {
		c.hosts[0].setCarrier(hasCarrier)
		c.hosts[1].setCarrier(hasCarrier)
		c.Run(time.Second)
	}
	expect("hellos are filtered", device)
	c.lan.blocked[0][1] = false
	expect("hellos pass again")
}
