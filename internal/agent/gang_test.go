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

// later is a stage whose worker has not begun yet.
type later struct {
	Stage
	jobs []func()
}

func (l *later) Host(do func()) { l.jobs = append(l.jobs, do) }
func (l *later) LAN(do func())  { do() }

func (l *later) Task(time.Duration, func(context.Context)) {}

// A notedHost writes down what each call is about, and refuses one address.
type notedHost struct {
	Host
	calls   []string
	refuses netip.Prefix
}

func (h *notedHost) note(what string, at []vipctl.Address) error {
	for _, p := range at {
		what += fmt.Sprint(" ", p.Prefix.Addr().As4()[3])
	}
	h.calls = append(h.calls, what)
	if slices.ContainsFunc(at, func(p vipctl.Address) bool { return p.Prefix == h.refuses }) {
		return errors.New("the kernel says no")
	}
	return nil
}

func (h *notedHost) Put(with core.Holding, _ time.Duration) error { return h.note("put", with.At) }
func (h *notedHost) Take(with core.Holding) error                 { return h.note("take", with.At) }
func (h *notedHost) ResetConnections(addrs []netip.Addr) error {
	return h.note("reset", []vipctl.Address{{Prefix: netip.PrefixFrom(addrs[0], 32)}})
}

// What comes to the host one after the other is put on it by one call, and so is what leaves it. Anything else between
// keeps its place. If one group is refused, the others are not.
func TestGroupsAreBoundTogether(t *testing.T) {
	at := func(i int) core.Holding {
		return core.Holding{At: []vipctl.Address{{Link: "eth0", Prefix: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32)}}}
	}
	name := func(i int) string { return fmt.Sprint("g", i) }
	bind := func(i int) core.Effect { return core.Have{Group: name(i), Holding: at(i)} }
	unbind := func(i int) core.Effect { return core.Have{Group: name(i), Gone: at(i), Reset: i == 2} }
	for refused, want := range map[int][]string{
		0: {"put 1 2 3", "take 1 2", "reset 2", "put 1"},
		2: {"put 1 2 3", "put 1", "put 2", "put 3", "take 1 2", "take 1", "take 2", "put 1"},
	} {
		h, worker := &notedHost{refuses: at(refused).At[0].Prefix}, &later{}
		a := New(Config{Now: func() election.Instant { return 1 }, Fence: &notedFence{}, Host: h, Stage: worker,
			Log: slog.New(slog.NewTextHandler(io.Discard, nil))})
		a.perform([]core.Effect{bind(1), core.Log{}, bind(2)})
		a.perform([]core.Effect{core.SetFence{Group: name(3)}, bind(3), unbind(1), unbind(2), bind(1)})
		for _, job := range worker.jobs {
			job()
		}
		if !slices.Equal(h.calls, want) {
			t.Errorf("group %d refused: %q, want %q", refused, h.calls, want)
		}
		for _, item := range a.replies.take() {
			if ev := item.(core.Has); (ev.Err != nil) != (refused != 0 && ev.Group == name(refused)) {
				t.Errorf("group %d refused: %s ends with %v", refused, ev.Group, ev.Err)
			}
		}
	}
}

// quorate shadow has no Keeper, whatever the groups say.
func TestNothingIsKeptOfWhatComes(t *testing.T) {
	worker, at := &later{}, []vipctl.Address{{Link: "eth0", Prefix: netip.MustParsePrefix("10.0.0.1/32")}}
	a := New(Config{Now: func() election.Instant { return 1 }, Fence: &notedFence{}, Host: Idle{}, Stage: worker, Log: slog.New(slog.DiscardHandler)})
	a.perform([]core.Effect{core.Have{Group: "routed", Keep: time.Minute, Holding: core.Holding{At: at, With: make([]core.Companion, 1)}}, core.Have{Group: "plain", Holding: core.Holding{At: at}}})
	for _, job := range worker.jobs {
		job()
	}
	if got := a.replies.take(); len(got) != 2 {
		t.Errorf("%+v, want an answer for each", got)
	}
}

// A slowKeeper notes whether the core had its answer when it was told to prepare.
type slowKeeper struct {
	Keeper
	prepare func()
}

func (slowKeeper) Hold([]vipctl.Address) error { return nil }
func (k slowKeeper) Prepare() error            { k.prepare(); return nil }

// A group is announced without waiting for what only its next move needs.
func TestKeeperPreparesLast(t *testing.T) {
	var a *Agent
	worker, answered := &later{}, false
	a = New(Config{Now: func() election.Instant { return 1 }, Host: Idle{}, Stage: worker, Keeper: slowKeeper{prepare: func() { answered = a.Pending() }}})
	a.perform([]core.Effect{core.Have{Group: "web", Keep: time.Minute, Holding: core.Holding{At: make([]vipctl.Address, 1)}}})
	if worker.jobs[0](); !answered {
		t.Error("the keeper did not prepare, or did so before the core had its answer")
	}
}

// A resetHost notes whose connections are reset.
type resetHost struct {
	Host
	of []netip.Addr
}

func (h *resetHost) Take(core.Holding) error { return nil }
func (h *resetHost) ResetConnections(addrs []netip.Addr) error {
	h.of = append(h.of, addrs...)
	return nil
}

// Two groups have one link-local address, each on its link. When one of them leaves, the connections of the other one go on.
func TestResetsOnOneLink(t *testing.T) {
	h, worker := &resetHost{}, &later{}
	a := New(Config{Now: func() election.Instant { return 1 }, Fence: &notedFence{}, Host: h, Stage: worker, Log: slog.New(slog.DiscardHandler)})
	a.perform([]core.Effect{core.Have{Group: "red", Gone: core.Holding{At: []vipctl.Address{{Link: "red", Prefix: netip.MustParsePrefix("fe80::1/64")}}}, Reset: true}})
	worker.jobs[0]()
	if want := []netip.Addr{netip.MustParseAddr("fe80::1%red")}; !slices.Equal(h.of, want) {
		t.Errorf("connections of %v are reset, want %v", h.of, want)
	}
}
