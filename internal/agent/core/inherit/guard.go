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
type Blocklist struct {
	*core.NodeState

	blocked     map[netip.Addr]bool
	preexisting map[netip.Addr]bool           // not on the list, because this host had the address before the document named it
	manual      map[netip.Addr]vipctl.Address // where somebody else has put addresses of the document, by vipctl.Address.OnLink
	needsRetry  bool                          // the fence has not taken the list yet

	loopback        core.Loopback
	realServerAddrs []netip.Addr // addresses on the list for which this host is a real server: see served.go
}

// NewGuard returns a list that begins with the one of the earlier process.
func NewBlocklist(s *core.NodeState) *Blocklist {
	return &Blocklist{NodeState: s, blocked: slicesx.Set(initialBlocklist(s.InitialBlocklist)), preexisting: map[netip.Addr]bool{}}
}

// guardedBefore returns the list with which a new process begins, which is that of the process before it. If it began
// with an empty list, it would misjudge an address that somebody has put on this host in between: that would seem to
// have been there all along.
//
//quorate:rule guard-outlives
func initialBlocklist(on []netip.Addr) []netip.Addr { return on }

// Look updates the list after a look at the host. foreign has the addresses that somebody else has put there, and
// standing says on which devices those are that the document has. Look reports whether standing has changed.
func (b *Blocklist) Update(foreign []netip.Addr, lo core.Loopback, manualVIPs []vipctl.Address) (changed bool) {
	prevManual := b.manual
	b.loopback = lo
	b.manual = make(map[netip.Addr]vipctl.Address, len(manualVIPs))
	for _, p := range manualVIPs {
		b.manual[p.OnLink()] = p
	}
	for _, a := range routedOnLoopback(b.State.Document, lo) {
		b.manual[a] = vipctl.Address{Prefix: netip.PrefixFrom(a, a.BitLen()), Link: core.LoopbackDevice}
	}
	send := b.needsRetry
	wanted, prevPreexisting := map[netip.Addr]bool{}, b.preexisting
	b.preexisting = map[netip.Addr]bool{}
	for _, a := range b.addrsToBlock() {
		wanted[a] = true
		switch {
		case b.blocked[a]:
		case !slices.Contains(foreign, a) || b.isServedElsewhere(a):
			b.blocked[a], send = true, true
		default:
			b.preexisting[a] = true
			if !prevPreexisting[a] {
				b.Log(core.Error, preexistingMessage(a))
			}
		}
	}
	for a := range b.blocked {
		if !wanted[a] && (b.isExempt(a) || mayUnblock(a, foreign)) {
			delete(b.blocked, a)
			send = true
		}
	}
	if b.updateRealServerAddrs() || send {
		b.push()
	}
	for _, a := range sortedAddrs(b.manual) {
		if _, before := prevManual[a]; !before && b.blocked[a.WithZone("")] {
			b.Log(core.Error, b.manualVIPMessage(a))
		}
	}
	return !maps.Equal(prevManual, b.manual)
}

// servedElsewhere reports whether another node has the address open. A node opens an address only when nobody else
// answers for it, so this host was silent then. If it spoke as the address now, two hosts would answer.
//
//quorate:rule guard-what-is-served
func (b *Blocklist) isServedElsewhere(a netip.Addr) bool {
	if a == b.Self.Address.Addr() { // without its own address this host could not be a node
		return false
	}
	for _, def := range b.State.Document.Groups {
		if !slices.Contains(def.Addrs(), a) {
			continue
		}
		for id, p := range b.Peers {
			if p.Groups[def.Name].Phase == election.PhaseOpen && !b.Detector.Silent(b.Now, id) {
				return true
			}
		}
	}
	return false
}

// Taken reports whether somebody else has put an address of the group on this host.
func (b *Blocklist) HasManualVIP(def fsm.Group) bool {
	return len(b.manual) > 0 && len(b.manualVIPs(def)) > 0
}

// Unfit returns the reason why this host cannot hold the group, or zero if it can. If somebody else has put an address
// of the group on this host, it cannot: a device has an address only once, and that one would not come and go with the
// lease.
func (b *Blocklist) Ineligibility(def fsm.Group) election.Unfit {
	switch {
	case !b.HasManualVIP(def):
		return 0
	case b.State.Level == 0: // nodes of the first version ignore a renewal that has a reason which they do not know
		return election.UnfitKernel
	}
	return election.UnfitByHand
}

// TakenText names the addresses of the group that somebody else has put here, and says what to do.
func (b *Blocklist) ManualVIPProblem(def fsm.Group) string {
	return strings.Join(slicesx.Map(b.manualVIPs(def), b.manualVIPMessage), "; ")
}

func (b *Blocklist) manualVIPs(def fsm.Group) (out []netip.Addr) {
	for _, a := range def.OnLinks() {
		if _, ok := b.manual[a]; ok {
			out = append(out, a)
		}
	}
	return out
}

