package forecast_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
)

// lackLAN makes n2 report a lack of LAN, and send its note about that. isLost is false during a hold-down.
func (f *fixture) lackLAN(isLost bool) {
	f.unfit("n2", election.UnfitNoLAN)
	f.reported["n2"] = diagnose.FindingsToReport(nodestatus.Status{
		Node: "n2", State: nodestatus.NodeRunning, Quorum: true,
		VIPs: []nodestatus.VIPStatus{
			{Name: "web", Owner: "n1", ProblemCode: nodestatus.CodeFailing, FailingCode: "no-lan", LostLAN: isLost},
		},
	})
}

func (f *fixture) blockVIP() { f.reportSetting(f.State.Document.Groups[0].Addrs()[0].String()) }

// moveToN3 makes n3 the owner, which reports the reason u, and leaves n2 as the only standby.
func (f *fixture) moveToN3(u election.Unfit) {
	f.configure(func(_ *fsm.Document, g *fsm.Group) { g.Priority = map[string]uint8{"n1": 0} })
	state := serving
	state.Unfit = u
	f.moveTo(2, state)
}

func TestWaitForUnhealthySuccessor(t *testing.T) {
	reports := func(u election.Unfit) func(*fixture) { return func(f *fixture) { f.unfit("n2", u) } }
	for name, tt := range map[string]struct {
		prepare func(*fixture)
		code    nodestatus.Code // of the forecast
		want    string          // part of the reason to wait; empty if there is none
	}{
		"it is cut off from the LAN":       {func(f *fixture) { f.lackLAN(true) }, "no-lan", "n2 cannot reach the LAN"},
		"its LAN has just been repaired":   {func(f *fixture) { f.lackLAN(false) }, "no-lan", ""},
		"it has no proof of its LAN":       {reports(election.UnfitNoLAN), "no-lan", ""},
		"it has lost its own address":      {func(f *fixture) { f.report("n2", election.GroupState{NoAddress: true}) }, "no-source-address", ""},
		"it is backing off":                {reports(election.UnfitBackoff), nodestatus.IneligibleCode(election.UnfitBackoff), ""},
		"it fails a health check":          {reports(election.UnfitCheckFailed), "check-failed", "n2 fails a health check"},
		"a host setting may block the VIP": {(*fixture).blockVIP, "host-setting", ""},
		"it has no BGP session": {func(f *fixture) {
			f.configure(func(_ *fsm.Document, g *fsm.Group) {
				g.Announce.By = fsm.AnnounceByBGP
				g.Addresses = []netip.Prefix{netip.MustParsePrefix("192.0.2.1/32")}
			})
			f.moveToN3(0)
			f.unfit("n2", election.UnfitNoLAN)
		}, "no-lan", "n2 cannot reach"},
		"the owner is cut off too": {func(f *fixture) {
			f.moveToN3(election.UnfitNoLAN)
			f.lackLAN(true)
		}, "no-lan", ""},
		"it is cut off, and the owner fails a health check": {func(f *fixture) {
			f.moveToN3(election.UnfitCheckFailed)
			f.lackLAN(true)
		}, "no-lan", ""},
		"it is cut off, and a third node is drained for its restart": {func(f *fixture) {
			f.configure(func(_ *fsm.Document, g *fsm.Group) { g.Priority = nil })
			f.Drain(2)
			f.lackLAN(true)
		}, "no-lan", ""},
		"it has lost its address and its LAN": {func(f *fixture) {
			f.lackLAN(true)
			f.report("n2", election.GroupState{Unfit: election.UnfitNoLAN, NoAddress: true, Since: time.Minute})
		}, "no-lan", "n2 cannot reach the LAN"},
		"it fails a health check, and loses packets": {func(f *fixture) {
			f.unfit("n2", election.UnfitCheckFailed)
			f.edit("n2", func(r *election.Renewal) { r.Health.HeavyLoss = true })
		}, "unreliable", "n2 fails a health check"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 3, 0)
			f.onlyStandby(fsm.AllFailKeep)
			tt.prepare(f)
			f.Run(8 * time.Second)
			s := f.status()
			if o := s.VIPs[0].Forecast.IfStopped; o.Code != tt.code {
				t.Errorf("if the owner is stopped: %s (%s), want the code %s", summarize(o), o.Describe(), tt.code)
			}
			if got := diagnose.WaitReason(s); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("WaitReason() = %q, want a reason containing %q (empty means none)", got, tt.want)
			}
			if got := diagnose.StopWarning(s, s.VIPs[0].Owner); !strings.Contains(got, tt.want) {
				t.Errorf("StopWarning() for the owner = %q, want it to contain %q", got, tt.want)
			}
		})
	}
}

// The renewals show a lack of LAN some seconds before the note says whether it is a fault.
func TestWaitForNoteAboutLAN(t *testing.T) {
	f := newFixture(t, 3, 0)
	f.onlyStandby(fsm.AllFailKeep)
	f.unfit("n2", election.UnfitNoLAN)
	f.Run(8 * time.Second)
	if !diagnose.AwaitsLANReport(f.status()) {
		t.Error("AwaitsLANReport() before the note of n2 = false, want true")
	}
	f.lackLAN(false)
	if diagnose.AwaitsLANReport(f.status()) {
		t.Error("AwaitsLANReport() after the note of n2 = true, want false")
	}
}

// An owner on which only a weighted health check fails still serves the clients.
func TestWaitProtectsOwnerWithWeightedFault(t *testing.T) {
	f := newWeightedPair(t, false)
	f.runAndRecord(15 * time.Second)
	f.unfit("n2", election.UnfitCheckFailed)
	f.SetCheckResult("app", false)
	f.runAndRecord(8 * time.Second)
	if got := diagnose.WaitReason(f.status()); !strings.Contains(got, "n2 fails a health check") {
		t.Errorf("WaitReason() = %q, want it to name the failing health check of n2", got)
	}
}
