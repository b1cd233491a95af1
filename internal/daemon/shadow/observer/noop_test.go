package observer

import (
	"io"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/vrrpspeaker"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A shadow node has access to only three read-only host methods, so its decisions cannot affect the
// host.
func TestShadowHostIsReadOnly(t *testing.T) {
	var names []string
	for m := range reflect.TypeFor[linkResolver]().Methods() {
		names = append(names, m.Name)
	}
	if want := []string{"LinkByName", "LinkFor", "NetworksChanged"}; !slices.Equal(names, want) {
		t.Errorf("the host methods available in shadow mode = %v, want %v", names, want)
	}
	speaker := listenOnlySpeaker{&vrrpspeaker.Speaker{}} // has no socket, so it cannot really send
	if err := speaker.Advertise(core.VirtualRouter{Link: "eth0"}, fsm.VRRP{ID: 51}); err != nil {
		t.Errorf("Advertise in shadow mode = %v, want nil", err)
	}
}

// A fakeHost has the VIP's network on one interface, and records the agent's decisions.
type fakeHost struct {
	mu          sync.Mutex
	link        string
	changed     bool
	installed   []vipctl.Address
	transitions []string
}

func (f *fakeHost) LinkFor(netip.Addr, string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.link, nil
}

func (f *fakeHost) LinkByName(name string, _ netip.Addr) (string, error) { return name, nil }

func (f *fakeHost) NetworksChanged() (result bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	result = f.changed
	f.changed = false
	return result
}

func (f *fakeHost) moveNetwork(link string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.link = link
	f.changed = true
}

func (f *fakeHost) recordLinks(at []vipctl.Address) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.installed = append(f.installed, at...)
}

func (f *fakeHost) Transition(t core.Transition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transitions = append(f.transitions, t.Group+" "+string(t.To))
}

// TestShadowOnlyLogsDecisions makes a standalone router take over a group, follow its network to
// another interface, and stop. The router must only report these decisions.
func TestShadowOnlyLogsDecisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		vip := netip.MustParsePrefix("10.0.0.200/24")
		f := &fakeHost{link: "eth0"}
		now := func() election.Instant { return election.Instant(time.Now().UnixNano()) }
		a := agent.New(agent.Config{
			Standalone: &core.StandaloneConfig{
				Node:      "n1",
				StartedAt: now(),
				Document: fsm.Document{Groups: []fsm.Group{{
					Name: "web", Addresses: []netip.Prefix{vip},
					VRRP: fsm.VRRP{ID: 51, Version: 3, Priority: 100, Interval: time.Second},
				}}},
			},
			Now:         now,
			Host:        noopHost{linkResolver: f, observer: f},
			VRRP:        agent.Nop{},
			Transitions: f,
			Log:         slog.New(slog.NewTextHandler(io.Discard, nil)),
		})
		done := make(chan error)
		go func() { done <- a.Run(t.Context()) }()
		for _, link := range []string{"eth0", "br0"} {
			a.Post(core.LinkChanged{Name: link, OK: true})
			a.Post(core.SourceChanged{Link: link, Family: vrrpcompat.IPv4, Addr: netip.MustParseAddr("10.0.0.1")})
			f.moveNetwork(link)
			time.Sleep(time.Minute)
		}
		a.Post(core.Stop{})
		if err := <-done; err != nil {
			t.Errorf("the agent's Run after Stop = %v, want nil", err)
		}
		wantTransitions := []string{"web backup", "web active", "web backup", "web active", "web backup"}
		if !slices.Equal(f.transitions, wantTransitions) {
			t.Errorf("the group's transitions in shadow mode = %q, want %q", f.transitions, wantTransitions)
		}
		wantInstalled := []vipctl.Address{{Link: "eth0", Prefix: vip}, {Link: "br0", Prefix: vip}}
		if !slices.Equal(f.installed, wantInstalled) {
			t.Errorf("the addresses that the shadow node would have installed = %+v, want %+v",
				f.installed, wantInstalled)
		}
	})
}