// takenText says what to do about an address that somebody else has put here. The daemon never removes such an address
// itself, because the mistake may be in the document.
func (b *Blocklist) manualVIPMessage(a netip.Addr) string {
	if !b.blocked[a.WithZone("")] {
		return preexistingMessage(a)
	}
	at, effect := b.manual[a], "The fence keeps this host from answering for it, and it cannot be held here"
	if !slices.ContainsFunc(b.State.Document.Groups, func(def fsm.Group) bool { return slices.Contains(def.OnLinks(), a) }) {
		effect = "This may be the LAN on which the cluster has the same address, so this host answers for it only while it holds that one"
	}
	return fmt.Sprintf("%s stands on %s of this host, put there by somebody else. %s. "+
		"Remove it: ip address del %[1]s dev %[2]s, and from this host's own network settings", at.Prefix, at.Link, effect)
}

// foreignText explains why such an address is not guarded: a typing error in the document must not cut a host off from
// its own address.
func preexistingMessage(a netip.Addr) string {
	return fmt.Sprintf("%s is a virtual address of the cluster, and this host had it before: somebody else has put it there. "+
		"This host is not kept from speaking as it. Correct the document, or remove the address from this host", a)
}

// toGuard returns the addresses that belong on the list. These are all of the document, except for groups for which
// this host may speak without owning them (speaks_for). Such a host is a real server, and must not answer ARP for the
// address. If it does, it would attract the packets that are meant for the owner, and so the address is guarded all the
// same.
//
//quorate:rule guard-by-document
func (b *Blocklist) addrsToBlock() []netip.Addr {
	var out []netip.Addr
	for _, def := range b.State.Document.Groups {
		if !slices.Contains(b.SpeaksFor, def.Name) || b.wouldReplyToARP(def) {
			out = append(out, def.Addrs()...)
		}
	}
	return out
}

// answersFor reports whether this host would answer ARP for an address of the group that others have put here.
func (b *Blocklist) wouldReplyToARP(def fsm.Group) bool {
	return b.HasManualVIP(def) || slices.ContainsFunc(def.Addrs(), func(a netip.Addr) bool {
		return slices.Contains(b.loopback.Addrs, a) && !IsRealServerSetup(a, b.loopback)
	})
}

// exempt reports whether the configuration file allows this host to speak as the address without owning it, as a real
// server behind a load balancer does.
func (b *Blocklist) isExempt(a netip.Addr) bool {
	return slices.ContainsFunc(b.SpeaksFor, func(group string) bool {
		def, ok := b.State.Document.Group(group)
		return ok && slices.Contains(def.Addrs(), a) && !b.wouldReplyToARP(def)
	})
}

// mayForget reports whether an address that is no longer in the document may leave the list. It stays there until
// somebody else has put it on this host. Otherwise a later document might name the address again while this host is cut
// off and does not hear of it.
//
//quorate:rule guard-after-document
func mayUnblock(a netip.Addr, foreign []netip.Addr) bool { return slices.Contains(foreign, a) }

// Forget deletes the entries of addresses that were seen to be gone. From then on the fence treats these addresses as
// if they were on the list.
func (b *Blocklist) DeleteFenceEntries(group string, addrs []netip.Addr) {
	b.Emit(core.ClearFence{Group: group, Addrs: addrs})
	isRealServer := false
	for _, a := range addrs {
		a = a.WithZone("") // the fence guards a link-local address on all links of the cluster
		if b.isExempt(a) {
			delete(b.blocked, a)
			isRealServer = true
		} else {
			b.blocked[a] = true
			isRealServer = isRealServer || slices.Contains(b.realServerAddrs, a)
		}
	}
	if isRealServer { // a real server goes on serving after it has lost the group
		b.push()
	}
}

// Problems returns a sentence for each address that somebody else has put on this host, and for each one on the
// loopback device that does not serve well.
func (b *Blocklist) Problems() (out []string) {
	for _, a := range sortedAddrs(b.preexisting) {
		out = append(out, preexistingMessage(a))
	}
	for _, a := range sortedAddrs(b.manual) {
		if !b.preexisting[a.WithZone("")] {
			out = append(out, b.manualVIPMessage(a))
		}
	}
	return append(out, b.loopbackProblems()...)
}

func sortedAddrs[V any](m map[netip.Addr]V) []netip.Addr {
	return slices.SortedFunc(maps.Keys(m), netip.Addr.Compare)
}

func (b *Blocklist) push() {
	b.needsRetry = false
	b.Emit(core.SetBlocklist{Addrs: sortedAddrs(b.blocked), RealServerAddrs: b.realServerAddrs})
}

// Took notes whether the fence has taken the list. If not, it is sent again after the next look at the host.
func (b *Blocklist) OnResult(ev core.BlocklistResult) {
	b.SetProblem("the fence does not take the list of addresses that this host must not speak as, and it is tried again", ev.Err)
	b.needsRetry = ev.Err != nil
}
