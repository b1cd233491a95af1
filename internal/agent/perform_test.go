package agent

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// An inlineExecutor runs host and LAN jobs immediately.
type inlineExecutor struct{ Executor }

func (inlineExecutor) SubmitHost(do func()) { do() }
func (inlineExecutor) SubmitLAN(do func())  { do() }

// A slowFence advances its own clock by 3 ms for each write.
type slowFence struct {
	Nop
	now election.Instant
	err error
}

func (f *slowFence) Set([]netip.Addr, election.Instant) error {
	f.now = f.now.Add(3 * time.Millisecond)
	return f.err
}

// The closing time of the fence is read after the write, so that a process that stalls between
// decision and write does not count from too early. If the fence cannot be closed, the same step
// does not remove the addresses.
func TestFenceCloseTimeIsReadAfterWrite(t *testing.T) {
	for _, err := range []error{nil, errors.New("injected kernel error")} {
		f := &slowFence{now: 1000, err: err}
		a := New(Config{
			Core:     core.Config{},
			Now:      func() election.Instant { return f.now },
			Fence:    f,
			Host:     Nop{},
			Executor: inlineExecutor{},
			Send:     func(netip.AddrPort, [][]byte) error { return nil },
			Log:      slog.New(slog.NewTextHandler(io.Discard, nil)),
		})
		a.perform([]core.Effect{
			core.SetFence{Group: "web", Addrs: []netip.Addr{vip.Addr()}},
			core.Ensure{
				Group:  "web",
				Gen:    1,
				Remove: core.Resources{Addrs: []vipctl.Address{{Link: "eth0", Prefix: vip}}},
			},
		})
		var got []core.EnsureResult
		for _, item := range a.replies.drain() {
			if ev, ok := item.(core.EnsureResult); ok {
				got = append(got, ev)
			}
		}
		switch {
		case err != nil && len(got) > 0:
			t.Errorf("although closing the fence failed, the agent posted the removal results %+v, want none", got)
		case err == nil && (len(got) != 1 || got[0].FenceClosedAt != f.now):
			t.Errorf("removal results = %+v, want one with FenceClosedAt = %v, the time after the fence write",
				got, f.now)
		}
	}
}

// recordingServices records the hooks that it is asked to run.
type recordingServices struct {
	Services
	hooks []core.Hook
}

func (s *recordingServices) RunHook(h core.RunHook) { s.hooks = append(s.hooks, h.Hook) }

// The core waits for a result even of a hook that is skipped.
func TestStartHookIsSkippedAfterFailedFenceWrite(t *testing.T) {
	f := &slowFence{err: errors.New("injected kernel error")}
	services := &recordingServices{}
	a := New(Config{
		Now:      func() election.Instant { return f.now },
		Fence:    f,
		Services: services,
		Executor: inlineExecutor{},
		Log:      slog.New(slog.DiscardHandler),
	})
	a.performInOrder([]core.Effect{
		core.SetFence{Group: "web", Addrs: []netip.Addr{vip.Addr()}, Until: 1000},
		core.RunHook{Group: "web", Gen: 1, HookInput: core.HookInput{Hook: core.HookActive}},
		core.RunHook{Group: "web", Gen: 2, HookInput: core.HookInput{Hook: core.HookFault}},
	})
	if want := []core.Hook{core.HookFault}; !slices.Equal(services.hooks, want) {
		t.Errorf("hooks that ran after a failed fence write = %q, want %q", services.hooks, want)
	}
	results := a.replies.drain()
	if len(results) != 1 || !errors.Is(results[0].(core.HookFinished).Err, f.err) {
		t.Errorf("posted results = %+v, want one with the error of the fence", results)
	}
}

// A recordingCore records the event of each step, and returns no effects.
type recordingCore struct {
	stateMachine
	steps []core.Event
}

func (c *recordingCore) Step(_ election.Instant, ev core.Event) []core.Effect {
	c.steps = append(c.steps, ev)
	return nil
}

