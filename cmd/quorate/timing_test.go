package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/tests/testutil/must"
)

func timingDocument() fsm.Document {
	return fsm.Document{MaxHold: 5 * time.Second, Groups: []fsm.Group{
		{
			Name:     "web",
			Announce: fsm.AnnounceConfig{Repeat: 5, Refresh: time.Minute},
			VRRP:     fsm.VRRP{ID: 51, Version: 3, Priority: 254, Interval: time.Second},
		},
		{
			Name:     "fast",
			Announce: fsm.AnnounceConfig{Repeat: 1},
			VRRP:     fsm.VRRP{ID: 52, Version: 3, Priority: 254, Interval: 50 * time.Millisecond},
		},
		{Name: "mail", Announce: fsm.AnnounceConfig{Repeat: 2, Refresh: time.Minute}},
	}}
}

func TestExplainTiming(t *testing.T) {
	st := healthyStatus()
	r := timing.NewReport(st, timingDocument())
	text := func(width int) string {
		return renderPage(termui.Screen{Width: width}, func(p *termui.Page) { render.WriteTiming(p, r) })
	}
	for _, width := range []int{0, 40, 80, 120} {
		goldenText(t, fmt.Sprintf("timing-%d", width), text(width))
	}
	b := must.Get(json.MarshalIndent(r, "", "  "))(t)
	goldenText(t, "timing-json", string(b)+"\n")
	slow := st
	slow.SlowestSyncMS = 50
	r = timing.NewReport(slow, timingDocument())
	goldenText(t, "timing-slow-disks", text(0))
	st.Fence = "lifetime"
	st.LeaseMS = 3000
	st.RenewMS = 1000
	st.GraceMS = election.Millis(election.GraceWithLifetimeFence)
	r = timing.NewReport(st, timingDocument())
	goldenText(t, "timing-lifetime", text(0))
}

// TestExplainTimingQueriesDaemon checks that the command takes its values from the daemon.
func TestExplainTimingQueriesDaemon(t *testing.T) {
	f := &fakeAgent{state: healthyStatus(), Admin: &fakeAdmin{}}
	_, socket := startDaemon(t, f)
	code, stdout, stderr := quorate(t, "explain", "timing", "--socket", socket)
	if code != exitOK || !strings.Contains(stdout, "max-hold") || !strings.Contains(stdout, "5 s") {
		t.Errorf("explain timing: exit %d, want exit 0 and a max-hold of 5 s; output:\n%s%s", code, stdout, stderr)
	}
	f.state.Election = nodestatus.ElectionVRRP
	code, _, stderr = quorate(t, "explain", "timing", "--socket", socket)
	if code != exitFailed || !strings.Contains(stderr, "does not use leases") {
		t.Errorf("explain timing with election: vrrp: exit %d, stderr %q; want exit 1 and \"does not use leases\"",
			code, stderr)
	}
}
