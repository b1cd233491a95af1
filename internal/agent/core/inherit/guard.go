package inherit

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
)

// After an address has left this host, something here may still speak as it: IPv6 sockets keep their source address,
// and translated connections go on. So the fence also has a list of addresses as which this host must not speak unless
// a deadline allows it. This file keeps that list. Every address of the document is on it, on every member and at all
// times.

// A GuardList is the list of guarded addresses that the fence has. It also knows which addresses are not on the list,
// and why.
type GuardList struct {
	*core.Scene

	on      map[netip.Addr]bool
	foreign map[netip.Addr]bool           // not on the list, because this host had the address before the document named it
	taken   map[netip.Addr]vipctl.Address // where somebody else has put addresses of the document, by vipctl.Address.OnLink
	unsent  bool                          // the fence has not taken the list yet

	loopback core.Loopback
	serves   []netip.Addr // addresses on the list for which this host is a real server: see served.go
}

// NewGuard returns a list that begins with the one of the earlier process.
func NewGuard(s *core.Scene) *GuardList {
	return &GuardList{Scene: s, on: slicesx.Set(guardedBefore(s.Guarded)), foreign: map[netip.Addr]bool{}}
}

// guardedBefore returns the list with which a new process begins, which is that of the process before it. If it began
// with an empty list, it would misjudge an address that somebody has put on this host in between: that would seem to
// have been there all along.
//
//quorate:rule guard-outlives
func guardedBefore(on []netip.Addr) []netip.Addr { return on }

// Look updates the list after a look at the host. foreign has the addresses that somebody else has put there, and
// standing says on which devices those are that the document has. Look reports whether standing has changed.
func (g *GuardList) Look(foreign []netip.Addr, lo core.Loopback, standing []vipctl.Address) (changed bool) {
	had := g.taken
	g.loopback = lo
	g.taken = make(map[netip.Addr]vipctl.Address, len(standing))
	for _, p := range standing {
		g.taken[p.OnLink()] = p
	}
	for _, a := range led(g.State.Document, lo) {
		g.taken[a] = vipctl.Address{Prefix: netip.PrefixFrom(a, a.BitLen()), Link: core.LoopbackDevice}
	}
	send := g.unsent
	named, was := map[netip.Addr]bool{}, g.foreign
	g.foreign = map[netip.Addr]bool{}
	for _, a := range g.toGuard() {
		named[a] = true
		switch {
		case g.on[a]:
		case !slices.Contains(foreign, a) || g.servedElsewhere(a):
			g.on[a], send = true, true
		default:
			g.foreign[a] = true
			if !was[a] {
				g.Say(core.Error, foreignText(a))
			}
		}
	}
	for a := range g.on {
		if !named[a] && (g.exempt(a) || mayForget(a, foreign)) {
			delete(g.on, a)
			send = true
		}
	}
	if g.lookForServed() || send {
		g.sendGuard()
	}
	for _, a := range sorted(g.taken) {
		if _, before := had[a]; !before && g.on[a.WithZone("")] {
			g.Say(core.Error, g.takenText(a))
		}
	}
	return !maps.Equal(had, g.taken)
}

// servedElsewhere reports whether another node has the address open. A node opens an address only when nobody else
// answers for it, so this host was silent then. If it spoke as the address now, two hosts would answer.
//
//quorate:rule guard-what-is-served
func (g *GuardList) servedElsewhere(a netip.Addr) bool {
	if a == g.Self.Address.Addr() { // without its own address this host could not be a node
		return false
	}
	for _, def := range g.State.Document.Groups {
		if !slices.Contains(def.Addrs(), a) {
			continue
		}
		for id, p := range g.Peers {
			if p.Groups[def.Name].Phase == election.PhaseOpen && !g.Hearing.Silent(g.Now, id) {
				return true
			}
		}
	}
	return false
}

// Taken reports whether somebody else has put an address of the group on this host.
func (g *GuardList) Taken(def fsm.Group) bool { return len(g.taken) > 0 && len(g.takenOf(def)) > 0 }

// Unfit returns the reason why this host cannot hold the group, or zero if it can. If somebody else has put an address
// of the group on this host, it cannot: a device has an address only once, and that one would not come and go with the
// lease.
func (g *GuardList) Unfit(def fsm.Group) election.Unfit {
	switch {
	case !g.Taken(def):
		return 0
	case g.State.Level == 0: // nodes of the first version ignore a renewal that has a reason which they do not know
		return election.UnfitKernel
	}
	return election.UnfitByHand
}

// TakenText names the addresses of the group that somebody else has put here, and says what to do.
func (g *GuardList) TakenText(def fsm.Group) string {
	return strings.Join(slicesx.Map(g.takenOf(def), g.takenText), "; ")
}