func TestFenceFailuresReachCoreInOneStep(t *testing.T) {
	f := &slowFence{err: errors.New("injected kernel error")}
	a := New(Config{
		Now:      func() election.Instant { return f.now },
		Fence:    f,
		Executor: inlineExecutor{},
		Log:      slog.New(slog.DiscardHandler),
	})
	recorder := &recordingCore{}
	a.core = recorder
	a.perform([]core.Effect{core.SetFence{Group: "web"}, core.SetFence{Group: "api"}})
	want := []core.Event{core.EventBatch{Events: []core.Event{
		core.FenceFailed{Group: "api", Err: f.err},
		core.FenceFailed{Group: "web", Err: f.err},
	}}}
	if !reflect.DeepEqual(recorder.steps, want) {
		t.Errorf("steps after two failed fence writes = %+v, want %+v", recorder.steps, want)
	}
}

// A recordingFence records each call of Set. A call that includes the address rejects fails.
type recordingFence struct {
	calls   []string
	rejects netip.Addr
}

func (f *recordingFence) Set(addrs []netip.Addr, until election.Instant) error {
	f.calls = append(f.calls, fmt.Sprintf("%d until %d", len(addrs), until))
	if slices.Contains(addrs, f.rejects) {
		return errors.New("injected kernel error")
	}
	return nil
}
func (f *recordingFence) Delete([]netip.Addr) error            { return nil }
func (f *recordingFence) SetBlocklist(_, _ []netip.Addr) error { return nil }

// Groups with the same deadline share one fence write. If the write fails, only the group with the
// offending address fails.
func TestEqualDeadlinesShareOneWrite(t *testing.T) {
	a := netip.MustParseAddr("10.0.0.1")
	b := netip.MustParseAddr("10.0.0.2")
	c := netip.MustParseAddr("10.0.0.3")
	effects := []core.Effect{
		core.SetFence{Group: "a", Addrs: []netip.Addr{a}, Until: 9},
		core.Log{},
		core.SetFence{Group: "b", Addrs: []netip.Addr{b}, Until: 9},
		core.SetFence{Group: "c", Addrs: []netip.Addr{c}, Until: 7},
		core.SetFence{Group: "a", Addrs: []netip.Addr{a}},
		core.SetFence{Group: "b", Addrs: []netip.Addr{b}},
	}
	for rejects, want := range map[netip.Addr][]string{
		{}: {"2 until 9", "1 until 7", "1 until 0", "1 until 0"},
		b:  {"2 until 9", "1 until 9", "1 until 9", "1 until 0", "1 until 7", "1 until 0", "1 until 0"},
	} {
		f := &recordingFence{rejects: rejects}
		agent := New(Config{
			Core:     core.Config{},
			Now:      func() election.Instant { return 1 },
			Fence:    f,
			Host:     Nop{},
			Executor: inlineExecutor{},
			Log:      slog.New(slog.NewTextHandler(io.Discard, nil)),
		})
		agent.perform(effects)
		if !slices.Equal(f.calls, want) {
			t.Errorf("with a fence that rejects %v, the writes (address count and deadline) = %q, want %q",
				rejects, f.calls, want)
		}
	}
}

// An orderRecorder is a fence and an executor that records the writes and the jobs for the LAN worker.
type orderRecorder struct {
	Nop
	Executor
	calls []string
}

func (r *orderRecorder) SubmitLAN(func()) { r.calls = append(r.calls, "advert") }

func (r *orderRecorder) Set(addrs []netip.Addr, _ election.Instant) error {
	r.calls = append(r.calls, fmt.Sprint("write ", len(addrs)))
	return nil
}

// With a lease near three advert intervals, each group advertises before each extension of its lease.
func TestAdvertsPrecedeOneFenceWrite(t *testing.T) {
	r := &orderRecorder{}
	a := New(Config{Now: func() election.Instant { return 0 }, Fence: r, Executor: r, Log: slog.New(slog.DiscardHandler)})
	var effects []core.Effect
	for _, group := range []string{"a", "b", "c"} {
		effects = append(effects, core.Advertise{Group: group},
			core.SetFence{Group: group, Addrs: []netip.Addr{vip.Addr()}, Until: 1000})
	}
	// The first advert of a takeover must follow the write that opens the fence.
	a.performInOrder(append(effects, core.Advertise{Group: "c"}))
	if want := []string{"advert", "advert", "advert", "write 3", "advert"}; !slices.Equal(r.calls, want) {
		t.Errorf("calls = %q, want %q", r.calls, want)
	}
}
