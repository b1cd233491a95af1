package metrics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/tests/testutil/must"
)

const ms = time.Millisecond

var self = fsm.InstanceID{1}

// A fakeNode supplies the status and the state from which metrics are derived.
type fakeNode struct {
	status      nodestatus.Status
	err         error
	state       *fsm.State
	statusCalls int // calls of Status
}

func newFakeNode() *fakeNode {
	return &fakeNode{
		state: &fsm.State{Level: fsm.Level, Index: 40, Events: []*fsm.Event{
			{
				Index:   11,
				Kind:    fsm.EventOwnerChanged,
				Group:   "web",
				From:    fsm.InstanceID{2},
				To:      self,
				Reason:  fsm.ReasonMove,
				Opened:  true,
				Updated: 12,
			},
			{
				Index:   31,
				Kind:    fsm.EventOwnerChanged,
				Group:   "web",
				From:    fsm.InstanceID{2},
				To:      self,
				Reason:  fsm.ReasonLost,
				Opened:  true,
				Updated: 35,
				Phases: fsm.FailoverPhases{
					Detected:  250 * ms,
					Elected:   30 * ms,
					Committed: 8 * ms,
					Waited:    20 * ms,
					Bound:     6 * ms,
					Announced: 4 * ms,
				},
			},
			{
				Index:   32,
				Kind:    fsm.EventOwnerChanged,
				Group:   "db",
				From:    self,
				To:      fsm.InstanceID{2},
				Reason:  fsm.ReasonMove,
				Opened:  true,
				Updated: 36,
			},
		}},
		status: nodestatus.Status{
			Node:      "n1",
			ClusterID: "fedc",
			Quorum:    true,
			Ready:     true,
			LeaseMS:   250,
			Revision:  3,
			Election:  "raft",
			Problems:  []string{"the disk is full"},
			Members: []nodestatus.MemberStatus{
				{Name: "n1", Voter: true, Alive: true},
				{Name: "n2", Link: &nodestatus.LinkQuality{LossIn: 0.6, RTTMS: 2}, Paths: []nodestatus.PathStatus{
					{Network: "first", State: pathstate.Unstable}, {Network: "second", State: pathstate.Up},
				}},
			},
			LongestPauseMS: 1400,
			Around: nodestatus.Around{
				FenceDrops: map[string]uint64{"10.0.0.200": 3, "2001:db8::200": 4, "10.0.0.201": 9},
				Refused:    map[string]uint64{"other-cluster": 2},
				Foreign:    map[string]uint64{"undecryptable": 5},
			},
			VIPs: []nodestatus.VIPStatus{
				{
					Name:             "web",
					VRRP:             &nodestatus.VRRPStatus{ID: 51},
					Addresses:        []string{"10.0.0.200/24", "2001:db8::200/64"},
					State:            "active",
					LeaseRemainingMS: 231.5,
					Unconfirmed:      true,
					HookFailure:      "exit status 1",
					Problem:          "somebody claims it",
					Claims: []nodestatus.ClaimStatus{
						{Address: "10.0.0.200", MAC: "02:00:00:00:00:99", Count: 2},
					},
				},
				{Name: "db", Addresses: []string{"10.0.0.201/24"}, State: "backup"},
			},
		},
	}
}

func (f *fakeNode) metrics() *Metrics {
	adverts := NewAdverts()
	adverts.Sent(51, nil)
	adverts.Sent(51, errors.New("no device"))
	adverts.Received(51, true, "accepted")
	for vrid := range 6 {
		adverts.Received(uint8(vrid), false, "vrid-unknown")
	}
	return New(Source{
		Version: "1.2.3",
		Status: func(context.Context) (nodestatus.Status, error) {
			f.statusCalls++
			return f.status, f.err
		},
		Adverts: adverts,
		Raft: func() raftnode.Stats {
			s := raftnode.Stats{State: "leader", Term: 4, LastIndex: 41, CommitIndex: 40, Applied: 40}
			s.Writes.Count = 2
			s.Writes.Sum = 3 * ms
			s.Writes.Classes[len(s.Writes.Classes)-1] = 2
			return s
		},
		State:      func() *fsm.State { return f.state },
		Self:       self,
		StartIndex: 20,
	})
}

