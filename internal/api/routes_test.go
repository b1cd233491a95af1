package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/must"
)

// sendRequest sends one request to the handler, and returns the status code and the body.
func sendRequest(t *testing.T, agent Agent, method, path, body string) (int, string) {
	t.Helper()
	w := httptest.NewRecorder()
	h := &handler{agent: agent, opts: options(), clientAccess: socketAccess}
	h.mux().ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	if got := w.Header().Get(VersionHeader); got != "1.2.3" {
		t.Errorf("%s %s: header %s = %q, want 1.2.3", method, path, VersionHeader, got)
	}
	if got := w.Header().Get("Content-Type"); got != "application/json" || !json.Valid(w.Body.Bytes()) {
		t.Errorf("%s %s: Content-Type %q, body %q; want application/json and valid JSON", method, path, got, w.Body)
	}
	return w.Code, strings.TrimSpace(w.Body.String())
}

func TestRoutes(t *testing.T) {
	large := `{"group":"` + strings.Repeat("x", maxBodySize) + `"}`
	for _, tc := range []struct {
		method, path, body string
		code               int
		want               string // in the body
	}{
		{"GET", "/v1/status", "", 200, `"cluster":"prod"`},
		{"HEAD", "/v1/status", "", 200, ``},
		{"GET", "/v1/vrrp", "", 200, `"node":"n1"`},
		{"POST", "/v1/vrrp", "", 405, `/v1/vrrp requires GET`},
		{"GET", "/healthz", "", 200, `{"healthy":true}`},
		{"GET", "/readyz", "", 200, `{"ready":true}`},
		{"POST", "/v1/release", "", 202, `{"groups":["web"]}`},
		{"POST", "/v1/release", "{}", 202, `{"groups":["web"]}`},
		{"POST", "/v1/release", `{"group":"web"}`, 400, `unknown field`},
		{"GET", "/", "", 404, `{"error":"/ does not exist in this version (1.2.3)"}`},
		{"GET", "//v1/status", "", 404, `does not exist`},
		{"GET", "/v1/status/", "", 404, `does not exist`},
		{"DELETE", "/v1/status", "", 405, `{"error":"/v1/status requires GET, not DELETE"}`},
		{"HEAD", "/v1/move", "", 405, `requires POST, not HEAD`},
		{"GET", "/v1/move", "", 405, `requires POST, not GET`},
		{"POST", "/v1/move", "", 400, `must name the group and the node`},
		{"POST", "/v1/move", `{"group":"web"}`, 400, `must name the group and the node`},
		{"POST", "/v1/move", `{"group":"web","node":"n2","force":true}`, 400, `unknown field \"force\"`},
		{"POST", "/v1/move", `{"group":"web","node":"n2"} {}`, 400, `data after the object`},
		{"POST", "/v1/move", `{"group":"web","node":"n2"}x`, 400, `one JSON object`},
		{"POST", "/v1/move", `{"group":1,"node":"n2"}`, 400, `one JSON object`},
		{"POST", "/v1/move", `["web","n2"]`, 400, `one JSON object`},
		{"POST", "/v1/move", `group=web`, 400, `one JSON object`},
		{"POST", "/v1/move", large, 413, `longer than 65536 bytes`},
	} {
		agent := &fakeAgent{status: fixedStatus(healthy())}
		got, body := sendRequest(t, agent, tc.method, tc.path, tc.body)
		if got != tc.code || !strings.Contains(body, tc.want) {
			t.Errorf("%s %s %.60s: response = %d %s, want %d containing %s",
				tc.method, tc.path, tc.body, got, body, tc.code, tc.want)
		}
		if want := tc.path == "/v1/release" && tc.code == 202; want != (agent.released == 1) {
			t.Errorf("%s %s %.60s: Release was called %d times, want a single call = %t",
				tc.method, tc.path, tc.body, agent.released, want)
		}
	}
}

// TestReleaseListsOwnedGroups checks that the response lists the groups assigned to this node,
// whether or not it serves them yet, and no others.
func TestReleaseListsOwnedGroups(t *testing.T) {
	st := healthy()
	st.VIPs = append(st.VIPs, nodestatus.VIPStatus{Name: "db", Owner: "n2", State: "backup"},
		nodestatus.VIPStatus{Name: "mail", Owner: "n1", State: "waiting"})
	_, body := sendRequest(t, &fakeAgent{status: fixedStatus(st)}, "POST", routeRelease.path, "")
	if want := `{"groups":["web","mail"]}`; body != want {
		t.Errorf("POST /v1/release = %s, want %s", body, want)
	}
	st.VIPs = nil
	_, body = sendRequest(t, &fakeAgent{status: fixedStatus(st)}, "POST", routeRelease.path, "")
	if want := `{"groups":[]}`; body != want {
		t.Errorf("POST /v1/release without groups = %s, want %s", body, want)
	}
}

