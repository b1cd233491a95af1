package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
)

// returnAdmin returns an api.Admin whose history has the return of a group to n1, at index 20.
func returnAdmin(group string) api.Admin {
	cause := &nodestatus.StopHookFailure{Node: "n1", Hook: "backup", Error: "table \x1b[2Jlocked"}
	return &eventsAdmin{
		Admin: &fakeAdmin{groupStatus: []nodestatus.VIPStatus{{ReturnCause: cause}}},
		events: func(uint64) (api.Events, error) {
			e := api.Event{Index: 20, Kind: "owner", Group: group, From: "n2", To: "n1", Reason: "stop-failed"}
			return api.Events{Index: 20, Events: []api.Event{e}}, nil
		},
	}
}

func TestMoveAndDrainFailIfUndone(t *testing.T) {
	for want, change := range map[string]func(*nodestatus.VIPStatus){
		"web is back on n1. Fix the cause and try again. To force the move, stop the daemon on n1": func(v *nodestatus.VIPStatus) {
			v.Owner, v.Epoch, v.Reason, v.State = "n1", 20, "stop-failed", nodestatus.GroupActive
		},
		"the before_active hook then failed on n1": func(v *nodestatus.VIPStatus) {
			v.Owner, v.Epoch, v.Reason, v.StartFailed = "n1", 20, "stop-failed", true
		},
		"has since failed over to n2 (start-failed)": func(v *nodestatus.VIPStatus) { // no poll has seen the return
			v.Owner, v.Epoch, v.Reason, v.Open = "n2", 21, "start-failed", true
		},
	} {
		for _, command := range []string{"move web n2", "drain n1"} {
			f := &fakeAgent{state: healthyStatus(), Admin: returnAdmin("web")}
			f.move = func(*nodestatus.Status, string, string) error { return nil }
			f.next = []func(*nodestatus.Status){
				noChange, noChange,
				func(s *nodestatus.Status) { _ = commitMove(s, "web", "n2") },
				func(s *nodestatus.Status) { s.VIPs[0].BeforeActive = true; change(&s.VIPs[0]) },
			}
			_, socket := startDaemon(t, f)
			var out strings.Builder
			code := execute(t.Context(), append(strings.Fields(command), "--socket", socket), &out, &out)
			got := out.String()
			isQuoted := strings.Contains(got, "the backup hook of web failed on n1: table ") && !strings.Contains(got, "\x1b")
			if code != exitFailed || !isQuoted || !strings.Contains(got, want) {
				t.Errorf("%s: exit %d, output %q; want exit 1, the escaped error of the hook, and %q", command, code, got, want)
			}
		}
	}
}

func TestMoveWaitsForFollowers(t *testing.T) {
	for name, tc := range map[string]struct {
		db       nodestatus.VIPStatus
		timesOut bool
		wantCode int
		want     string
	}{
		"its service has stopped": {
			db:   nodestatus.VIPStatus{Owner: "n2", Epoch: 19, WaitingCode: nodestatus.CodeOwnerStarting},
			want: "web: n1 → n2",
		},
		"it returns": {
			db:       nodestatus.VIPStatus{Owner: "n1", Epoch: 20, BeforeActive: true, State: nodestatus.GroupActive},
			wantCode: exitFailed, want: "the backup hook of db failed on n1",
		},
		"it is late": {db: nodestatus.VIPStatus{Owner: "n1", Epoch: 3}, timesOut: true, want: "warning: db has yet to follow"},
	} {
		f := &fakeAgent{state: healthyStatus(), Admin: returnAdmin("db"), followers: []string{"db"}}
		f.state.VIPs = append(f.state.VIPs[:1], nodestatus.VIPStatus{Name: "db", Owner: "n1", Epoch: 3, Open: true})
		f.move = commitMove
		tc.db.Name = "db"
		f.next = []func(*nodestatus.Status){
			noChange, noChange,
			func(s *nodestatus.Status) { s.VIPs[0].Open = true },
			noChange,
			func(s *nodestatus.Status) { s.VIPs[1] = tc.db },
		}
		ctx := t.Context()
		if tc.timesOut {
			ctx = f.timeoutContext(t)
		}
		_, socket := startDaemon(t, f)
		var out strings.Builder
		code := execute(ctx, []string{"move", "web", "n2", "--socket", socket}, &out, &out)
		if code != tc.wantCode || !strings.Contains(out.String(), tc.want) {
			t.Errorf("%s: exit %d, output %q; want exit %d and %q", name, code, out.String(), tc.wantCode, tc.want)
		}
	}
}

func TestStatusOfKeptGroup(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	f.state.Members[0].Drained = true
	v := &f.state.VIPs[0]
	v.BeforeActive, v.Reason, v.KeptDespite = true, "stop-failed", "drained"
	dir, socket := startDaemon(t, f)
	golden(t, "status-kept-group", dir, "status", "--wait", "1ns", "--socket", socket)
}
