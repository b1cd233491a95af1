package admin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/protocol"
)

// healthyCluster returns the status of a healthy three-node cluster, and of a group that n1 owns.
func healthyCluster() (nodestatus.Status, nodestatus.VIPStatus) {
	st := nodestatus.Status{Node: "n2", Quorum: true}
	for _, name := range []string{"n1", "n2", "n3"} {
		st.Members = append(st.Members, nodestatus.MemberStatus{
			Name:  name,
			Role:  "member",
			Voter: true,
			Alive: true,
			Ready: true,
		})
	}
	return st, nodestatus.VIPStatus{Name: "web", Owner: "n1", State: "backup", Open: true}
}

func TestHealthObjections(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*nodestatus.Status, *nodestatus.VIPStatus)
		kill   bool
		want   []string // a substring of each objection
	}{
		"healthy cluster": {func(*nodestatus.Status, *nodestatus.VIPStatus) {}, true, nil},
		"one node down": {func(st *nodestatus.Status, _ *nodestatus.VIPStatus) { st.Members[2].Alive = false },
			true, []string{"without n1 too few voters remain"}},
		"one node not ready": {func(st *nodestatus.Status, _ *nodestatus.VIPStatus) { st.Members[2].Ready = false },
			true, []string{"without n1 too few voters"}},
		"one node down, move": {func(st *nodestatus.Status, _ *nodestatus.VIPStatus) {
			st.Members[2].Alive = false
		}, false, nil},
		"two nodes down, move": {func(st *nodestatus.Status, _ *nodestatus.VIPStatus) {
			st.Members[2].Alive = false
			st.Members[1].Alive = false
		}, false, []string{"too few voters remain"}},
		"one non-voter": {func(st *nodestatus.Status, _ *nodestatus.VIPStatus) { st.Members[2].Voter = false }, true,
			[]string{"without n1 too few voters"}},
		"no quorum": {func(st *nodestatus.Status, _ *nodestatus.VIPStatus) { st.Quorum = false }, false,
			[]string{"has no quorum"}},
		"group not served": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) { v.Open = false }, false,
			[]string{"is not serving it"}},
		"group served by this node": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) {
			v.Open = false
			v.State = "active"
		}, false, nil},
		"held without quorum": {func(_ *nodestatus.Status, v *nodestatus.VIPStatus) { v.Unconfirmed = true }, true,
			[]string{"on_quorum_loss: hold"}},
	} {
		st, v := healthyCluster()
		tc.change(&st, &v)
		got := healthObjections(st, v, tc.kill)
		if !slices.EqualFunc(got, tc.want, strings.Contains) {
			t.Errorf("%s: healthObjections = %q, want objections containing %q", name, got, tc.want)
		}
	}
}

// A drill must outlast the failover, because a dead daemon's kernel serves the VIP until the lease
// expires.
func TestCheckDuration(t *testing.T) {
	cfg := &config.Config{Lease: config.DefaultLease, Fence: config.BPF}
	for forMS, want := range map[time.Duration]bool{1858: false, 1857: true, 10_000: false} {
		if got := checkDuration(cfg, forMS*time.Millisecond); (got != nil) != want {
			t.Errorf("checkDuration for a drill of %d ms and a failover of 857.5 ms = %q, want an objection: %v",
				forMS, got, want)
		}
	}
}

func TestCaveatIfProbingEndsBeforeWorstCase(t *testing.T) {
	for _, tt := range []struct {
		worstMS    float64
		isUp, want bool
	}{
		{worstMS: 12_000, want: true},
		{worstMS: 12_000, isUp: true},
		{worstMS: 4_000},
	} {
		var r drillRun
		r.report.Probe = "n3"
		r.report.DurationMS = 10_000
		r.report.WorstFailoverMS = tt.worstMS
		r.report.UpAtEnd = tt.isUp
		if got := r.caveats(); (got != nil) != tt.want {
			t.Errorf("caveats() for %+v = %q, want a note: %t", tt, got, tt.want)
		}
	}
}