// TestFrozenLoop checks that no route waits for an unresponsive agent loop for longer than its
// timeout.
func TestFrozenLoop(t *testing.T) {
	for _, tc := range []struct{ method, path, body string }{
		{"GET", routeHealth.path, ""},
		{"GET", routeReady.path, ""},
		{"GET", routeStatus.path, ""},
		{"GET", routeVRRP.path, ""},
		{"POST", routeRelease.path, ""},
		{"POST", routeMove.path, `{"group":"web","node":"n2"}`},
	} {
		synctest.Test(t, func(t *testing.T) {
			agent := &fakeAgent{status: hungStatus}
			began := time.Now()
			got, body := sendRequest(t, agent, tc.method, tc.path, tc.body)
			if got != 503 || !strings.Contains(body, "did not respond within 1s") {
				t.Errorf("%s with a hung agent = %d %s, want 503 with \"did not respond within 1s\"",
					tc.path, got, body)
			}
			if took := time.Since(began); took != statusTimeout {
				t.Errorf("%s with a hung agent took %s, want %s", tc.path, took, statusTimeout)
			}
			if agent.released != 0 {
				t.Errorf("%s with a hung agent called Release %d times, want 0", tc.path, agent.released)
			}
		})
	}
}

func TestReady(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*nodestatus.Status)
		want   string
	}{
		"not formed": {func(s *nodestatus.Status) {
			s.ClusterID = ""
			s.State = "forming"
		}, "the cluster is not formed yet (state forming)"},
		"voter waits": {func(s *nodestatus.Status) { s.Ready = false }, "does not confirm leases yet"},
		"no vote": {func(s *nodestatus.Status) {
			s.Members = []nodestatus.MemberStatus{{Name: s.Node, Alive: true, Ready: true}}
		}, "not a voter yet"},
	} {
		st := healthy()
		tc.change(&st)
		got, body := sendRequest(t, &fakeAgent{status: fixedStatus(st)}, "GET", routeReady.path, "")
		if got != 503 || !strings.Contains(body, tc.want) {
			t.Errorf("%s: GET /readyz = %d %s, want 503 containing %q", name, got, body, tc.want)
		}
	}
	st := nodestatus.Status{Node: "n1", Election: "vrrp", State: "running"}
	got, body := sendRequest(t, &fakeAgent{status: fixedStatus(st)}, "GET", routeReady.path, "")
	if got != 503 || !strings.Contains(body, "a previous run") {
		t.Errorf("with election: vrrp before the cleanup, GET /readyz = %d %s, want 503 that mentions a previous run",
			got, body)
	}
	st.Ready = true
	got, body = sendRequest(t, &fakeAgent{status: fixedStatus(st)}, "GET", routeReady.path, "")
	if got != 200 || body != `{"ready":true}` {
		t.Errorf("with election: vrrp after the cleanup, GET /readyz = %d %s, want 200 with ready = true", got, body)
	}
	failing := func(context.Context) (nodestatus.Status, error) {
		return nodestatus.Status{}, errors.New("the agent has stopped")
	}
	got, body = sendRequest(t, &fakeAgent{status: failing}, "GET", routeReady.path, "")
	if got != 503 || body != `{"error":"the agent has stopped"}` {
		t.Errorf("with a stopped agent, GET /readyz = %d %s, want 503 with the agent's error", got, body)
	}
}

// movingAgent returns an agent whose status shows the result of a move after the given number of
// polls.
func movingAgent(polls int, after nodestatus.VIPStatus) *fakeAgent {
	requested := false
	seen := 0
	return &fakeAgent{
		move: func(string, string) error {
			requested = true
			return nil
		},
		status: func(context.Context) (nodestatus.Status, error) {
			st := healthy()
			if requested {
				seen++
				if seen > polls {
					st.VIPs[0] = after
				}
			}
			return st, nil
		},
	}
}

const moveBody = `{"group":"web","node":"n2"}`

// An undoneMoveAdmin has a history in which the group web has moved to n2, and returned.
type undoneMoveAdmin struct{ Admin }

func (undoneMoveAdmin) Events(uint64) (Events, error) {
	return Events{Events: []Event{
		{Index: 9, Group: "web", To: "n2", Reason: "move"},
		{Index: 10, Group: "web", To: "n1", Reason: "stop-failed"},
	}}, nil
}

