package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/pace"
	"github.com/quorate/quorate/vipctl"
)

// Announcements that are sent into a blocked switch port are lost, and a router can keep the previous
// owner's MAC address for hours. The VIPs are therefore announced again whenever their LAN, or a path
// on it, returns. A lossy or flapping port returns all the time, so each interface has a rate limit.
const (
	// repeatBurst is how many repetitions need not wait, as when the ports of a switch return in turn.
	repeatBurst = 4
	// Further repetitions are minRepeatInterval apart, or repeatTimePerVIP for each VIP if that is longer.
	minRepeatInterval = time.Second
	repeatTimePerVIP  = 10 * time.Millisecond
)

// A repeatLimiter limits how often the VIPs on one interface are announced again.
type repeatLimiter struct {
	pending bool
	nextAt  election.Instant // the earliest time for the next repetition
	rate    pace.Limiter[election.Instant]
}

// charge records a repetition of the given number of VIPs.
func (l *repeatLimiter) charge(now election.Instant, vips int) {
	l.pending = false
	if vips == 0 {
		return
	}
	interval := max(minRepeatInterval, time.Duration(vips)*repeatTimePerVIP)
	l.rate.Charge(now, interval)
	l.nextAt = l.rate.AllowedAt(repeatBurst, interval)
}

// OnLANsReturned announces the VIPs on the interfaces again, at once or when the rate limit allows.
func (gs *Groups) OnLANsReturned(links ...string) {
	for _, link := range links {
		if gs.repeats[link] == nil {
			gs.repeats[link] = &repeatLimiter{}
		}
		gs.repeats[link].pending = true
	}
	gs.repeatDue()
}

// repeatDue sends the pending repetitions that the rate limit allows.
func (gs *Groups) repeatDue() {
	due := map[string]int{} // the number of VIPs, by interface
	for link, l := range gs.repeats {
		switch {
		case l.pending && gs.shared.Now >= l.nextAt:
			due[link] = 0
		case !l.pending && l.rate.IsIdle(gs.shared.Now):
			delete(gs.repeats, link)
		}
	}
	if len(due) == 0 {
		return
	}
	repeated := gs.reannounceIf(func(a vipctl.Address) bool {
		_, isDue := due[a.Link]
		return isDue
	})
	for _, a := range repeated {
		due[a.Link]++
	}
	for link, vips := range due {
		gs.repeats[link].charge(gs.shared.Now, vips)
	}
}

// reannounce announces all VIPs held on an interface again, or those on all interfaces if link is
// empty. A neighbour may have missed the last announcement or learned another host's MAC address
// since then.
func (gs *Groups) reannounce(link string) {
	gs.reannounceIf(func(a vipctl.Address) bool { return link == "" || a.Link == link })
}

// reannounceIf announces the held VIPs that match again, and returns them.
func (gs *Groups) reannounceIf(match func(vipctl.Address) bool) (all []vipctl.Address) {
	for _, g := range gs.table.all() {
		start := len(all)
		for _, a := range g.installed.bound {
			if match(a) {
				all = append(all, a)
			}
		}
		if addrs := all[start:]; len(addrs) > 0 {
			g.Reannounce(slices.Clone(addrs))
		}
	}
	return all
}
