package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/vipctl/hello"
)

// announcementsDuring runs the cluster for d, and returns how many announcements left the hosts.
func (c *cluster) announcementsDuring(d time.Duration) (count int) {
	from := len(c.monitor.trace)
	c.Run(d)
	for _, line := range c.monitor.trace[from:] {
		if strings.Contains(line, " announces ") {
			count++
		}
	}
	return count
}

// Hosts behind a broken path on the LAN may have missed announcements. The owner must repeat them
// after the repair, although its own port has stayed reachable and the cluster network is healthy.
func TestAnnouncesWhenPathOnLANReturns(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaledRuns(40)) {
		c := clientLANCluster(t, 2+int(seed%2), seed, 0)
		c.Run(30 * time.Second)
		c.lan.setIsolated(1, true)
		c.Run(10 * time.Second)
		c.lan.setIsolated(1, false)
		if got := c.announcementsDuring(3 * time.Second); got == 0 {
			c.fail("the owner sent no announcement within 3s after its path to n2 returned, want some")
		}
		if got := c.announcementsDuring(15 * time.Second); got != 0 {
			c.fail("the owner sent %d more announcements in the next 15s, want none", got)
		}
		c.finish()
		c.Close()
	}
}

// While the only other node is down, nobody replies to hellos. That says nothing about the LAN.
func TestNoHoldDownAfterPeerWasDown(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaledRuns(40)) {
		c := clientLANCluster(t, 2, seed, 0)
		down := c.jitter(6*time.Second, time.Minute)
		c.hosts[1].restart(down)
		c.Run(down + 6*time.Second)
		if got := c.hosts[0].lanState(device); got != hello.Reachable {
			c.fail("n1's LAN state 6s after n2 returned from %v of downtime = %v, want %v", down, got, hello.Reachable)
		}
		c.finish()
		c.Close()
	}
}

// With one network, a node whose port fails also loses its peers, and so stops probing. Its flaps must
// be damped nevertheless.
func TestFlappingPortOnOnlyNetwork(t *testing.T) {
	t.Parallel()
	for seed := range uint64(scaledRuns(20)) {
		c := clientLANCluster(t, 3, seed, 0)
		began := c.index()
		for range 5 {
			c.isolate(0)
			c.lan.setIsolated(0, true)
			c.Run(6 * time.Second)
			c.healNetwork()
			c.lan.setIsolated(0, false)
			c.Run(15 * time.Second)
		}
		if got := c.moves(began); len(got) != 1 {
			c.fail("owner changes while the preferred node's only port flaps = %v, want exactly one", got)
		}
		c.finish()
		c.Close()
	}
}
