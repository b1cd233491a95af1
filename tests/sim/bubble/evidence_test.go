package bubble

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/internal/doctor/diagnose"
)

const hungText = "its host responds, but quorate does not"

// findingsText returns the messages and the advice of the host's findings.
func (h *host) findingsText() string {
	var b strings.Builder
	for _, f := range diagnose.Findings(h.status()) {
		fmt.Fprintf(&b, "%s; %s\n", f.Message, f.Advice)
	}
	return b.String()
}

func (h *host) wantReport(text string) {
	h.c.t.Helper()
	if got := h.findingsText(); !strings.Contains(got, text) {
		h.c.fail("%s reports:\n%swant a finding with %q", h.name(), got, text)
	}
}

func (h *host) wantNoReport(text string) {
	h.c.t.Helper()
	if got := h.findingsText(); strings.Contains(got, text) {
		h.c.fail("%s reports:\n%swant no finding with %q", h.name(), got, text)
	}
}

func TestHostWithoutPowerNeverResponds(t *testing.T) {
	inBubble(t, func(_ *testing.T, c *testCluster) {
		survivor := c.hosts[0]
		c.others(survivor, func(o *host) { o.proc.kill(true) })
		for range 400 {
			c.run(100 * time.Millisecond)
			survivor.wantNoReport(hungText)
		}
		survivor.wantReport("its host does not respond")
	})
}

func TestHungDaemonIsReportedUntilPowerOff(t *testing.T) {
	inBubble(t, func(_ *testing.T, c *testCluster) {
		hung := c.hosts[2]
		hung.proc.gate.close()
		c.run(15 * time.Second)
		c.others(hung, func(o *host) { o.wantReport(hungText) })
		hung.proc.kill(true)
		c.run(15 * time.Second)
		c.others(hung, func(o *host) { o.wantNoReport(hungText) })
	})
}

func TestStartFailureIsReportedUntilPowerOff(t *testing.T) {
	inBubble(t, func(t *testing.T, c *testCluster) {
		observer := c.hosts[0]
		failed := c.hosts[2]
		failed.proc.kill(false)
		c.run(time.Second)
		failure := peerlink.DaemonFailure{Node: failed.name(), Error: "the disk is full"}
		client := c.hosts[1].proc.member.Client()
		if err := client.ReportFailure(t.Context(), peerlink.Peer{Address: observer.addr}, failure); err != nil {
			c.fail("ReportFailure() = %v, want nil", err)
		}
		c.run(40 * time.Second)
		observer.wantReport(failure.Error)
		c.net.setPower(failed.addr.Addr(), false)
		c.run(15 * time.Second)
		observer.wantNoReport(failure.Error)
	})
}

func TestReplacementIsReportedUntilPowerOff(t *testing.T) {
	inBubble(t, func(_ *testing.T, c *testCluster) {
		const replacedText = "came back with a new data_dir"
		replaced := c.hosts[2]
		replaced.proc.kill(true)
		replaced.loseDisk()
		replaced.start()
		c.run(5 * time.Second)
		c.hosts[0].wantReport(replacedText)
		replaced.proc.kill(true)
		c.run(30 * time.Second)
		c.hosts[0].wantNoReport(replacedText)
	})
}
