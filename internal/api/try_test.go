package api

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os/user"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor/drill"
	"github.com/quorate/quorate/tests/testutil/must"
)

func TestTry(t *testing.T) {
	outage := 12.5
	want := TryReport{
		TryPlan: TryPlan{
			Group:           "web",
			Fault:           "kill",
			Address:         "10.0.0.200",
			Owner:           "n2",
			Next:            "n1",
			Groups:          []string{"web"},
			Probes:          []string{"n3"},
			DurationMS:      2000,
			WorstFailoverMS: 857,
		},
		Probe: "n3",
		Analysis: drill.Analysis{
			Requests: 3,
			Answered: 2,
			OutageMS: 12.5,
			Hosts:    []drill.Host{{MAC: "02:00:00:00:00:01", Node: "n1", Replies: 2}},
		},
		NewOwner: "n1",
		Epoch:    9,
		Event:    &Event{Index: 9, Kind: "owner", OutageMS: &outage},
		Passed:   true,
	}
	var received TryRequest
	var agentErr error
	c := client(t, serve(t, &fakeAgent{try: func(r TryRequest) (TryReport, error) {
		received = r
		return want, agentErr
	}}))
	req := TryRequest{Group: "web", Kill: true, DurationMS: 2000, Force: true}
	got, err := c.Try(t.Context(), req)
	if err != nil || !reflect.DeepEqual(got, want) || received != req || received.Duration() != 2*time.Second {
		t.Errorf("Try(%+v) = %+v, %v and the agent got %+v; want %+v, nil and the same request of 2s",
			req, got, err, received, want)
	}
	if d := (TryRequest{}).Duration(); d != DefaultTryDuration {
		t.Errorf("Duration() of an empty request = %s, want the default %s", d, DefaultTryDuration)
	}
	for text, req := range map[string]TryRequest{
		"must name the group":            {},
		"a target node cannot be chosen": {Group: "web", Kill: true, To: "n1"},
		"want 2s to 10s":                 {Group: "web", DurationMS: 11000},
	} {
		if _, err := c.Try(t.Context(), req); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("Try(%+v) error = %v, want it to contain %q", req, err, text)
		}
	}
	agentErr = errors.New("nothing was done")
	if _, err := c.Try(t.Context(), req); err == nil || !strings.Contains(err.Error(), "nothing was done") {
		t.Errorf("Try() error = %v, want the agent's error %q", err, agentErr)
	}
}

// TestTryAsUnprivilegedUser checks that an unprivileged user of the socket may run a move drill,
// but not one that kills a daemon.
func TestTryAsUnprivilegedUser(t *testing.T) {
	calls := 0
	h := handler{
		clientAccess: socketAccess,
		opts:         options(),
		agent: &fakeAgent{try: func(TryRequest) (TryReport, error) {
			calls++
			return TryReport{}, nil
		}},
	}
	for body, want := range map[string]int{
		`{"group":"web"}`:                            http.StatusOK,
		`{"group":"web","kill":true}`:                http.StatusForbidden,
		`{"group":"web","kill":true,"dry_run":true}`: http.StatusForbidden,
	} {
		r := httptest.NewRequest(http.MethodPost, routeTry.path, strings.NewReader(body))
		r.RemoteAddr = "mallory"
		w := httptest.NewRecorder()
		h.mux().ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("POST /v1/try %s as an unprivileged user = %d, want %d; body: %s", body, w.Code, want, w.Body)
		}
	}
	if calls != 1 {
		t.Errorf("the agent's Try was called %d times, want once, for the move drill", calls)
	}
}

func TestIsPrivileged(t *testing.T) {
	self := must.Get(user.Current())(t)
	for who, want := range map[string]bool{
		Root:          true,
		self.Username: true,
		"mallory":     false,
		"uid 0":       false,
		"":            false,
	} {
		if IsPrivileged(who) != want {
			t.Errorf("IsPrivileged(%q) = %t, want %t", who, !want, want)
		}
	}
}
