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
	answer := must.Get(server.Client().Do(req))(t)
	t.Cleanup(func() { _ = answer.Body.Close() })
	if got := answer.Header.Get("Content-Type"); answer.StatusCode != http.StatusOK || got != "text/event-stream" {
		t.Fatal(answer.Status, got)
	}
	w = watcher{t, bufio.NewScanner(answer.Body)}
	w.lines.Buffer(nil, 1<<20)
	return w, server
}

// next is the next message of that kind; others are passed over.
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
	w.t.Fatalf("no %s came: %v", kind, w.lines.Err())
}

// A liveAgent has a history, and its status changes while it is looked at.
type liveAgent struct {
	fakeAgent
	owner, down atomic.Bool
}

func (o *liveAgent) Events(after uint64) (Events, error) {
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
		if agent.owner.Load() {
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
		t.Errorf("%+v", past)
	}
	var now struct {
		Verdict, What string
		Status        nodestatus.Status
	}
	w.next("status", &now)
	if now.Verdict != "ok" || now.What == "" || now.Status.VIPs[0].Owner != "n1" {
		t.Errorf("%+v", now)
	}
	var left map[string]float64
	if w.next("leases", &left); left["web"] != 231.4 {
		t.Error(left)
	}
	agent.owner.Store(true)
	for now.Status.VIPs[0].Owner != "n2" {
		w.next("status", &now)
	}
	if w.next("leases", &left); left["web"] != 199 {
		t.Error(left)
	}
	agent.down.Store(true)
	var silent errorResponse
	if w.next("silent", &silent); silent.Error != "the loop hangs" {
		t.Error(silent)
	}
}

// TestViewerLimit: half of the connections stay free of viewers, and one who leaves makes room.
func TestViewerLimit(t *testing.T) {
	h := &handler{
		agent:        &liveAgent{fakeAgent: fakeAgent{status: answers(healthy())}},
		opts:         options(),
		clientAccess: fixedAccess(accessAnonymous),
		metrics:      http.NotFoundHandler(),
	}
	h.viewers.Store(maxViewers)
	w := httptest.NewRecorder()
	h.mux().ServeHTTP(w, httptest.NewRequest(http.MethodGet, routeLive.path, nil))
	if w.Code != http.StatusServiceUnavailable || h.viewers.Load() != maxViewers {
		t.Error(w.Code, w.Body, h.viewers.Load())
	}
}
