package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/checktrial"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/health"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/testutil/must"
)

// failingChecks is a CheckRunner on which every health check fails with the given text.
type failingChecks string

func (f failingChecks) Current(string) health.Result {
	return health.Result{Known: true, Failure: nodestatus.Failure{Text: string(f)}}
}

func (f failingChecks) Try(_ context.Context, trials []health.Trial) []health.Result {
	return slices.Repeat([]health.Result{f.Current("")}, len(trials))
}

func (failingChecks) CancelTrials(string, uint64, []string) {}

// changeOfChecks returns a change of the health check of each of n groups, which n1 serves.
func changeOfChecks(n int, argument string) (before, after *fsm.Document, st nodestatus.Status) {
	before, after = &fsm.Document{}, &fsm.Document{}
	for _, name := range []string{"n1", "n2"} {
		st.Members = append(st.Members, nodestatus.MemberStatus{Name: name, Instance: name, Role: "member", Alive: true})
	}
	for i := range n {
		name := fmt.Sprint("g", i)
		before.Groups = append(before.Groups, fsm.Group{Name: name, Checks: []string{name}, WhenAllFail: fsm.AllFailRelease})
		before.Checks = append(before.Checks, fsm.Check{Name: name, Process: "app"})
		after.Checks = append(after.Checks, fsm.Check{Name: name, Command: &fsm.CommandCheck{Argv: []string{"/c", argument}}})
		st.VIPs = append(st.VIPs, nodestatus.VIPStatus{Name: name, Owner: "n1", Open: true})
	}
	after.Groups = before.Groups
	return before, after, st
}

func answerWith(checks CheckRunner) trialFunc {
	return func(ctx context.Context, _ string, req trialRequest) ([]checktrial.Result, error) {
		return answerQueries(ctx, req, nodestatus.Status{}, checks, nil), nil
	}
}

// The results that an interruption has cut off must not count as passes.
func TestTryChecksFailsIfInterrupted(t *testing.T) {
	before, after, st := changeOfChecks(1, "")
	ctx, cancel := context.WithCancel(t.Context())
	interrupt := func(context.Context, string, trialRequest) ([]checktrial.Result, error) {
		cancel()
		return nil, context.Canceled
	}
	if _, err := tryChecks(ctx, before, after, st, interrupt); !errors.Is(err, context.Canceled) {
		t.Errorf("tryChecks() = %v after an interruption, want %v", err, context.Canceled)
	}
}

func TestTryChecksRefuses(t *testing.T) {
	before, after, st := changeOfChecks(1, "")
	_, err := tryChecks(t.Context(), before, after, st, answerWith(failingChecks("exit status 1")))
	want := "nothing was changed, because the change would take down g0:\n" +
		"g0: check g0 fails on n1: exit status 1\n" +
		"g0: check g0 fails on n2: exit status 1"
	if err == nil || err.Error() != want {
		t.Fatalf("tryChecks() = %v, want:\n%s", err, want)
	}
	if e, _ := errors.AsType[api.KeyError](err); e.Code != api.CodeWouldTakeDown || e.Key != "vips.g0" || e.Node != "n1" {
		t.Errorf("tryChecks() wraps %#v, want the code %s for vips.g0 on n1", e, api.CodeWouldTakeDown)
	}
}

func TestTryChecksGivesUpOnSilentNode(t *testing.T) {
	for timeLeft, want := range map[time.Duration]time.Duration{
		api.AdminTimeout: maxTrialTime,
		3 * time.Second:  3*time.Second - commitReserve,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeLeft)
			defer cancel()
			before, after, st := changeOfChecks(1, "")
			start := time.Now()
			warnings, err := tryChecks(ctx, before, after, st,
				func(ctx context.Context, instance string, req trialRequest) ([]checktrial.Result, error) {
					if instance == "n1" {
						return answerWith(failingChecks("exit status 1"))(ctx, instance, req)
					}
					<-ctx.Done()
					return nil, ctx.Err()
				})
			if err != nil || !strings.Contains(strings.Join(warnings, "\n"), "n2: no result") {
				t.Errorf("tryChecks() with n2 silent = %q, %v, want a warning about n2", warnings, err)
			}
			if took := time.Since(start); took != want {
				t.Errorf("tryChecks() with %v left took %v, want %v", timeLeft, took, want)
			}
		})
	}
}

// A submission ends the trials of an interrupted one, but hardly waits for a frozen node. It spares the commands that it
// changes itself, even if their group is down and needs no trial.
func TestCancelOutdatedTrials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		before, after, st := changeOfChecks(4, "")
		before.Revision, after.Part = 7, "team"
		copy(before.Checks[1:], after.Checks[1:])
		after.Checks[1].Interval++
		after.Checks[2].Timeout++
		after.Checks = append(after.Checks, fsm.Check{Name: "no command", TCP: ":80"})
		members := append(st.Members,
			nodestatus.MemberStatus{Name: "dead", Instance: "dead", Role: "member"},
			nodestatus.MemberStatus{Name: "w", Instance: "w", Role: "witness", Alive: true})
		var mu sync.Mutex
		got := map[string]*trialCancellation{}
		start := time.Now()
		cancelOutdatedTrials(t.Context(), before, after, members,
			func(ctx context.Context, instance string, req trialRequest) ([]checktrial.Result, error) {
				<-ctx.Done()
				mu.Lock()
				defer mu.Unlock()
				got[instance] = req.Cancel
				return nil, ctx.Err()
			})
		if took := time.Since(start); took != cancelTime {
			t.Errorf("cancelOutdatedTrials() took %v with silent members, want %v", took, cancelTime)
		}
		want := &trialCancellation{Part: "team", Revision: 7, Except: []string{"g0", "g2"}}
		if diff := cmp.Diff(map[string]*trialCancellation{"n1": want, "n2": want}, got); diff != "" {
			t.Errorf("the requests, by node, differ (-want +got):\n%s", diff)
		}
	})
}

