package api

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A fakeAgent is an Agent whose methods call the given functions.
type fakeAgent struct {
	Admin
	status   func(context.Context) (nodestatus.Status, error)
	move     func(group, node string) error
	endsLoss bool // the result of Move
	doctor   func(DoctorRequest) (doctor.Report, error)
	try      func(TryRequest) (TryReport, error)

	mu       sync.Mutex
	released int
}

func (f *fakeAgent) Status(ctx context.Context) (nodestatus.Status, error) { return f.status(ctx) }

// VRRP fails whenever Status does.
func (f *fakeAgent) VRRP(ctx context.Context) (VRRP, error) {
	st, err := f.status(ctx)
	return VRRP{Node: st.Node}, err
}

func (f *fakeAgent) Move(_ context.Context, group, node string) (nodestatus.MoveEffects, error) {
	return nodestatus.MoveEffects{EndsAddressLoss: f.endsLoss}, f.move(group, node)
}

func (f *fakeAgent) Doctor(_ context.Context, req DoctorRequest) (doctor.Report, error) {
	return f.doctor(req)
}

func (f *fakeAgent) Try(_ context.Context, req TryRequest, _ string) (TryReport, error) {
	return f.try(req)
}

func (f *fakeAgent) Release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.released++
}

// healthy returns the status of a node that owns web in a formed cluster.
func healthy() nodestatus.Status {
	return nodestatus.Status{
		Cluster:   "prod",
		ClusterID: "c1",
		Node:      "n1",
		Instance:  "i1",
		Leader:    "n1",
		Quorum:    true,
		Ready:     true,
		Fence:     "bpf",
		LeaseMS:   250,
		RenewMS:   83.333,
		State:     "running",
		Members:   []nodestatus.MemberStatus{},
		VIPs: []nodestatus.VIPStatus{
			{Name: "web", Addresses: []string{"10.0.0.200/24"}, Owner: "n1", Epoch: 7, State: "active", Open: true},
		},
	}
}

func fixedStatus(st nodestatus.Status) func(context.Context) (nodestatus.Status, error) {
	return func(context.Context) (nodestatus.Status, error) { return st, nil }
}

// hungStatus simulates an agent loop that does not respond.
func hungStatus(ctx context.Context) (nodestatus.Status, error) {
	<-ctx.Done()
	return nodestatus.Status{}, ctx.Err()
}

func options() Options { return Options{Version: "1.2.3", Log: slog.New(slog.DiscardHandler)} }

// serve runs a server until the test ends, and returns the path of its socket.
func serve(t *testing.T, agent Agent) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "s")
	s := must.Get(Listen(path, agent, options()))(t)
	background.Run(t, s.Run)
	return path
}

func client(t *testing.T, path string) *Client {
	c := NewClient(path, "1.2.3")
	t.Cleanup(c.Close)
	return c
}

// httpStatusOf returns the HTTP status of an API error, and zero for any other error.
func httpStatusOf(err error) int {
	if e := (*Error)(nil); errors.As(err, &e) {
		return e.Code
	}
	return 0
}
