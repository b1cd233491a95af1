package host

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vipctl/traffic"
)

// ResetConnections resets the TCP connections that have one of these local addresses.
func (h Host) ResetConnections(addrs []netip.Addr, limit time.Duration) error {
	_, err := traffic.ResetConnectionsWithin(h.Kernel, addrs, limit)
	if errors.Is(err, rtnetlink.ErrTooSlow) {
		return fmt.Errorf("%w: %w", agent.ErrResetIncomplete, err)
	}
	return err
}

// RerouteLocalClients clears stale connection tracking state after the addresses have left, so
// that programs and containers on this host reach them at their new location.
func (h Host) RerouteLocalClients(addrs []netip.Addr) error {
	isUplink, err := h.uplinkFunc()
	if err != nil {
		return err
	}
	return traffic.DeleteStaleConntrack(h.Kernel, addrs, isUplink)
}

// EndStaleConnections ends the connection state that predates the arrival of VIPs on this host.
func (h Host) EndStaleConnections(requests []core.EndStaleConnections) error {
	isUplink, err := h.uplinkFunc()
	if err != nil {
		return err
	}
	arrivals := make([]traffic.Arrival, len(requests))
	for i, e := range requests {
		arrivals[i] = toArrival(e)
	}
	return traffic.EndStaleConnections(h.Kernel, arrivals, isUplink)
}

func toArrival(e core.EndStaleConnections) traffic.Arrival {
	a := traffic.Arrival{
		Addrs:     core.ZonedAddrs(e.Addrs),
		Routes:    e.Routes,
		TakenOver: e.TakenOver,
		StaleNAT:  e.StaleNAT,
	}
	for _, vip := range e.Addrs {
		a.Networks = append(a.Networks, vip.Prefix)
	}
	if e.StaleBefore != 0 {
		// The order of the readings makes a delay between them spare sockets, instead of resetting
		// new ones.
		now := time.Now()
		a.StaleBefore = now.Add(-clock.Now().Sub(e.StaleBefore))
	}
	return a
}

// uplinkFunc returns a function that reports whether an interface may lead to other hosts. Without
// a BPF fence, that is assumed of every interface but the loopback.
func (h Host) uplinkFunc() (func(device int) bool, error) {
	if f := h.egress.fenceOrNil(); f != nil {
		return f.UplinkFunc()
	}
	return func(device int) bool { return device != netns.LoopbackIndex }, nil
}
