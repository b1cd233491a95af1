package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

// An InheritedAddr is a VIP that a previous run of the daemon left on this host, and whose fence
// entry is still open.
type InheritedAddr struct {
	Addr     vipctl.Address // address and interface, without a Spec
	Until    election.Instant
	ClosedBy election.Instant // when the fence entry has expired, even on a slowed clock
}

// failoverMargin is a safety margin before the deadlines of the previous run. Until the margin
// begins, no other node campaigns because of the missing renewals.
const failoverMargin = 150*time.Millisecond + election.CampaignEarly

// RestartUnnoticed reports whether the other nodes still consider the previous run alive, because
// its last lease has enough time left. They do not start a failover before that lease ends.
func RestartUnnoticed(inherited []InheritedAddr, now election.Instant) bool {
	return slices.ContainsFunc(inherited, func(l InheritedAddr) bool { return l.Until.Sub(now) >= failoverMargin })
}

// InheritedInPlace reports whether every address in addrs was inherited on the interface where it
// belongs. An address on another interface would not be found during removal, and an address that
// is not on the host has no fence entry.
//
//quorate:rule inherit-in-place
func InheritedInPlace(addrs []vipctl.Address, left []InheritedAddr) bool {
	return !slices.ContainsFunc(addrs, func(p vipctl.Address) bool {
		return !slices.ContainsFunc(left, func(l InheritedAddr) bool { return l.Addr.Link == p.Link && l.Addr.Prefix == p.Prefix })
	})
}

// InheritedDeadline returns the earliest deadline that the kernel has for the inherited addresses
// of a group. Only replies from the voters can extend it.
//
//quorate:rule inherited-deadline
func InheritedDeadline(left []InheritedAddr) election.Instant {
	return slices.MinFunc(left, func(a, b InheritedAddr) int { return cmp.Compare(a.Until, b.Until) }).Until
}
