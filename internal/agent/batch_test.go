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
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A deferredExecutor collects host jobs for the test to run later. It runs LAN jobs immediately and
// drops tasks.
type deferredExecutor struct {
	Executor
	jobs []func()
}

func (e *deferredExecutor) SubmitHost(job func()) { e.jobs = append(e.jobs, job) }
func (e *deferredExecutor) SubmitLAN(job func())  { job() }

func (e *deferredExecutor) SubmitTask(time.Duration, func(context.Context)) {}

// A recordingHost records each call with the last byte of its addresses. A call that includes the
// address rejects fails.
type recordingHost struct {
	Host
	calls   []string
	rejects netip.Prefix
}

func (h *recordingHost) record(call string, addrs []vipctl.Address) error {
	for _, p := range addrs {
		call += fmt.Sprint(" ", p.Prefix.Addr().As4()[3])
	}
	h.calls = append(h.calls, call)
	if slices.ContainsFunc(addrs, func(p vipctl.Address) bool { return p.Prefix == h.rejects }) {
		return errors.New("injected kernel error")
	}
	return nil
}

func (h *recordingHost) Install(r core.Resources, _ time.Duration) error {
	return h.record("install", r.Addrs)
}
func (h *recordingHost) Remove(r core.Resources) error { return h.record("remove", r.Addrs) }

// Consecutive installs are merged into one call, and so are consecutive removals. Other jobs keep
// their position. The failure of one group does not affect the others.
func TestHostOpsAreBatched(t *testing.T) {
	resources := func(i int) core.Resources {
		return core.Resources{
			Addrs: []vipctl.Address{
				{Link: "eth0", Prefix: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32)},
			},
		}
	}
	name := func(i int) string { return fmt.Sprint("g", i) }
	install := func(i int) core.Effect { return core.Ensure{Group: name(i), Resources: resources(i)} }
	remove := func(i int) core.Effect { return core.Ensure{Group: name(i), Remove: resources(i)} }
	for rejected, want := range map[int][]string{
		0: {"install 1 2 3", "remove 1 2", "install 1"},
		2: {"install 1 2 3", "install 1", "install 2", "install 3", "remove 1 2", "remove 1", "remove 2", "install 1"},
	} {
		h := &recordingHost{rejects: resources(rejected).Addrs[0].Prefix}
		worker := &deferredExecutor{}
		a := New(Config{Now: func() election.Instant { return 1 }, Fence: &recordingFence{}, Host: h, Executor: worker,
			Log: slog.New(slog.NewTextHandler(io.Discard, nil))})
		a.perform([]core.Effect{install(1), core.Log{}, install(2)})
		a.perform([]core.Effect{core.SetFence{Group: name(3)}, install(3), remove(1), remove(2), install(1)})
		for _, job := range worker.jobs {
			job()
		}
		if !slices.Equal(h.calls, want) {
			t.Errorf("with the address of group %d rejected (0 for none), host calls = %q, want %q",
				rejected, h.calls, want)
		}
		for _, item := range a.replies.drain() {
			if ev := item.(core.EnsureResult); (ev.Err != nil) != (rejected != 0 && ev.Group == name(rejected)) {
				t.Errorf("with the address of group %d rejected (0 for none), the result for %s has Err = %v; "+
					"want an error only for the rejected group", rejected, ev.Group, ev.Err)
			}
		}
	}
}

// quorate shadow has no ConnRelay, even if the groups set keep_connections.
func TestInstallWithoutConnRelay(t *testing.T) {
	worker := &deferredExecutor{}
	addrs := []vipctl.Address{{Link: "eth0", Prefix: netip.MustParsePrefix("10.0.0.1/32")}}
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
			Resources: core.Resources{Addrs: addrs, RoutesAndRules: make([]core.RouteOrRule, 1)},
		},
		core.Ensure{Group: "plain", Resources: core.Resources{Addrs: addrs}},
	})
	for _, job := range worker.jobs {
		job()
	}
	if got := a.replies.drain(); len(got) != 2 {
		t.Errorf("results of two Ensure effects without a ConnRelay = %+v, want one for each", got)
	}
}

// A slowRelay calls a function of the test when Prepare is called.
type slowRelay struct {
	ConnRelay
	prepare func()
}

