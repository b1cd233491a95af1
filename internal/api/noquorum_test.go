package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/nodestatus"
)

// emptyStateAgent returns the agent of a node that has applied no log entry.
func emptyStateAgent(restarted, starting bool) *fakeAgent {
	st := nodestatus.Status{Node: "n1", State: "waiting", Election: nodestatus.ElectionRaft, Starting: starting}
	st.Formation = &nodestatus.FormationStatus{Step: "waiting", AwaitingQuorum: restarted}
	st.Links = []nodestatus.LinkStatus{{Address: "10.0.0.2:7950", State: nodestatus.LinkClosed}}
	return &fakeAgent{
		Admin:  &fakeAdmin{err: fsm.ErrNotFormed},
		status: fixedStatus(st),
		move:   func(group, _ string) error { return fsm.UnknownGroup(fsm.Document{}, group) },
	}
}

func TestCommandsWithoutQuorumSinceStartup(t *testing.T) {
	for _, tc := range []struct {
		method, path, body string
		code               int
		unformed           string // the error on a node that has never had a cluster
	}{
		{"GET", "/v1/explain/web", "", http.StatusServiceUnavailable, "not formed yet"},
		{"GET", "/v1/events", "", http.StatusServiceUnavailable, "not formed yet"},
		{"POST", "/v1/drain", "{}", http.StatusServiceUnavailable, "not formed yet"},
		{"POST", "/v1/move", `{"group":"web","node":"n2"}`, http.StatusConflict, "unknown group"},
	} {
		for want, agent := range map[string]*fakeAgent{
			tc.unformed: emptyStateAgent(false, false),
			`"no quorum since startup: cannot reach 10.0.0.2:7950; start quorate`: emptyStateAgent(true, false),
			`"no quorum since startup: this node has just started`:                emptyStateAgent(true, true),
		} {
			code, body := sendRequest(t, agent, tc.method, tc.path, tc.body)
			if code != tc.code || !strings.Contains(body, want) {
				t.Errorf("%s %s = %d %s, want %d containing %s", tc.method, tc.path, code, body, tc.code, want)
			}
		}
	}
}

func TestLiveWithoutQuorumSinceStartup(t *testing.T) {
	w, _ := watch(t, emptyStateAgent(true, false))
	var got errorResponse
	w.next("events", &got)
	if want := "no quorum since startup"; got.Error != want {
		t.Errorf("error in the events message = %q, want %q", got.Error, want)
	}
}