func scrape(t *testing.T, m *Metrics) string {
	t.Helper()
	w := httptest.NewRecorder()
	m.Handler(slog.New(slog.DiscardHandler)).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if w.Code != http.StatusOK {
		t.Fatalf("GET /metrics = %d %s, want 200", w.Code, w.Body)
	}
	return w.Body.String()
}

func wantLines(t *testing.T, text string, lines ...string) {
	t.Helper()
	for _, l := range lines {
		if !strings.Contains("\n"+text, "\n"+l+"\n") {
			t.Errorf("the scrape does not contain the line %q", l)
		}
	}
}

func TestScrape(t *testing.T) {
	f := newFakeNode()
	m := f.metrics()
	m.Transition(core.Transition{Group: "web", To: "backup"})
	m.Transition(core.Transition{Group: "web", From: "backup", To: "active", Reason: "owner-lost"})
	m.Transition(core.Transition{Group: "web", From: "backup", To: "fault", Reason: "no-carrier"})
	m.Transition(core.Transition{Group: "web", From: "active", To: "backup", Reason: "move"})
	m.Transition(core.Transition{Group: "gone", To: "active"})
	// A new series starts at zero, because increase() would miss its first value.
	wantLines(t, scrape(t, m),
		`quorate_foreign_claims_total{mac="02:00:00:00:00:99",vip="web"} 0`,
		`quorate_vip_transitions_total{reason="move",vip="web"} 0`,
		`quorate_connections_refused_total{reason="other-cluster"} 0`,
		`quorate_vrrp_adverts_total{dir="in",result="vrid-unknown",vrid="other"} 0`,
		`quorate_failover_seconds_count{phase="detect"} 0`,
		`quorate_failover_seconds_bucket{phase="detect",le="+Inf"} 0`)
	f.statusCalls = 0
	text := scrape(t, m)
	wantLines(t, text,
		`quorate_build_info{version="1.2.3"} 1`, `quorate_up 1`, `quorate_quorum 1`, `quorate_voters_may_fail -1`,
		`quorate_ready 1`, `quorate_lease_seconds 0.25`,
		`quorate_member_packet_loss_ratio{direction="in",member="n2"} 0.6`,
		`quorate_member_packet_loss_ratio{direction="out",member="n2"} 0`,
		`quorate_member_path_up{member="n2",network="first"} 0`,
		`quorate_member_path_up{member="n2",network="second"} 1`,
		`quorate_member_round_trip_seconds{member="n2"} 0.002`, `quorate_longest_pause_seconds 1.4`,
		`quorate_document_revision 3`, `quorate_problems 1`, `quorate_member_alive{member="n1"} 1`,
		`quorate_member_alive{member="n2"} 0`,
		`quorate_connections_refused_total{reason="other-cluster"} 2`,
		`quorate_foreign_datagrams_total{reason="undecryptable"} 5`,
		`quorate_vip_active{vip="web"} 1`, `quorate_vip_active{vip="db"} 0`, `quorate_vip_problem{vip="web"} 1`,
		`quorate_vip_hook_failed{vip="web"} 1`, `quorate_vip_hook_failed{vip="db"} 0`,
		`quorate_vip_problem{vip="db"} 0`,
		`quorate_without_proof{vip="web"} 1`, `quorate_lease_remaining_seconds{vip="web"} 0.2315`,
		`quorate_lease_remaining_seconds{vip="db"} 0`,
		`quorate_fence_drops_total{vip="web"} 7`, `quorate_fence_drops_total{vip="db"} 9`,
		`quorate_foreign_claims_total{mac="02:00:00:00:00:99",vip="web"} 2`,
		`quorate_vip_transitions_total{reason="owner-lost",vip="web"} 1`,
		`quorate_vip_transitions_total{reason="move",vip="web"} 1`,
		`quorate_vrrp_adverts_total{dir="out",result="sent",vrid="51"} 1`,
		`quorate_vrrp_adverts_total{dir="out",result="failed",vrid="51"} 1`,
		`quorate_vrrp_adverts_total{dir="in",result="accepted",vrid="51"} 1`,
		`quorate_vrrp_adverts_total{dir="in",result="vrid-unknown",vrid="other"} 6`,
		`quorate_raft_leader 1`, `quorate_raft_term 4`, `quorate_raft_last_index 41`, `quorate_raft_commit_index 40`,
		`quorate_raft_applied_index 40`,
		`quorate_raft_last_contact_seconds 0`, `quorate_raft_write_seconds_count 2`,
		`quorate_raft_write_seconds_sum 0.003`,
		`quorate_raft_write_seconds_bucket{le="1"} 0`, `quorate_raft_write_seconds_bucket{le="2.5"} 2`,
		`quorate_raft_commit_seconds_count 0`,
		`quorate_failover_seconds_count{phase="detect"} 1`, `quorate_failover_seconds_sum{phase="detect"} 0.25`,
		`quorate_failover_seconds_sum{phase="elect"} 0.038`, `quorate_failover_seconds_sum{phase="wait"} 0.02`,
		`quorate_failover_seconds_sum{phase="bind"} 0.006`, `quorate_failover_seconds_sum{phase="announce"} 0.004`,
		`quorate_failover_outage_seconds_count 1`, `quorate_failover_outage_seconds_sum 0.318`,
	)
	for _, name := range []string{"go_goroutines", "process_open_fds"} {
		if !strings.Contains(text, "\n"+name+" ") {
			t.Errorf("the scrape does not contain the runtime metric %s", name)
		}
	}
	if f.statusCalls != 1 {
		t.Errorf("one scrape queried the status %d times, want once", f.statusCalls)
	}
}