func TestMoveThatIsUndoneAtOnce(t *testing.T) {
	agent := movingAgent(0, nodestatus.VIPStatus{Name: "web", Owner: "n1", Epoch: 10, BeforeActive: true})
	agent.Admin = undoneMoveAdmin{}
	const want = `{"epoch":9,"from":"n1","to":"n2"}`
	if got, body := sendRequest(t, agent, "POST", routeMove.path, moveBody); got != 200 || body != want {
		t.Errorf("POST /v1/move = %d %s, want 200 %s", got, body, want)
	}
}

func TestMove(t *testing.T) {
	moved := nodestatus.VIPStatus{Name: "web", Owner: "n2", Epoch: 9}
	for _, polls := range []int{0, 1, 50} { // a follower applies the move with a delay
		synctest.Test(t, func(t *testing.T) {
			got, body := sendRequest(t, movingAgent(polls, moved), "POST", routeMove.path, moveBody)
			if got != 200 || body != `{"epoch":9,"from":"n1","to":"n2"}` {
				t.Errorf("move applied after %d polls: response = %d %s, want 200 with epoch 9, from n1 to n2",
					polls, got, body)
			}
		})
	}
	synctest.Test(t, func(t *testing.T) {
		overtaken := nodestatus.VIPStatus{Name: "web", Owner: "n3", Epoch: 10, Reason: "not-open"}
		got, body := sendRequest(t, movingAgent(0, overtaken), "POST", routeMove.path, moveBody)
		if got != 409 || !strings.Contains(body, "its owner is n3 since epoch 10 (not-open)") {
			t.Errorf("move superseded by another assignment: response = %d %s, want 409 that names n3 and epoch 10",
				got, body)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got, body := sendRequest(t, movingAgent(1<<30, moved), "POST", routeMove.path, moveBody)
		if got != 504 || !strings.Contains(body, "has not applied it") || time.Since(began) != MoveTimeout {
			t.Errorf("move that is never applied: response = %d %s after %s, want 504 with \"has not applied it\" after %s",
				got, body, time.Since(began), MoveTimeout)
		}
	})
}

func TestMoveRefused(t *testing.T) {
	for _, tc := range []struct {
		err  error
		code int
	}{
		{errors.New(`there is no node "n9"`), 409},
		{fmt.Errorf("apply: %w", fsm.ErrStale), 409},
		{fmt.Errorf("propose: %w", raftnode.ErrNotLeader), 503},
		{raftnode.ErrBusy, 503},
		{fmt.Errorf("%w: leadership lost", raftnode.ErrUnknownOutcome), 504},
		{context.DeadlineExceeded, 504},
	} {
		agent := &fakeAgent{status: fixedStatus(healthy()), move: func(string, string) error { return tc.err }}
		got, body := sendRequest(t, agent, "POST", routeMove.path, moveBody)
		var p errorResponse
		must.Do(t, json.Unmarshal([]byte(body), &p))
		if want := "move web to n2: " + tc.err.Error(); got != tc.code || p.Error != want {
			t.Errorf("POST /v1/move = %d %s, want %d with the error %q", got, body, tc.code, want)
		}
	}
}

// FuzzReadBody checks that any body accepted as a move request is a single JSON object with only
// the two known fields.
func FuzzReadBody(f *testing.F) {
	for _, seed := range []string{moveBody, "", "{}", "null", `{"group":"a"}{}`, `[1]`, `{"group":null,"node":"n"}`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, body string) {
		var req MoveRequest
		r := httptest.NewRequest("POST", routeMove.path, strings.NewReader(body))
		if err := readBody(r, &req); err != nil {
			if statusCodeFor(err) != http.StatusBadRequest {
				t.Fatalf("readBody(%q) = %v, which maps to status %d, want 400", body, err, statusCodeFor(err))
			}
			return
		}
		text := strings.TrimSpace(body)
		if text != "" && text != "null" && (text[0] != '{' || !json.Valid([]byte(text))) {
			t.Fatalf("readBody(%q) succeeded, want an error for anything but a single JSON object", body)
		}
	})
}

func TestMoveWarnsOfLostAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		agent := movingAgent(0, nodestatus.VIPStatus{Name: "web", Owner: "n2", Epoch: 9})
		agent.endsLoss = true
		const want = `"warning":"n2 has lost its own address`
		if _, body := sendRequest(t, agent, "POST", routeMove.path, moveBody); !strings.Contains(body, want) {
			t.Errorf("a move that ends a loss returns %s, want it to contain %s", body, want)
		}
	})
}
