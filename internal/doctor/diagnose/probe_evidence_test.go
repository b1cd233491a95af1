package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// clusterPasses returns the sorted IDs of the checks that passed for the whole cluster.
func clusterPasses(r doctor.Report) (ids []string) {
	for _, f := range r.Findings {
		if f.Severity == finding.OK && f.Node == "" {
			ids = append(ids, string(f.ID))
		}
	}
	return ids
}

// TestPassNeedsEvidence changes the facts of both standbys, and expects exactly the passes that depend
// on those facts to disappear.
func TestPassNeedsEvidence(t *testing.T) {
	skip := func(id finding.ID) func(*doctor.Facts) {
		return func(f *doctor.Facts) { f.Skipped = []doctor.SkippedCheck{{ID: id, Reason: "x"}} }
	}
	for name, tc := range map[string]struct {
		change func(*doctor.Facts)
		lost   string
	}{
		"no preflight or memory": {func(f *doctor.Facts) {
			f.Preflight = nil
			f.Host.Memory = nil
		}, "config memory-lock standby"},
		"paths not measured":   {func(f *doctor.Facts) { f.Paths = nil }, "clock-rate clock-wall mtu rtt tcp udp"},
		"imprecise clock rate": {func(f *doctor.Facts) { f.Paths[1].RateErrPPM = 20000 }, "clock-rate"},
		"no neighbour entries": {func(f *doctor.Facts) { f.NeighborUpdates = nil }, "garp na"},
		"too many VIPs":        {skip("duplicate-address"), "duplicate-address"},
		"not listening":        {skip("lan"), "duplicate-address lan vrid-collision"},
		"interface down": {func(f *doctor.Facts) { f.Interfaces[0].Up = false },
			"duplicate-address forged-mac garp lan mtu multicast na protocol-112 standby vrid-collision"},
		"missing program": {func(f *doctor.Facts) {
			f.Preflight.Findings = []doctor.Finding{{ID: "program", Severity: finding.Broken, Message: "x"}}
		}, "config standby"},
	} {
		in := healthyProbeResult()
		all := clusterPasses(Examine(in))
		tc.change(in.Answers[1].Facts)
		tc.change(in.Answers[2].Facts)
		if got := strings.Join(slicesx.Difference(all, clusterPasses(Examine(in))), " "); got != tc.lost {
			t.Errorf("%s: the checks that no longer pass = %q, want %q", name, got, tc.lost)
		}
	}
}

func TestRemainingPasses(t *testing.T) {
	single := func(in *doctor.ProbeResult) *doctor.Facts {
		in.Answers = in.Answers[:1]
		in.Status.Members = in.Status.Members[:1]
		f := in.Answers[0].Facts
		f.Interfaces[0].Adverts4 = false
		f.Interfaces[0].Adverts6 = false
		f.Interfaces[0].VMAC = false
		return f
	}
	for name, tc := range map[string]struct {
		change func(*doctor.ProbeResult)
		want   string
	}{
		"a node is down": {func(in *doctor.ProbeResult) {
			in.Answers[2].Facts = nil
			in.Status.Members[2].Alive = false
			in.Status.VIPs[0].Forecast.IfFails = nodestatus.Outcome{Result: nodestatus.ResultDown}
		}, "group quorum"},
		"one node without VRRP": {func(in *doctor.ProbeResult) { single(in) },
			"config duplicate-address group memory-lock quorum"},
		"the owner ignores ARP": {func(in *doctor.ProbeResult) { single(in).Interfaces[0].Sysctls["arp_ignore"] = 8 },
			"config duplicate-address memory-lock quorum"},
		"an unrelated VRRP router has the VIP": {func(in *doctor.ProbeResult) {
			single(in)
			addClaim(in, "00:00:5e:00:01:33")
		}, "config group memory-lock quorum"},
		"standalone router": {func(in *doctor.ProbeResult) {
			single(in)
			in.Status.Election = nodestatus.ElectionVRRP
			in.Status.Members = nil
		}, "config duplicate-address group memory-lock"},
	} {
		in := healthyProbeResult()
		tc.change(&in)
		if got := strings.Join(clusterPasses(Examine(in)), " "); got != tc.want {
			t.Errorf("%s: the checks that pass = %q, want %q", name, got, tc.want)
		}
	}
}

// TestEveryCheckCanPass guards against a check that is counted, but never expected.
func TestEveryCheckCanPass(t *testing.T) {
	in := twoNetworkProbeResult()
	for _, a := range in.Answers {
		a.Facts.Witness = &doctor.Witness{}
		a.Facts.Routes = []doctor.Route{{ASPathLen: 100}}
		a.Facts.Sessions = []doctor.BGPSession{{HoldTimeMS: holdTimeMS}}
	}
	got := clusterPasses(Examine(in))
	for id, entry := range catalog {
		if entry.okText != "" && !slices.Contains(got, string(id)) {
			t.Errorf("the checks that pass in a healthy cluster = %q, want %q among them", got, id)
		}
	}
}

// TestUnhealthySuccessor checks that the doctor agrees with the status, which shows a standby's fault only
// after a few seconds.
func TestUnhealthySuccessor(t *testing.T) {
	for name, tc := range map[string]struct {
		ineligible             map[string][]string
		wantStatus, wantDoctor finding.Severity
	}{
		"new":     {nil, finding.OK, finding.Warning},
		"lasting": {map[string][]string{"no-lan": {"web"}}, finding.Warning, finding.Broken},
	} {
		in := healthyProbeResult()
		in.Status.VIPs[0].Forecast.IfFails = nodestatus.Outcome{
			Result: nodestatus.ResultUnhealthy, Code: "no-lan", Successors: []string{"n2"},
		}
		in.Status.Members[1].Ineligible = tc.ineligible
		if got := Verdict(Findings(*in.Status)); got != tc.wantStatus {
			t.Errorf("%s: the verdict of the status = %s, want %s", name, got, tc.wantStatus)
		}
		got, _ := slicesx.Find(Examine(in).Findings, func(f doctor.Finding) bool { return f.ID == "standby" })
		if got.Severity != tc.wantDoctor {
			t.Errorf("%s: the doctor's standby finding = %+v, want severity %s", name, got, tc.wantDoctor)
		}
	}
}

func TestStandbyFollowsForecast(t *testing.T) {
	n2 := []string{"n2"}
	for name, tc := range map[string]struct {
		outcome nodestatus.Outcome
		want    finding.Severity // zero for no finding
	}{
		"healthy":     {nodestatus.Outcome{Result: nodestatus.ResultHealthy, Successors: n2}, finding.OK},
		"unknown":     {nodestatus.Outcome{Result: nodestatus.ResultUnknown, Code: nodestatus.CodeSettling}, 0},
		"quorum lost": {nodestatus.Outcome{Result: nodestatus.ResultDown, Code: nodestatus.CodeQuorumLost}, 0},
		"replicas": {nodestatus.Outcome{Result: nodestatus.ResultDown, Code: nodestatus.CodeOtherRole, Successors: n2},
			finding.OK},
	} {
		in := healthyProbeResult()
		in.Status.VIPs[0].Forecast.IfFails = tc.outcome
		got, _ := slicesx.Find(Examine(in).Findings, func(f doctor.Finding) bool { return f.ID == "standby" })
		if got.Severity != tc.want {
			t.Errorf("%s: the standby finding = %+v, want severity %s", name, got, tc.want)
		}
	}
}
