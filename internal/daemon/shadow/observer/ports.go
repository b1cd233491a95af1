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
func (l *Observer) Host(d devices) agent.Host { return idleHost{devices: d, observer: l} }

// Speaker is what the agent has in the place of a speaker.
func (l *Observer) Speaker() agent.Speaker { return silentSpeaker{l.n.Speaker} }

// devices are what a shadow asks of the host: it changes nothing.
type devices interface {
	LinkFor(addr netip.Addr, now string) (string, error)
	LinkCalled(name string, addr netip.Addr) (string, error)
	Rebuilt() bool
}

// An idleHost does nothing, and everything has succeeded. It asks the LAN nothing either: what
// runs there now would answer, and would be gone.
type idleHost struct {
	idle
	devices
	observer interface{ placed(at []vipctl.Address) }
}

// An idle is a level below the devices, so that their answers count.
type idle struct{ agent.Idle }

func (h idleHost) Put(what core.Holding, _ time.Duration) error {
	h.observer.placed(what.At)
	return nil
}

// Look finds everything as it should be, and whether the host has other networks than before.
func (h idleHost) Look(held []core.Held, vips []netip.Addr, valid func(election.Instant) time.Duration) core.Seen {
	out := h.Idle.Look(held, vips, valid)
	out.Rebuilt = h.Rebuilt()
	return out
}

// A silentSpeaker hears adverts and sends none.
type silentSpeaker struct{ *vrrpspeaker.Speaker }

func (silentSpeaker) Advertise(string, fsm.VRRP, []netip.Addr) error { return nil }
