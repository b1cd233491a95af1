package vrrpspeaker

import (
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vrrpcompat"
)

// A node learns its groups only once the cluster has a leader, and must then listen for an external router.
// After a power cut, an external backup would become Active in that time. The speaker therefore listens from
// the start of the daemon, and later tells the agent for how long a virtual router has already been silent.

// ListenEarly starts listening for a virtual router that WatchAdverts will probably get.
func (s *Speaker) ListenEarly(link string, family vrrpcompat.Family, vrid vrrpcompat.VRID) {
	if err := s.transport.Listen(link, family); err != nil {
		return // WatchAdverts reports the error
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if key := (routerKey{port{link, family}, vrid}); s.routers[key] == nil {
		s.silentSince[key] = s.cfg.Now()
	}
}

// reportSilence tells the agent which of a group's virtual routers have had no packet since ListenEarly.
// It repeats that for each lookup, because the agent ignores outdated ones while it replays the log.
func (s *Speaker) reportSilence(group string, routers []core.VirtualRouter) {
	for _, r := range routers {
		key := routerKey{port{r.Link, r.Family}, r.VRID}
		s.mu.Lock()
		since, isSilent := s.silentSince[key]
		s.mu.Unlock()
		if isSilent {
			s.cfg.Post(core.AdvertsAbsent{Group: group, Link: r.Link, Family: r.Family, Since: since})
		}
	}
}
