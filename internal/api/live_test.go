package api

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A watcher reads server-sent events.
type watcher struct {
	t     *testing.T
	lines *bufio.Scanner
}

func watch(t *testing.T, agent Agent) (w watcher, server *httptest.Server) {
	t.Helper()
	server = httptest.NewServer((&handler{
		agent:        agent,
		opts:         options(),
		clientAccess: fixedAccess(accessAnonymous),
		metrics:      http.NotFoundHandler(),
	}).mux())
	t.Cleanup(server.Close)
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+routeLive.path, nil))(t)
	resp := must.Get(server.Client().Do(req))(t)
	t.Cleanup(func() { _ = resp.Body.Close() })
	if got := resp.Header.Get("Content-Type"); resp.StatusCode != http.StatusOK || got != "text/event-stream" {
		t.Fatalf("GET %s = %s with Content-Type %q, want 200 with text/event-stream", routeLive.path, resp.Status, got)
	}
	w = watcher{t, bufio.NewScanner(resp.Body)}
	w.lines.Buffer(nil, 1<<20)
	return w, server
}

// next decodes the next message of the given kind, skipping all others.
func (w watcher) next(kind string, into any) {
	w.t.Helper()
	for w.lines.Scan() {
		if w.lines.Text() != "event: "+kind {
			continue
		}
		w.lines.Scan()
		must.Do(w.t, json.Unmarshal([]byte(strings.TrimPrefix(w.lines.Text(), "data: ")), into))
		return
	}
	w.t.Fatalf("the stream ended (error %v) before a %q message arrived", w.lines.Err(), kind)
}

// A liveAgent has one event, and a status that the test changes.
type liveAgent struct {
	fakeAgent
	moved, down atomic.Bool
}

func (a *liveAgent) Events(after uint64) (Events, error) {
	all := []Event{{Index: 7, At: time.Now(), Kind: "owner", Group: "web", To: "n1", Reason: "owner-lost"}}
	return Events{Index: 7, Events: all[min(after/7, 1):]}, nil
}

// TestLive checks that a viewer receives the history and status first, then lease updates, and any
// change immediately.
func TestLive(t *testing.T) {
	agent := &liveAgent{}
	agent.status = func(context.Context) (nodestatus.Status, error) {
		st := healthy()
		st.VIPs[0].LeaseRemainingMS = 231.4
		if agent.moved.Load() {
			st.VIPs[0].Owner = "n2"
			st.VIPs[0].State = "backup"
			st.VIPs[0].LeaseRemainingMS = 0
			st.VIPs[0].LeaseRecordMS = 199
		}
		if agent.down.Load() {
			return st, errors.New("the loop hangs")
		}
		return st, nil
	}
	w, _ := watch(t, agent)
	var past LiveEvents
	w.next("events", &past)
	if past.After != 0 || past.Index != 7 || len(past.Events.Events) != 1 || past.Reasons["owner-lost"] == "" {
		t.Errorf("first events message = %+v, want After 0, Index 7, 1 event and a description of owner-lost", past)
	}
	var now struct {
		Verdict, What, Basis string
		Status               nodestatus.Status
	}
	w.next("status", &now)
	if now.Verdict != "ok" || now.What == "" || now.Status.VIPs[0].Owner != "n1" {
		t.Errorf("first status message = %+v, want the verdict ok, a summary and the owner n1", now)
	}
	if !strings.Contains(now.Basis, "lease") || strings.Contains(now.Basis, "231") {
		t.Errorf("basis = %q, want the lease without the remaining 231 ms", now.Basis)
	}
	var left map[string]float64
	w.next("leases", &left)
	if left["web"] != 231.4 {
		t.Errorf("leases message while this node owns web = %v, want the remaining lease 231.4", left)
	}
	agent.moved.Store(true)
	for now.Status.VIPs[0].Owner != "n2" {
		w.next("status", &now)
	}
	w.next("leases", &left)
	if left["web"] != 199 {
		t.Errorf("leases message after web moved to n2 = %v, want the lease record 199", left)
	}
	agent.down.Store(true)
	var silent errorResponse
	w.next("silent", &silent)
	if silent.Error != "the loop hangs" {
		t.Errorf("silent message = %+v, want the agent's error \"the loop hangs\"", silent)
	}
}

// TestViewerLimit checks that a viewer above the limit is refused, and is not counted afterwards.
func TestViewerLimit(t *testing.T) {
	h := &handler{
		agent:        &liveAgent{fakeAgent: fakeAgent{status: fixedStatus(healthy())}},
		opts:         options(),
		clientAccess: fixedAccess(accessAnonymous),
		metrics:      http.NotFoundHandler(),
	}
	h.viewers.Store(maxViewers)
	w := httptest.NewRecorder()
	h.mux().ServeHTTP(w, httptest.NewRequest(http.MethodGet, routeLive.path, nil))
	if w.Code != http.StatusServiceUnavailable || h.viewers.Load() != maxViewers {
		t.Errorf("live view above the limit = %d %s with %d viewers, want 503 with %d",
			w.Code, w.Body, h.viewers.Load(), maxViewers)
	}
}
