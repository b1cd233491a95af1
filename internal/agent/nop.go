package agent

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// Nop implements Host, Fence and VRRPSpeaker with methods that do nothing. It is sufficient for a
// node that never holds a VIP, and can be embedded in partial implementations.
type Nop struct{}

var (
	_ Fence       = Nop{}
	_ Host        = Nop{}
	_ VRRPSpeaker = Nop{}
)

func (Nop) Set([]netip.Addr, election.Instant) error { return nil }
func (Nop) Delete([]netip.Addr) error                { return nil }
func (Nop) SetBlocklist(_, _ []netip.Addr) error     { return nil }

func (Nop) Install(core.Resources, time.Duration) error { return nil }
func (Nop) Remove(core.Resources) error                 { return nil }

// Reconcile reports that nothing is missing and that every due lifetime was refreshed.
func (Nop) Reconcile(req core.Reconcile, _ func(election.Instant) time.Duration) (out core.ReconcileResult) {
	for _, d := range req.Want {
		if d.RefreshLifetime {
			out.Groups = append(out.Groups, core.EnsureResult{Group: d.Group, Gen: d.Gen})
		}
	}
	return out
}

func (Nop) ResetConnections([]netip.Addr, time.Duration) error        { return nil }
func (Nop) EndStaleConnections([]core.EndStaleConnections) error      { return nil }
func (Nop) RerouteLocalClients([]netip.Addr) error                    { return nil }
func (Nop) LinkFor(netip.Addr, string) (string, error)                { return "", nil }
func (Nop) LinkByName(name string, _ netip.Addr) (string, error)      { return name, nil }
func (Nop) Announce(string, []netip.Addr) error                       { return nil }
func (Nop) AnnounceOnce(string, []netip.Addr) error                   { return nil }
func (Nop) SetHelloLinks(core.SetHelloLinks)                          {}
func (Nop) DrainQueues(context.Context, []string) error               { return nil }
func (Nop) AnnounceUnicast(string, []netip.Addr) func() (bool, error) { return nil }
func (Nop) Probe(context.Context, string, []netip.Addr) (a netip.Addr, m net.HardwareAddr, found bool, err error) {
	return a, m, false, nil
}

func (Nop) WatchAdverts(fsm.Group, []vipctl.Address) error { return nil }
func (Nop) SetClusterSources([]netip.Addr)                 {}
func (Nop) Advertise(core.VirtualRouter, fsm.VRRP) error   { return nil }