func (slowRelay) Reclaim([]vipctl.Address) error { return nil }
func (r slowRelay) Prepare() error               { r.prepare(); return nil }

// Announcing a group does not wait for ConnRelay.Prepare, which only its next move needs.
func TestRelayPreparesAfterResults(t *testing.T) {
	var a *Agent
	worker := &deferredExecutor{}
	resultPosted := false
	a = New(Config{
		Now:      func() election.Instant { return 1 },
		Host:     Nop{},
		Executor: worker,
		Relay:    slowRelay{prepare: func() { resultPosted = a.HasPending() }},
	})
	a.perform([]core.Effect{
		core.Ensure{Group: "web", RelayFor: time.Minute, Resources: core.Resources{Addrs: make([]vipctl.Address, 1)}},
	})
	worker.jobs[0]()
	if !resultPosted {
		t.Error("ConnRelay.Prepare was not called after the EnsureResult was posted, want it called last")
	}
}

// A countingHost counts the calls whose cost does not depend on their number of addresses.
type countingHost struct {
	Nop
	lookups, resets, announcements, addrs int
}

func (h *countingHost) LinkByName(name string, _ netip.Addr) (string, error) {
	h.lookups++
	return name, nil
}

func (h *countingHost) ResetConnections(addrs []netip.Addr, _ time.Duration) error {
	h.resets++
	h.addrs += len(addrs)
	return nil
}

func (h *countingHost) Announce(_ string, addrs []netip.Addr) error {
	h.announcements++
	h.addrs += len(addrs)
	return nil
}

// A queueExecutor collects the jobs of all workers for the test to run later.
type queueExecutor struct{ deferredExecutor }

func (e *queueExecutor) SubmitLAN(job func()) { e.SubmitHost(job) }
func (e *queueExecutor) SubmitTask(_ time.Duration, job func(context.Context)) {
	e.SubmitHost(func() { job(context.Background()) })
}

// The same effect for many groups takes few calls of the host, and each group gets its result.
func TestManyGroupsShareHostCalls(t *testing.T) {
	const groups = 2 * vipctl.AnnounceBurstSize
	for _, tt := range []struct {
		name   string
		effect func(group string, at vipctl.Address) core.Effect
		want   countingHost
	}{
		{"lookup on two interfaces", func(group string, at vipctl.Address) core.Effect {
			link := fmt.Sprint("eth", at.Prefix.Addr().As4()[3]%2)
			return core.ResolveLinks{Group: fsm.Group{Name: group, Interface: link, Addresses: []netip.Prefix{at.Prefix}}}
		}, countingHost{lookups: 2}},
		{"handover", func(group string, at vipctl.Address) core.Effect {
			return core.ResetConnections{Group: group, Addrs: []netip.Addr{at.Prefix.Addr()}}
		}, countingHost{resets: 1, addrs: groups}},
		{"removal", func(group string, at vipctl.Address) core.Effect {
			return core.Ensure{Group: group, Remove: core.Resources{Addrs: []vipctl.Address{at}}, ResetConns: true}
		}, countingHost{resets: 1, addrs: groups}},
		{"announcement", func(group string, at vipctl.Address) core.Effect {
			return core.Announce{Group: group, Addrs: []vipctl.Address{at}, Until: 2, First: true}
		}, countingHost{announcements: 2, addrs: groups}},
	} {
		h := &countingHost{}
		worker := &queueExecutor{}
		a := New(Config{Now: func() election.Instant { return 1 }, Host: h, VRRP: Nop{}, Executor: worker})
		var effects []core.Effect
		for i := range groups {
			prefix := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 32)
			effects = append(effects, tt.effect(fmt.Sprint("g", i), vipctl.Address{Link: "eth0", Prefix: prefix}))
		}
		a.perform(effects)
		for i := 0; i < len(worker.jobs); i++ { // jobs can submit more jobs
			worker.jobs[i]()
		}
		if *h != tt.want {
			t.Errorf("%s of %d groups: host calls = %+v, want %+v", tt.name, groups, *h, tt.want)
		}
		if got := len(a.replies.drain()); got != groups {
			t.Errorf("%s of %d groups: results = %d, want one for each", tt.name, groups, got)
		}
	}
}
