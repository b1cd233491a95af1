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
		t.Errorf("a shadow may ask the host for %v, want %v", names, want)
	}
	if err := (listenOnlySpeaker{&vrrpspeaker.Speaker{}}).Advertise("eth0", fsm.VRRP{ID: 51}, nil); err != nil { // it has no socket to send by
		t.Error(err)
	}
}

// A fakeDevices has the network on one device, and notes what would be done.
type fakeDevices struct {
	mu          sync.Mutex
	device      string
	rebuilt     bool
	would       []vipctl.Address
	transitions []string
}

func (f *fakeDevices) LinkFor(netip.Addr, string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.device, nil
}

func (f *fakeDevices) LinkByName(name string, _ netip.Addr) (string, error) { return name, nil }

func (f *fakeDevices) NetworksChanged() (yes bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	yes = f.rebuilt
	f.rebuilt = false
	return yes
}

func (f *fakeDevices) rebuild(device string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.device = device
	f.rebuilt = true
}

func (f *fakeDevices) recordLinks(at []vipctl.Address) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.would = append(f.would, at...)
}

func (f *fakeDevices) Transition(t core.Transition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transitions = append(f.transitions, t.Group+" "+string(t.To))
}

// TestShadowOnlyLogsDecisions has a router of its own take a group, follow its network to another
// device, and end: it says so, and that is all.
func TestShadowOnlyLogsDecisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		vip := netip.MustParsePrefix("10.0.0.200/24")
		f := &fakeDevices{device: "eth0"}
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
			Now:   now,
			Host:  noopHost{linkResolver: f, observer: f},
			VRRP:  agent.Nop{},
			Hooks: f,
			Log:   slog.New(slog.NewTextHandler(io.Discard, nil)),
		})
		done := make(chan error)
		go func() { done <- a.Run(t.Context()) }()
		for _, device := range []string{"eth0", "br0"} {
			a.Post(core.LinkChanged{Name: device, OK: true})
			a.Post(core.SourceChanged{Link: device, Family: vrrpcompat.IPv4, Addr: netip.MustParseAddr("10.0.0.1")})
			f.rebuild(device)
			time.Sleep(time.Minute)
		}
		a.Post(core.Stop{})
		if err := <-done; err != nil {
			t.Error(err)
		}
		if want := []string{"web backup", "web active", "web backup", "web active",
			"web backup"}; !slices.Equal(f.transitions, want) {
			t.Errorf("transitions %q, want %q", f.transitions, want)
		}
		if want := []vipctl.Address{{Link: "eth0", Prefix: vip}, {Link: "br0", Prefix: vip}}; !slices.Equal(f.would,
			want) {
			t.Errorf("would have put %+v, want %+v", f.would, want)
		}
	})
}
