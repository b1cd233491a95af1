package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

// An InheritedAddr is a VIP that a previous run of the daemon left on this host, and whose lease
// deadline in the fence has not yet passed.
type InheritedAddr struct {
	Addr  vipctl.Address // address and interface only; Addr.Spec is unset
	Until election.Instant
	// When the fence is certain to block the VIP, even if its clock runs slow.
	ClosedBy election.Instant
}

// minLeaseAfterRestart is how much of the lease must remain after a daemon restart for the other
// nodes not to notice the restart. With less left, they might start a Raft election because of the
// missing renewals.
const minLeaseAfterRestart = 150*time.Millisecond + election.CampaignHeadStart

// RestartUnnoticed reports whether the daemon restarted so quickly that the other nodes still
// consider it alive. That is so if the last lease of its previous run has enough time left, because
// they do not start a failover before that lease ends.
func RestartUnnoticed(inherited []InheritedAddr, now election.Instant) bool {
	hasEnoughLeft := func(a InheritedAddr) bool { return a.Until.Sub(now) >= minLeaseAfterRestart }
	return slices.ContainsFunc(inherited, hasEnoughLeft)
}

// InheritedInPlace reports whether the daemon's previous run left every address in addrs on the
// interface where it belongs. Only then can this process keep serving the group without
// interruption: an address on another interface would not be found during removal, and an address
// that is not on the host has no fence entry.
//
//quorate:rule adopt-only-intact-group
func InheritedInPlace(addrs []vipctl.Address, inherited []InheritedAddr) bool {
	return !slices.ContainsFunc(addrs, func(p vipctl.Address) bool {
		return !slices.ContainsFunc(inherited, func(l InheritedAddr) bool {
			return l.Addr.Link == p.Link && l.Addr.Prefix == p.Prefix
		})
	})
}

// InheritedDeadline returns the earliest lease deadline that the previous run left in the kernel
// for the addresses of a group. Only replies from the voters can extend it.
//
//quorate:rule adopt-earliest-deadline
func InheritedDeadline(inherited []InheritedAddr) election.Instant {
	return slices.MinFunc(inherited, func(a, b InheritedAddr) int { return cmp.Compare(a.Until, b.Until) }).Until
}