// An older member rejects the cancellation. One that is merely slow or unreachable must not turn off the trial.
func TestCancelOutdatedTrialsReportsRejection(t *testing.T) {
	before, after, st := changeOfChecks(1, "")
	for _, tc := range []struct {
		err  error
		want bool
	}{
		{&peerlink.RemoteError{Code: "failed", Text: "no nonce"}, true},
		{&peerlink.RemoteError{Code: "timeout"}, false},
		{errors.New("connection refused"), false},
		{nil, false},
	} {
		ask := func(context.Context, string, trialRequest) ([]checktrial.Result, error) { return nil, tc.err }
		if got := cancelOutdatedTrials(t.Context(), before, after, st.Members, ask); got != tc.want {
			t.Errorf("cancelOutdatedTrials() = %t after the reply %#v, want %t", got, tc.err, tc.want)
		}
	}
}

func TestTryChecksWithoutCommands(t *testing.T) {
	before, after, st := changeOfChecks(2, "")
	after.Checks[1] = fsm.Check{Name: "g1", TCP: ":81"}
	_, err := tryChecks(t.Context(), before, after, st, withoutCommands(answerWith(failingChecks("refused"))))
	if want := "would take down g1:"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("tryChecks() = %v, want an error with %q, for the health check that is no command", err, want)
	}
}

func TestTryChecksOfManyGroups(t *testing.T) {
	// JSON needs six bytes for each of these characters.
	checks := failingChecks(strings.Repeat("<", 520))
	before, after, st := changeOfChecks(config.MaxGroups, strings.Repeat("x", 500))
	_, err := tryChecks(t.Context(), before, after, st,
		func(ctx context.Context, instance string, req trialRequest) ([]checktrial.Result, error) {
			results, err := answerWith(checks)(ctx, instance, req)
			for _, body := range []any{doctorCall{Trial: &req}, doctorReply{Trial: results}} {
				if b, _ := json.Marshal(body); len(b) > protocol.MaxRPCBodySize {
					t.Errorf("the %T has %d bytes, want at most %d", body, len(b), protocol.MaxRPCBodySize)
				}
			}
			return results, err
		})
	if err == nil {
		t.Fatal("tryChecks() = nil although all health checks fail, want an error")
	}
	if lines := strings.Count(err.Error(), "\n"); lines != maxOutageLines+1 {
		t.Errorf("the error of tryChecks() lists %d lines, want %d failures and a count of the rest", lines, maxOutageLines)
	}
}

func TestOwnerOnlyCheckIsNotTriedWhileServiceStarts(t *testing.T) {
	st := nodestatus.Status{VIPs: []nodestatus.VIPStatus{
		{Name: "running", Held: true},
		{Name: "in hook", Held: true, PendingHook: "active"},
		{Name: "in start period", Held: true, ProblemCode: nodestatus.CodeStartPeriod},
		{Name: "moved away"},
	}}
	var queries []checktrial.Query
	for _, v := range slices.Backward(st.VIPs) {
		queries = append(queries, checktrial.Query{Run: &fsm.Check{}, ServiceOf: v.Name})
	}
	got := answerQueries(t.Context(), trialRequest{Queries: queries}, st, failingChecks("refused"), nil)
	want := []checktrial.Result{{}, {}, {}, {Known: true, Failure: "refused"}}
	if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Errorf("answerQueries() differs (-want +got):\n%s", diff)
	}
}

func TestWitnessAndShadowRunNoTrial(t *testing.T) {
	request := must.Get(json.Marshal(doctorCall{Trial: &trialRequest{Limit: time.Second}}))(t)
	for name, n := range map[string]*Node{
		"witness": {Config: &config.Config{Role: fsm.Witness}},
		"shadow":  {Config: &config.Config{Role: fsm.Member}, Shadow: true},
	} {
		if _, err := (PeerHandler{NewDrills(n)}).Doctor(t.Context(), fsm.InstanceID{}, request); err == nil {
			t.Errorf("Doctor() with a trial on a %s node = nil, want an error", name)
		}
	}
}

// TestTrialIsNoProbeRequest checks that an older release, which ignores the trial, starts no probe for it.
func TestTrialIsNoProbeRequest(t *testing.T) {
	var older doctor.Request
	must.Do(t, json.Unmarshal(must.Get(json.Marshal(doctorCall{Trial: &trialRequest{}}))(t), &older))
	if err := older.Validate(); err == nil {
		t.Error("Validate() of a trial that was decoded as a probe request = nil, want an error")
	}
}
