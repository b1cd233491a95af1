package bubble

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// wantFlapping fails the test unless every running host reports that the first group flaps, in a message
// that contains text. If text is empty, no host may report any flapping.
func (c *testCluster) wantFlapping(when, text string) {
	c.t.Helper()
	for _, h := range c.runningHosts() {
		s := h.status()
		f, found := slicesx.Find(diagnose.Findings(s), func(f diagnose.Finding) bool {
			return f.ID == finding.Flapping && (text == "" || slices.Contains(f.Groups, groups[0]))
		})
		if found != (text != "") || !strings.Contains(f.Message, text) {
			c.fail("%s, %s reports the flapping %q, want %q", when, h.name(), f.Message, text)
		}
		if reason := diagnose.WaitReason(s); reason != "" {
			c.fail("%s, %s waits because %s, want no wait", when, h.name(), reason)
		}
	}
}

// replaceOwner ends the owner's daemon with stop, and starts it again after another host has taken over.
func (c *testCluster) replaceOwner(stop func(*host)) {
	old := c.owner()
	stop(old)
	c.run(5 * time.Second)
	old.start()
	c.run(10 * time.Second)
	if c.owner() == old {
		c.fail("%s still owns the group after its daemon has ended, want another owner", old.name())
	}
}

func powerOff(h *host) { h.proc.kill(true) }

// Each failover also restarts a daemon and, if the owner led, changes the leader.
func TestFlappingWarning(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	withHealthyCluster(t, func(c *testCluster) {
		for range 3 {
			c.replaceOwner(powerOff)
		}
		c.wantFlapping("after three failovers", "")
		c.replaceOwner(powerOff)
		c.wantFlapping("after four failovers", "4 failovers in 4")
		c.run(100 * time.Second)
		c.wantFlapping("115 s after the last failover", "4 failovers in 4")
		c.run(10 * time.Second)
		c.wantFlapping("125 s after the last failover", "")

		c.randomOther(c.owner()).restartCleanly()
		c.wantFlapping("after a standby has replayed the failovers", "")
		c.replaceOwner((*host).stopAndWait)
		c.wantFlapping("after a later planned move", "")
	})
}

func (h *host) restartCleanly() {
	h.stopAndWait()
	h.start()
	h.c.run(10 * time.Second)
}

func TestPlannedMovesAreNoFlapping(t *testing.T) {
	tier.Long(t)
	skipWithRaceDetector(t)
	withHealthyCluster(t, func(c *testCluster) {
		for range 5 {
			c.replaceOwner((*host).stopAndWait)
		}
		c.wantFlapping("after five clean restarts of the owner", "")
	})
}
