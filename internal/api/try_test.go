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
	var asked TryRequest
	var problem error
	c := client(t, serve(t, &fakeAgent{try: func(r TryRequest) (TryReport, error) { asked = r; return want, problem }}))
	req := TryRequest{Group: "web", Kill: true, DurationMS: 2000, Force: true}
	got, err := c.Try(t.Context(), req)
	if err != nil || !reflect.DeepEqual(got, want) || asked != req || asked.Duration() != 2*time.Second {
		t.Errorf("%+v, %v; asked for %+v", got, err, asked)
	}
	if d := (TryRequest{}).Duration(); d != DefaultTryDuration {
		t.Errorf("no time is %s", d)
	}
	for text, req := range map[string]TryRequest{
		"must name the group":            {},
		"a target node cannot be chosen": {Group: "web", Kill: true, To: "n1"},
		"want 2s to 10s":                 {Group: "web", DurationMS: 11000},
	} {
		if _, err := c.Try(t.Context(), req); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%+v: %v, want %q", req, err, text)
		}
	}
	problem = errors.New("nothing was done")
	if _, err := c.Try(t.Context(), req); err == nil || !strings.Contains(err.Error(), "nothing was done") {
		t.Errorf("a refusal arrives as %v", err)
	}
}

// TestTryAsUnprivilegedUser: who may use the socket may move groups, and have no daemon killed.
func TestTryAsUnprivilegedUser(t *testing.T) {
	asked := 0
	h := handler{
		clientAccess: socketAccess,
		opts:         options(),
		agent:        &fakeAgent{try: func(TryRequest) (TryReport, error) { asked++; return TryReport{}, nil }},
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
			t.Errorf("%s: %d, want %d: %s", body, w.Code, want, w.Body)
		}
	}
	if asked != 1 {
		t.Errorf("the agent was asked %d times", asked)
	}
}

func TestIsPrivileged(t *testing.T) {
	self := must.Get(user.Current())(t)
	for who, want := range map[string]bool{Root: true, self.Username: true, "mallory": false, "uid 0": false,
		"": false} {
		if IsPrivileged(who) != want {
			t.Errorf("%q: %t", who, !want)
		}
	}
}
