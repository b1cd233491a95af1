package sim

import (
	"strings"
	"testing"
	"time"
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
