package vrrpspeaker

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/vipctl/vmac"
	"github.com/quorate/quorate/vrrpcompat"
)

// View returns the VRRP status for the API: the local virtual routers with their state from groups,
// the neighbours, and the packet counters.
func (s *Speaker) View(now election.Instant, groups ...nodestatus.VIPStatus) api.VRRP {
	overruns := s.transport.Overruns()
	s.mu.Lock()
	defer s.mu.Unlock()
	v := api.VRRP{
		Routers:         []api.VRRPRouter{},
		Neighbours:      []api.VRRPNeighbour{},
		Refused:         s.refusals(now),
		Overruns:        overruns,
		SenderOverflows: s.neighbours.Counts().Crowded,
	}
	if c := s.results[resultAccepted]; c != nil {
		v.Accepted = c.count
	}
	keys := slices.SortedFunc(maps.Keys(s.routers), func(a, b routerKey) int {
		return cmp.Or(cmp.Compare(a.link, b.link), cmp.Compare(a.family, b.family), cmp.Compare(a.vrid, b.vrid))
	})
	for _, key := range keys {
		r := s.viewRouter(key, s.routers[key])
		fillState(&r, groups)
		v.Routers = append(v.Routers, r)
	}
	for _, n := range s.neighbours.Neighbours(now) {
		out := viewNeighbour(now, n)
		for _, key := range keys {
			for _, d := range s.differences(key, &n) {
				out.Differences = append(out.Differences, api.VRRPDifference{
					Group:        s.routers[key].group,
					Field:        d.Field.String(),
					Local:        d.Here,
					Remote:       d.There,
					Incompatible: d.Breaks,
					Advice:       d.Advice,
				})
			}
		}
		out.InCluster = s.clusterSources[n.From]
		v.Neighbours = append(v.Neighbours, out)
	}
	return v
}

// differences compares a local virtual router with a neighbour, if that is an external router on the same
// link. The caller must hold s.mu.
func (s *Speaker) differences(key routerKey, n *vrrpcompat.Neighbour) []vrrpcompat.ConfigMismatch {
	if key.link != n.Interface || s.clusterSources[n.From] {
		return nil
	}
	r := s.routers[key]
	return r.virtual.Differences(n, vrrpcompat.Priority(r.vrrp.Priority), r.checksumFor(n.From))
}

func (s *Speaker) viewRouter(key routerKey, r *virtualRouter) api.VRRPRouter {
	out := api.VRRPRouter{
		Group:      r.group,
		Device:     key.link,
		Family:     key.family.String(),
		VRID:       uint8(key.vrid),
		Version:    r.virtual.Version.String(),
		Priority:   r.vrrp.Priority,
		IntervalMS: election.Millis(r.virtual.Interval.Duration()),
		Addresses:  humanize.Strings(r.virtual.Addresses),
		Password:   r.virtual.Auth.Type == vrrpcompat.AuthSimple,
		Listening:  s.transport.Listening(key.link, key.family),
		To:         []api.VRRPDestination{},
	}
	if r.virtual.AlsoV2 {
		out.Version = "both"
	}
	if a := s.primarySource(key.port, r); a.IsValid() {
		out.Source = a.String()
	}
	if r.vmac {
		out.MAC = vmac.Device{Family: key.family, VRID: key.vrid}.MAC().String()
	}
	if len(r.peers) == 0 {
		out.To = append(out.To, r.destination(key.family.Group()))
	}
	for _, p := range r.peers {
		out.To = append(out.To, r.destination(p.Addr))
	}
	return out
}

// fillState copies the agent's state of a virtual router from groups into r.
func fillState(r *api.VRRPRouter, groups []nodestatus.VIPStatus) {
	// Default for a router that the agent does not know yet.
	r.State = vrrpcompat.Initialize.String()
	for _, g := range groups {
		if g.Name != r.Group || g.VRRP == nil {
			continue
		}
		for _, s := range g.VRRP.Routers {
			if s.Link != r.Device || s.Family != r.Family {
				continue
			}
			r.State = s.State
			if o := s.Outranked; o != nil {
				r.Rival = &api.VRRPRival{Address: o.From, Priority: o.Priority, Held: s.Alarm}
			}
		}
	}
}

func (r *virtualRouter) destination(to netip.Addr) api.VRRPDestination {
	d := api.VRRPDestination{Address: to.String(), Checksum: r.checksumFor(to).String()}
	switch {
	case r.virtual.Family == vrrpcompat.IPv6:
		d.Checksum = vrrpcompat.ChecksumPseudoHeader.String()
	case r.virtual.Version == vrrpcompat.V2:
		d.Checksum = vrrpcompat.ChecksumPlain.String()
	default:
		d.Mirrored = r.vrrp.Checksum == fsm.ChecksumAuto
	}
	if detector := r.detector(to); d.Mirrored && detector != nil {
		if from, ok := detector.Source(); ok {
			d.LearnedFrom = from.String()
		}
	}
	return d
}

func viewNeighbour(now election.Instant, n vrrpcompat.Neighbour) api.VRRPNeighbour {
	out := api.VRRPNeighbour{
		Device:     n.Interface,
		Family:     n.Family.String(),
		VRID:       uint8(n.VRID),
		Address:    n.From.String(),
		MAC:        n.MAC.String(),
		Dialect:    n.Dialect.String(),
		Active:     n.IsActive(now),
		FirstAgoMS: election.Millis(now.Sub(n.First)),
		LastAgoMS:  election.Millis(now.Sub(n.Last)),
		Adverts:    n.Adverts,
		Refused:    n.Refused,
	}
	switch n.Dialect {
	case vrrpcompat.ProtocolVRRP:
		out.Version = uint8(n.Version)
		out.Priority = new(uint8(n.Priority))
		out.IntervalMS = election.Millis(n.Interval.Duration())
		out.Addresses = humanize.Strings(n.Addresses)
		out.Checksum = n.Checksum.String()
		if n.Version == vrrpcompat.V2 {
			out.Auth = n.AuthType.String()
		}
	case vrrpcompat.ProtocolCARP:
		out.VRID = uint8(n.CARP.VHID)
		out.IntervalMS = election.Millis(time.Duration(n.CARP.AdvBase)*time.Second +
			time.Duration(n.CARP.AdvSkew)*time.Second/256)
	}
	if n.Refused > 0 {
		out.LastRefusal = &api.VRRPRefusalReason{
			Reason: n.Reject.Reason.String(),
			Text:   n.Reject.Error(),
			AgoMS:  election.Millis(now.Sub(n.RejectedAt)),
		}
	}
	return out
}

// refusals summarises the refused packets by reason, most frequent first. The caller must hold
// s.mu.
func (s *Speaker) refusals(now election.Instant) []api.VRRPRefusal {
	out := []api.VRRPRefusal{}
	for result, c := range s.results {
		if result == resultAccepted {
			continue
		}
		out = append(out, api.VRRPRefusal{
			Reason:  result,
			Count:   c.count,
			Device:  c.last.key.link,
			VRID:    uint8(c.last.key.vrid),
			Address: c.last.from.String(),
			MAC:     c.last.mac.String(),
			Text:    c.last.err.Error(),
			AgoMS:   election.Millis(now.Sub(c.last.arrival)),
		})
	}
	slices.SortFunc(out, func(a, b api.VRRPRefusal) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Reason, b.Reason))
	})
	return out
}
