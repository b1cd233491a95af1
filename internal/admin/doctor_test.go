package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/announce/bgp"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Claims from before the doctor's probes began must not be reported.
func TestRecentClaims(t *testing.T) {
	st := nodestatus.Status{VIPs: []nodestatus.VIPStatus{{Name: "web", Claims: []nodestatus.ClaimStatus{
		{Address: "10.0.0.200", MAC: "02:00:00:00:00:01", LastAgoMS: 100},
		{Address: "10.0.0.201", MAC: "02:00:00:00:00:02", LastAgoMS: 5000},
	}}}}
	want := []doctor.Claim{{Address: "10.0.0.200", MAC: "02:00:00:00:00:01"}}
	if got := recentClaims(st, time.Second); !slices.Equal(got, want) {
		t.Errorf("recentClaims within 1 s = %+v, want %+v", got, want)
	}
}

// TestRoutes exercises probeRoutes, in which several goroutines write the result for each route.
func TestRoutes(t *testing.T) {
	n := &Node{
		Config:     &config.Config{Address: netip.MustParseAddrPort("127.0.0.1:7950")},
		BGPSpeaker: bgp.New(bgp.Config{}),
	}
	st := nodestatus.Status{Node: "n1", VIPs: []nodestatus.VIPStatus{
		{Name: "web", Announce: "bgp", Owner: "n2", Addresses: []string{"192.0.2.1/32", "192.0.2.2/32"}},
		{Name: "here", Announce: "bgp", Owner: "n1", Addresses: []string{"192.0.2.3/32"}},
		{Name: "lan", Owner: "n2", Addresses: []string{"192.0.2.4/24"}},
	}}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so nothing is sent
	got := Diagnostics{n}.probeRoutes(ctx, st)
	if len(got) != 2 || got[0].Address != "192.0.2.1" || got[1].Address != "192.0.2.2" || got[0].Problem == "" ||
		got[1].Problem == "" {
		t.Errorf("probeRoutes with a cancelled context = %+v, want 192.0.2.1 and 192.0.2.2, each with a problem", got)
	}
}

// TestDoctorPeerRequestErrors checks a node's replies to probe requests that it cannot serve.
func TestDoctorPeerRequestErrors(t *testing.T) {
	n := &Node{}
	send := func(request any) (r doctorReply, err error) {
		b := must.Get(json.Marshal(request))(t)
		if b, err = (PeerHandler{NewDrills(n)}).Doctor(t.Context(), fsm.InstanceID{15: 1}, b); err != nil {
			return r, err
		}
		return r, json.Unmarshal(b, &r)
	}
	good := doctor.Request{Nonce: 1, Duration: doctor.MinProbeDuration}
	n.measureMu.Lock()
	if r, err := send(good); err != nil || !r.Busy || r.Facts != nil {
		t.Errorf("doctor request during another measurement = %+v, %v; want Busy, no facts and no error", r, err)
	}
	n.Shadow = true
	if _, err := send(good); !errors.Is(err, errShadow) {
		t.Errorf("doctor request in shadow mode = %v, want %v", err, errShadow)
	}
	for _, bad := range []any{doctor.Request{}, []int{}} {
		if _, err := send(bad); err == nil || errors.Is(err, errShadow) {
			t.Errorf("invalid doctor request %+v = %v, want a decoding or validation error", bad, err)
		}
	}
}

// FuzzFacts checks that any reply from a node is either evaluated or rejected.
func FuzzFacts(f *testing.F) {
	b, err := json.Marshal(doctorReply{
		Facts: &doctor.Facts{
			Name:     "n2",
			Instance: "2",
			Interfaces: []doctor.Interface{
				{Name: "eth0", Index: 2, Up: true, Carrier: true, VIPs: []string{"10.0.0.1"}},
			},
			Received:       []doctor.PacketCount{{From: "1", Kind: "small", Count: 1}},
			Paths:          []doctor.PathStats{{To: "1", Sent: 5, Replies: 5}},
			Claims:         []doctor.Claim{{MAC: "x"}},
			ForeignRouters: []doctor.ForeignRouter{{}},
		},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add([]byte(`{"busy":true}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var reply doctorReply
		if json.Unmarshal(b, &reply) != nil || reply.Facts == nil {
			return
		}
		first := doctor.Facts{
			Name:       "n1",
			Instance:   "1",
			Interfaces: reply.Facts.Interfaces,
			Paths:      []doctor.PathStats{{To: reply.Facts.Instance}},
		}
		r := diagnose.Examine(doctor.ProbeResult{
			Node:   "n1",
			Daemon: true,
			Status: &nodestatus.Status{},
			Answers: []doctor.Reply{
				{Name: "n1", Instance: "1", Facts: &first},
				{Name: "n2", Instance: reply.Facts.Instance, Facts: reply.Facts},
			},
		})
		for _, found := range r.Findings {
			if found.ID == "" || found.Severity == 0 ||
				found.Severity > finding.OK && found.Message == "" && found.ID != "problem" {
				t.Fatalf("Examine returned the finding %+v, want an ID, a severity and, unless it is OK, a message",
					found)
			}
		}
	})
}

func TestDoctorNamesOmittedNodes(t *testing.T) {
	var st nodestatus.Status
	for i := range doctor.MaxNodes + 2 {
		st.Members = append(st.Members, nodestatus.MemberStatus{Name: fmt.Sprint("n", i), Instance: fmt.Sprint(i)})
	}
	st.Instance = fmt.Sprint(doctor.MaxNodes + 1)
	nodes, omitted := Diagnostics{&Node{}}.selectNodes(st)
	if want := []string{"n63", "n64"}; len(nodes) != doctor.MaxNodes || nodes[0].Name != "n65" || !slices.Equal(omitted, want) {
		t.Errorf("selectNodes() on n65 = %d nodes from %s on, without %q; want %d from n65 on, without %q",
			len(nodes), nodes[0].Name, omitted, doctor.MaxNodes, want)
	}
}