// TestCountersOnlyGrow checks that a second scrape does not count an owner change again, and that
// no counter decreases when its source is reset.
func TestCountersOnlyGrow(t *testing.T) {
	f := newFakeNode()
	m := f.metrics()
	m.Transition(core.Transition{Group: "web", To: "active", Reason: "first"})
	scrape(t, m)
	amended := *f.state.Events[1]
	amended.Updated = 41
	again := *f.state
	again.Index = 44
	again.Events = append(again.Events[:1:1], &amended, f.state.Events[2],
		&fsm.Event{
			Index:   43,
			Updated: 44,
			Kind:    fsm.EventOwnerChanged,
			Group:   "web",
			From:    fsm.InstanceID{2},
			To:      self,
			Reason:  fsm.ReasonMove,
			Opened:  true,
			Phases:  fsm.FailoverPhases{Waited: 5 * ms},
		})
	f.state = &again
	f.status.VIPs[0].Claims = []nodestatus.ClaimStatus{{Address: "10.0.0.200", MAC: "02:00:00:00:00:98", Count: 1}}
	scrape(t, m) // exports the series of the new MAC address as zero
	text := scrape(t, m)
	wantLines(t, text,
		`quorate_failover_seconds_count{phase="detect"} 1`, `quorate_failover_seconds_count{phase="wait"} 2`,
		`quorate_failover_outage_seconds_count 2`,
		`quorate_foreign_claims_total{mac="02:00:00:00:00:99",vip="web"} 2`,
		`quorate_foreign_claims_total{mac="02:00:00:00:00:98",vip="web"} 1`,
		`quorate_vip_transitions_total{reason="first",vip="web"} 1`)
	// Remove one VIP, and reset the fence's counter for the other.
	f.status.VIPs[0].Addresses = f.status.VIPs[0].Addresses[:1]
	f.status.FenceDrops = map[string]uint64{"10.0.0.200": 1}
	wantLines(t, scrape(t, m), `quorate_fence_drops_total{vip="web"} 8`)
	f.status.VIPs = f.status.VIPs[1:]
	if text := scrape(t, m); strings.Contains(text, `vip="web"`) {
		t.Error("the scrape still has series for the removed group web, want none")
	}
}

// TestClaimsAreBounded checks that another host cannot create unlimited series by varying its MAC
// address.
func TestClaimsAreBounded(t *testing.T) {
	m := newFakeNode().metrics()
	for i := range 1000 {
		m.countClaims(nodestatus.Status{VIPs: []nodestatus.VIPStatus{{Name: "web", Claims: []nodestatus.ClaimStatus{
			{Address: "10.0.0.200", MAC: fmt.Sprintf("02:00:00:00:%02x:%02x", i/256, i%256), Count: i + 1},
		}}}})
	}
	series := testutil.CollectAndCount(m.claims)
	others := testutil.ToFloat64(m.claims.WithLabelValues("web", otherMAC))
	if series != maxMACs+1 || others != 1000-maxMACs {
		t.Errorf("after claims from 1000 MAC addresses: %d series and %g claims counted as other, want %d and %d",
			series, others, maxMACs+1, 1000-maxMACs)
	}
}

