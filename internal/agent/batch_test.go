package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// deferredExecutor is a stage whose worker has not begun yet.
type deferredExecutor struct {
	Executor
	jobs []func()
}

func (l *deferredExecutor) SubmitHost(do func()) { l.jobs = append(l.jobs, do) }
func (l *deferredExecutor) SubmitLAN(do func())  { do() }

func (l *deferredExecutor) SubmitTask(time.Duration, func(context.Context)) {}

// A recordingHost writes down what each call is about, and refuses one address.
type recordingHost struct {
	Host
	calls   []string
	refuses netip.Prefix
}

func (h *recordingHost) note(what string, at []vipctl.Address) error {
	for _, p := range at {
		what += fmt.Sprint(" ", p.Prefix.Addr().As4()[3])
	}
	h.calls = append(h.calls, what)
	if slices.ContainsFunc(at, func(p vipctl.Address) bool { return p.Prefix == h.refuses }) {
		return errors.New("the kernel says no")
	}
	return nil
}

func (h *recordingHost) Install(with core.Resources, _ time.Duration) error {
	return h.note("put", with.Addrs)
}
func (h *recordingHost) Remove(with core.Resources) error { return h.note("take", with.Addrs) }
func (h *recordingHost) ResetConnections(addrs []netip.Addr) error {
	return h.note("reset", []vipctl.Address{{Prefix: netip.PrefixFrom(addrs[0], 32)}})
}

// Consecutive installs are merged into one call, and so are consecutive removals. Other jobs keep
// their position. The failure of one group does not affect the others.
func TestHostOpsAreBatched(t *testing.T) {
	at := func(i int) core.Resources {
		return core.Resources{
			Addrs: []vipctl.Address{
				{Link: "eth0", Prefix: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32)},
			},
		}
	}
	name := func(i int) string { return fmt.Sprint("g", i) }
	bind := func(i int) core.Effect { return core.Ensure{Group: name(i), Resources: at(i)} }
	unbind := func(i int) core.Effect { return core.Ensure{Group: name(i), Remove: at(i), ResetConns: i == 2} }
	for refused, want := range map[int][]string{
		0: {"put 1 2 3", "take 1 2", "reset 2", "put 1"},
		2: {"put 1 2 3", "put 1", "put 2", "put 3", "take 1 2", "take 1", "take 2", "put 1"},
	} {
		h := &recordingHost{refuses: at(refused).Addrs[0].Prefix}
		worker := &deferredExecutor{}
		a := New(Config{Now: func() election.Instant { return 1 }, Fence: &recordingFence{}, Host: h, Executor: worker,
			Log: slog.New(slog.NewTextHandler(io.Discard, nil))})
		a.perform([]core.Effect{bind(1), core.Log{}, bind(2)})
		a.perform([]core.Effect{core.SetFence{Group: name(3)}, bind(3), unbind(1), unbind(2), bind(1)})
		for _, job := range worker.jobs {
			job()
		}
		if !slices.Equal(h.calls, want) {
			t.Errorf("group %d refused: %q, want %q", refused, h.calls, want)
		}
		for _, item := range a.replies.drain() {
			if ev := item.(core.EnsureResult); (ev.Err != nil) != (refused != 0 && ev.Group == name(refused)) {
				t.Errorf("group %d refused: %s ends with %v", refused, ev.Group, ev.Err)
			}
		}
	}
}

// quorate shadow has no ConnRelay, even if the groups set keep_connections.
func TestInstallWithoutConnRelay(t *testing.T) {
	worker := &deferredExecutor{}
	at := []vipctl.Address{{Link: "eth0", Prefix: netip.MustParsePrefix("10.0.0.1/32")}}
	a := New(Config{
		Now:      func() election.Instant { return 1 },
		Fence:    &recordingFence{},
		Host:     Nop{},
		Executor: worker,
		Log:      slog.New(slog.DiscardHandler),
	})
	a.perform([]core.Effect{
		core.Ensure{
			Group:     "routed",
			RelayFor:  time.Minute,
			Resources: core.Resources{Addrs: at, RoutesAndRules: make([]core.RouteOrRule, 1)},
		},
		core.Ensure{Group: "plain", Resources: core.Resources{Addrs: at}},
	})
	for _, job := range worker.jobs {
		job()
	}
	if got := a.replies.drain(); len(got) != 2 {
		t.Errorf("%+v, want an answer for each", got)
	}
}

// A slowRelay notes whether the core had its answer when it was told to prepare.
type slowRelay struct {
	ConnRelay
	prepare func()
}

func (slowRelay) Reclaim([]vipctl.Address) error { return nil }
func (k slowRelay) Prepare() error               { k.prepare(); return nil }

// Announcing a group does not wait for ConnRelay.Prepare, which only its next move needs.
func TestRelayPreparesAfterResults(t *testing.T) {
	var a *Agent
	worker := &deferredExecutor{}
	answered := false
	a = New(Config{
		Now:      func() election.Instant { return 1 },
		Host:     Nop{},
		Executor: worker,
		Relay:    slowRelay{prepare: func() { answered = a.HasPending() }},
	})
	a.perform([]core.Effect{
		core.Ensure{Group: "web", RelayFor: time.Minute, Resources: core.Resources{Addrs: make([]vipctl.Address, 1)}},
	})
	if worker.jobs[0](); !answered {
		t.Error("the keeper did not prepare, or did so before the core had its answer")
	}
}

// A resetHost notes whose connections are reset.
type resetHost struct {
	Host
	of []netip.Addr
}

func (h *resetHost) Remove(core.Resources) error { return nil }
func (h *resetHost) ResetConnections(addrs []netip.Addr) error {
	h.of = append(h.of, addrs...)
	return nil
}

// Two groups have the same link-local VIP on different interfaces. Removing one group must not
// reset the connections of the other.
func TestResetsOnOneLink(t *testing.T) {
	h := &resetHost{}
	worker := &deferredExecutor{}
	a := New(Config{
		Now:      func() election.Instant { return 1 },
		Fence:    &recordingFence{},
		Host:     h,
		Executor: worker,
		Log:      slog.New(slog.DiscardHandler),
	})
	a.perform([]core.Effect{
		core.Ensure{
			Group: "red",
			Remove: core.Resources{
				Addrs: []vipctl.Address{{Link: "red", Prefix: netip.MustParsePrefix("fe80::1/64")}},
			},
			ResetConns: true,
		},
	})
	worker.jobs[0]()
	if want := []netip.Addr{netip.MustParseAddr("fe80::1%red")}; !slices.Equal(h.of, want) {
		t.Errorf("connections of %v are reset, want %v", h.of, want)
	}
}
