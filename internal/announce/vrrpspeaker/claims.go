package vrrpspeaker

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vrrpcompat"
)

// ExplainClaims completes the recent claims in groups that come from a VRRP router whose settings do
// not match those of the group.
func (s *Speaker) ExplainClaims(now election.Instant, groups []nodestatus.VIPStatus) {
	claims := map[string][]nodestatus.ClaimStatus{}
	for i := range groups {
		if g := &groups[i]; slices.ContainsFunc(g.Claims, nodestatus.ClaimStatus.IsRecent) {
			claims[g.Name] = g.Claims
		}
	}
	if len(claims) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	neighbours := s.neighbours.Neighbours(now)
	for key, r := range s.routers {
		if len(claims[r.group]) == 0 {
			continue
		}
		for i := range neighbours {
			n := &neighbours[i]
			mismatch, found := slicesx.Find(s.differences(key, n), func(m vrrpcompat.ConfigMismatch) bool {
				return m.Breaks
			})
			if found {
				attributeClaims(now, claims[r.group], n, mismatch)
			}
		}
	}
}

// attributeClaims records the mismatch in those claims that come from the router n.
func attributeClaims(
	now election.Instant, claims []nodestatus.ClaimStatus, n *vrrpcompat.Neighbour, m vrrpcompat.ConfigMismatch,
) {
	advertised := slicesx.Set(humanize.Strings(n.Addresses))
	for i := range claims {
		c := &claims[i]
		// The router's MAC address is known only on the link of its adverts.
		isOnOtherLink := c.Interface != n.Interface && n.IsActive(now) && advertised[c.Address]
		if c.MAC == n.MAC.String() || isOnOtherLink {
			c.Router = &nodestatus.RouterMismatch{
				Address: n.From.String(),
				Field:   m.Field.String(),
				Local:   m.Here,
				Remote:  m.There,
				Advice:  m.Advice,
			}
		}
	}
}