// TestScrapeWithHungLoop checks that a scrape reports a hung agent loop and still exports the
// metrics that do not depend on it.
func TestScrapeWithHungLoop(t *testing.T) {
	f := newFakeNode()
	f.err = errors.New("the loop does not answer")
	text := scrape(t, f.metrics())
	wantLines(t, text, `quorate_up 0`, `quorate_raft_leader 1`)
	if strings.Contains(text, "quorate_vip_active{") {
		t.Error("the scrape has quorate_vip_active although the status query failed, want it omitted")
	}
}

// TestStandaloneVRRPMetrics checks that with election: vrrp, the lease, fence and quorum metrics
// are omitted instead of being exported as zero.
func TestStandaloneVRRPMetrics(t *testing.T) {
	f := newFakeNode()
	f.status.Election = nodestatus.ElectionVRRP
	m := New(Source{
		Status:  func(context.Context) (nodestatus.Status, error) { return f.status, nil },
		Adverts: NewAdverts(),
	})
	text := scrape(t, m)
	wantLines(t, text, `quorate_vip_active{vip="web"} 1`, `quorate_ready 1`)
	for _, name := range []string{"quorate_quorum", "quorate_raft", "quorate_lease", "quorate_fence",
		"quorate_member_alive"} {
		if strings.Contains(text, "\n"+name) {
			t.Errorf("the scrape has %s with election: vrrp, want it omitted", name)
		}
	}
}

func TestLint(t *testing.T) {
	m := newFakeNode().metrics()
	m.Transition(core.Transition{Group: "web", To: "active", Reason: "first"})
	found := must.Get(testutil.GatherAndLint(m))(t)
	for _, p := range found {
		t.Errorf("the linter reports a problem with the metric %s: %s", p.Metric, p.Text)
	}
	promtool(t, strings.NewReader(scrape(t, m)), "check", "metrics")
}

func TestSeriesOfDeletedObjectsDisappear(t *testing.T) {
	f := newFakeNode()
	m := f.metrics()
	scrape(t, m)
	f.status.VIPs = f.status.VIPs[1:]
	f.status.Members = f.status.Members[:1]
	m.Transition(core.Transition{Group: "never-scraped", To: "active"})
	text := scrape(t, m)
	for _, label := range []string{`vip="web"`, `vip="never-scraped"`, `vrid="51"`, `member="n2"`} {
		if strings.Contains(text, label) {
			t.Errorf("the scrape has series with %s, which the status no longer has; want none", label)
		}
	}
	wantLines(t, text, `quorate_vrrp_adverts_total{dir="in",result="vrid-unknown",vrid="other"} 6`)
}

func TestAbortedScrapeIsNotLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeNode().metrics()
		aborted := make(chan struct{})
		m.source.Status = func(context.Context) (nodestatus.Status, error) {
			<-aborted
			return nodestatus.Status{}, nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		var log strings.Builder
		handler := m.Handler(slog.New(slog.NewTextHandler(&log, nil)))
		handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil))
		close(aborted)
		synctest.Wait()
		if log.Len() > 0 {
			t.Errorf("an aborted scrape logged the following, want nothing:\n%s", &log)
		}
	})
}

func TestGatherErrorIsLoggedOnce(t *testing.T) {
	f := newFakeNode()
	f.status.Members = append(f.status.Members, f.status.Members[0]) // causes a duplicate series
	var log strings.Builder
	handler := f.metrics().Handler(slog.New(slog.NewTextHandler(&log, nil)))
	for range 3 {
		handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/metrics", nil))
	}
	if n := strings.Count(log.String(), "\n"); n != 1 {
		t.Errorf("three scrapes with a duplicate series logged %d lines, want 1:\n%s", n, &log)
	}
}
