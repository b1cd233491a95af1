package observer

import (
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/announce/vrrpspeaker"
	"github.com/quorate/quorate/vipctl"
)

// Host is what the agent has in the place of a host.
func (o *Observer) Host(d linkResolver) agent.Host { return noopHost{linkResolver: d, observer: o} }

// Speaker is what the agent has in the place of a speaker.
func (o *Observer) Speaker() agent.VRRPSpeaker { return listenOnlySpeaker{o.n.Speaker} }

// devices are what a shadow asks of the host: it changes nothing.
type linkResolver interface {
	LinkFor(addr netip.Addr, now string) (string, error)
	LinkByName(name string, addr netip.Addr) (string, error)
	NetworksChanged() bool
}

// An idleHost does nothing, and everything has succeeded. It asks the LAN nothing either: what
// runs there now would answer, and would be gone.
type noopHost struct {
	noopBase
	linkResolver
	observer interface{ recordLinks(at []vipctl.Address) }
}

// An idle is a level below the devices, so that their answers count.
type noopBase struct{ agent.Nop }

func (h noopHost) Install(res core.Resources, _ time.Duration) error {
	h.observer.recordLinks(res.Addrs)
	return nil
}

// Look finds everything as it should be, and whether the host has other networks than before.
func (h noopHost) Reconcile(held []core.Desired, vips []netip.Addr, valid func(election.Instant) time.Duration) core.ReconcileResult {
	out := h.Nop.Reconcile(held, vips, valid)
	out.NetworksChanged = h.NetworksChanged()
	return out
}

// A silentSpeaker hears adverts and sends none.
type listenOnlySpeaker struct{ *vrrpspeaker.Speaker }

func (listenOnlySpeaker) Advertise(string, fsm.VRRP, []netip.Addr) error { return nil }
