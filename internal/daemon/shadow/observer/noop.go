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

// Host returns an agent.Host that changes nothing, and uses d to look up interfaces.
func (o *Observer) Host(d linkResolver) agent.Host { return noopHost{linkResolver: d, observer: o} }

// ListenOnly returns an agent.VRRPSpeaker that receives adverts through s and sends none.
func ListenOnly(s *vrrpspeaker.Speaker) agent.VRRPSpeaker { return listenOnlySpeaker{s} }

// A linkResolver provides the read-only host operations that a shadow node needs.
type linkResolver interface {
	LinkFor(addr netip.Addr, now string) (string, error)
	LinkByName(name string, addr netip.Addr) (string, error)
	NetworksChanged() bool
}

// A noopHost is an agent.Host whose operations do nothing and always succeed. It does not probe for
// duplicate addresses either: the current failover software would reply, whereas in a real
// deployment that software would be gone.
type noopHost struct {
	noopBase
	linkResolver
	observer interface{ recordLinks(at []vipctl.Address) }
}

// noopBase embeds agent.Nop one level deeper, so that the methods of linkResolver take precedence
// in noopHost.
type noopBase struct{ agent.Nop }

func (h noopHost) Install(res core.Resources, _ time.Duration) error {
	h.observer.recordLinks(res.Addrs)
	return nil
}

// Reconcile reports that all resources are in place, and whether the host's networks have changed.
func (h noopHost) Reconcile(req core.Reconcile, valid func(election.Instant) time.Duration) core.ReconcileResult {
	out := h.Nop.Reconcile(req, valid)
	out.NetworksChanged = h.NetworksChanged()
	return out
}

// A listenOnlySpeaker receives adverts but never sends any.
type listenOnlySpeaker struct{ *vrrpspeaker.Speaker }

func (listenOnlySpeaker) Advertise(core.VirtualRouter, fsm.VRRP) error { return nil }