func TestSelfMeasureObjections(t *testing.T) {
	for name, tc := range map[string]struct {
		thirdAlive bool
		want       []string // a substring of each objection
	}{
		"healthy pair":    {true, nil},
		"third node down": {false, []string{"n3 is unreachable"}},
	} {
		st, _ := healthyCluster()
		st.Members[2].Alive = tc.thirdAlive
		if got := selfMeasureObjections(st); !slices.EqualFunc(got, tc.want, strings.Contains) {
			t.Errorf("%s: selfMeasureObjections = %q, want objections containing %q", name, got, tc.want)
		}
	}
}

func TestNextOwner(t *testing.T) {
	e := fsm.Explanation{
		Group: "web",
		Owner: "n1",
		Candidates: []fsm.Candidate{
			{Name: "n1", Fit: true},
			{Name: "n2", Why: []string{"drained"}},
			{Name: "n3", Fit: true},
		},
	}
	alone := fsm.Explanation{Group: "web", Owner: "n1", Candidates: e.Candidates[:1]}
	unfit := fsm.Explanation{Group: "web", Owner: "n1", Candidates: e.Candidates[:2]}
	noAddress := fsm.Explanation{Group: "web", Owner: "n1", Candidates: []fsm.Candidate{
		{Name: "n2", Fit: true, Unfit: []string{"no-source-address"}, Why: []string{"lacks its address"}},
	}}
	for _, tc := range []struct {
		e          fsm.Explanation
		to         string
		next, want string
	}{
		{e, "", "n3", ""},
		{e, "n3", "n3", ""},
		{e, "n2", "n2", "n2 cannot take over web: n2 drained"},
		{e, "n1", "n1", "n1 already owns web"},
		{e, "n9", "n9", "n9 is not a node of this cluster"},
		{alone, "", "", "no other node can take over web"},
		{unfit, "", "", "no other node can take over web: n2 drained"},
		{noAddress, "", "", "no other node can take over web: n2 lacks its address"},
	} {
		next, why := nextOwner(tc.e, "n1", tc.to)
		if next != tc.next || (why == "") != (tc.want == "") || !strings.HasPrefix(why, tc.want) {
			t.Errorf("nextOwner(owner n1, to %q) = %q, %q; want %q, %q", tc.to, next, why, tc.next, tc.want)
		}
	}
}

func TestEvaluateDrill(t *testing.T) {
	const before = 17
	good := api.TryReport{
		TryPlan:  api.TryPlan{Group: "web", Fault: "kill", Address: "10.0.0.200", Owner: "n1", WorstFailoverMS: 850},
		Probe:    "n3",
		NewOwner: "n2",
		Epoch:    18,
		Analysis: drill.Analysis{OutageMS: 300, MinOutageMS: 290, ResolutionMS: 5, UpAtEnd: true},
	}
	for name, tc := range map[string]struct {
		change func(*api.TryReport)
		want   []string // a substring of each failure
	}{
		"successful failover": {func(*api.TryReport) {}, nil},
		"two owners": {func(r *api.TryReport) { r.TwoOwnersMS = 5 },
			[]string{"two hosts answered for 10.0.0.200 at the same time for 5 ms"}},
		"outage too long": {func(r *api.TryReport) {
			r.OutageMS = 900
			r.MinOutageMS = 890
		}, []string{"was down for 900 ms (at least 890 ms); the configured worst case is 850 ms"}},
		"probe stalled": {func(r *api.TryReport) { r.ResolutionMS = 900 }, []string{"n3 sent no probe for 900 ms"}},
		"no node took over": {func(r *api.TryReport) {
			r.Epoch = before
			r.NewOwner = "n1"
			r.OutageMS = 9000
		}, []string{"no node took over", "was down"}},
		"group left without an owner": {func(r *api.TryReport) {
			r.NewOwner = ""
			r.UpAtEnd = false
		}, []string{"no node took over"}},
		"VIP still down": {func(r *api.TryReport) { r.UpAtEnd = false },
			[]string{"n2 took over, but the VIP is still down"}},
		"owner recovered": {func(r *api.TryReport) {
			r.Epoch = before
			r.NewOwner = "n1"
			r.OwnerRecovered = true
		}, nil},
		"nothing measured": {func(r *api.TryReport) {
			r.Probe = ""
			r.Analysis = drill.Analysis{}
		}, []string{"nothing was measured"}},
	} {
		r := good
		tc.change(&r)
		if got := evaluateDrill(r, before, ""); !slices.EqualFunc(got, tc.want, strings.Contains) {
			t.Errorf("%s: evaluateDrill = %q, want failures containing %q", name, got, tc.want)
		}
	}
}