func (g *GuardList) takenOf(def fsm.Group) (out []netip.Addr) {
	for _, a := range def.OnLinks() {
		if _, is := g.taken[a]; is {
			out = append(out, a)
		}
	}
	return out
}

// takenText says what to do about an address that somebody else has put here. The daemon never removes such an address
// itself, because the mistake may be in the document.
func (g *GuardList) takenText(a netip.Addr) string {
	if !g.on[a.WithZone("")] {
		return foreignText(a)
	}
	at, effect := g.taken[a], "The fence keeps this host from answering for it, and it cannot be held here"
	if !slices.ContainsFunc(g.State.Document.Groups, func(def fsm.Group) bool { return slices.Contains(def.OnLinks(), a) }) {
		effect = "This may be the LAN on which the cluster has the same address, so this host answers for it only while it holds that one"
	}
	return fmt.Sprintf("%s stands on %s of this host, put there by somebody else. %s. "+
		"Remove it: ip address del %[1]s dev %[2]s, and from this host's own network settings", at.Prefix, at.Link, effect)
}

// foreignText explains why such an address is not guarded: a typing error in the document must not cut a host off from
// its own address.
func foreignText(a netip.Addr) string {
	return fmt.Sprintf("%s is a virtual address of the cluster, and this host had it before: somebody else has put it there. "+
		"This host is not kept from speaking as it. Correct the document, or remove the address from this host", a)
}

// toGuard returns the addresses that belong on the list. These are all of the document, except for groups for which
// this host may speak without owning them (speaks_for). Such a host is a real server, and must not answer ARP for the
// address. If it does, it would attract the packets that are meant for the owner, and so the address is guarded all the
// same.
//
//quorate:rule guard-by-document
func (g *GuardList) toGuard() []netip.Addr {
	var out []netip.Addr
	for _, def := range g.State.Document.Groups {
		if !slices.Contains(g.SpeaksFor, def.Name) || g.answersFor(def) {
			out = append(out, def.Addrs()...)
		}
	}
	return out
}

// answersFor reports whether this host would answer ARP for an address of the group that others have put here.
func (g *GuardList) answersFor(def fsm.Group) bool {
	return g.Taken(def) || slices.ContainsFunc(def.Addrs(), func(a netip.Addr) bool { return slices.Contains(g.loopback.Addrs, a) && !OnPurpose(a, g.loopback) })
}

// exempt reports whether the configuration file allows this host to speak as the address without owning it, as a real
// server behind a load balancer does.
func (g *GuardList) exempt(a netip.Addr) bool {
	return slices.ContainsFunc(g.SpeaksFor, func(group string) bool {
		def, ok := g.State.Document.Group(group)
		return ok && slices.Contains(def.Addrs(), a) && !g.answersFor(def)
	})
}

// mayForget reports whether an address that is no longer in the document may leave the list. It stays there until
// somebody else has put it on this host. Otherwise a later document might name the address again while this host is cut
// off and does not hear of it.
//
//quorate:rule guard-after-document
func mayForget(a netip.Addr, foreign []netip.Addr) bool { return slices.Contains(foreign, a) }

// Forget deletes the entries of addresses that were seen to be gone. From then on the fence treats these addresses as
// if they were on the list.
func (g *GuardList) Forget(group string, addrs []netip.Addr) {
	g.Do(core.ClearFence{Group: group, Addrs: addrs})
	serves := false
	for _, a := range addrs {
		a = a.WithZone("") // the fence guards a link-local address on all links of the cluster
		if g.exempt(a) {
			delete(g.on, a)
			serves = true
		} else {
			g.on[a] = true
			serves = serves || slices.Contains(g.serves, a)
		}
	}
	if serves { // a real server goes on serving after it has lost the group
		g.sendGuard()
	}
}

// Problems returns a sentence for each address that somebody else has put on this host, and for each one on the
// loopback device that does not serve well.
func (g *GuardList) Problems() (out []string) {
	for _, a := range sorted(g.foreign) {
		out = append(out, foreignText(a))
	}
	for _, a := range sorted(g.taken) {
		if !g.foreign[a.WithZone("")] {
			out = append(out, g.takenText(a))
		}
	}
	return append(out, g.mute()...)
}

func sorted[V any](m map[netip.Addr]V) []netip.Addr {
	return slices.SortedFunc(maps.Keys(m), netip.Addr.Compare)
}

func (g *GuardList) sendGuard() {
	g.unsent = false
	g.Do(core.Guard{Addrs: sorted(g.on), Serves: g.serves})
}

// Took notes whether the fence has taken the list. If not, it is sent again after the next look at the host.
func (g *GuardList) Took(ev core.Guarded) {
	g.Trouble("the fence does not take the list of addresses that this host must not speak as, and it is tried again", ev.Err)
	g.unsent = ev.Err != nil
}