// A request that is malformed, unknown, or about a probe that does not exist must be rejected.
func TestInvalidDrillRequests(t *testing.T) {
	drills := NewDrills(&Node{})
	drills.Host = nil // an invalid request must not reach the host
	for request, want := range map[string]string{
		`{`:                      "decode the request",
		`{}`:                     "does not support the request",
		`{"result":{"nonce":7}}`: "is not probing",
	} {
		_, err := PeerHandler{Drills: drills}.Try(t.Context(), fsm.InstanceID{}, []byte(request))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("PeerHandler.Try(%s) = %v, want an error containing %q", request, err, want)
		}
	}
}

// A request with Stop ends the probe, and its result can be fetched more than once.
func TestProbeResult(t *testing.T) {
	drills := NewDrills(&Node{})
	stopped := false
	probe := &vipProbe{
		startProbeRequest: startProbeRequest{Nonce: 7, Group: "web", Epoch: 3, DurationMS: 2000},
		started:           time.Now(),
		stop:              func() { stopped = true },
		done:              make(chan struct{}),
	}
	probe.deadline = probe.started.Add(time.Hour)
	drills.lastProbe.Store(probe)
	probe.recordRequest(probe.started)
	probe.recordReply(probe.started.Add(1e6), []byte{2, 0, 0, 0, 0, 1})
	close(probe.done)
	for range 2 {
		got, err := drills.waitForProbeResult(t.Context(), probeResultRequest{Nonce: 7, Stop: true})
		if err != nil || got.BecameOwner || got.Seen == nil || got.Seen.Requests != 1 || got.Seen.Answered != 1 ||
			got.Seen.Hosts[0].MAC != "02:00:00:00:00:01" {
			t.Errorf("waitForProbeResult = %+v with analysis %+v, %v; want BecameOwner false, "+
				"1 request answered by 02:00:00:00:00:01, and no error", got, got.Seen, err)
		}
	}
	if !stopped {
		t.Error("waitForProbeResult with Stop left the probe running, want it stopped")
	}
}

func TestWorstFailoverIncludesDisks(t *testing.T) {
	cfg := &config.Config{Lease: config.DefaultLease, Fence: config.BPF}
	fast := worstFailover(cfg, nodestatus.Status{})
	slow := worstFailover(cfg, nodestatus.Status{SlowestSyncMS: 50})
	if want := protocol.DiskDelay(50 * time.Millisecond); slow-fast != want {
		t.Errorf("worstFailover() = %v on fast disks and %v at 50 ms a sync, want a difference of %v", fast, slow, want)
	}
}

func TestExplanationHasEachDetailOnce(t *testing.T) {
	const lost, check = "interface eth1 has lost its own IPv4 address", "check web: exit status 1"
	got := addDetails([]string{"lacks an address for this group: " + lost}, []string{check, lost})
	if want := []string{"lacks an address for this group: " + lost, check}; !slices.Equal(got, want) {
		t.Errorf("addDetails() = %q, want %q", got, want)
	}
}
