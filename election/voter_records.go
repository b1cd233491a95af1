package election

import (
	"iter"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// This file stores, queries and removes the lease records of a Voter.

// A leaseRecord says until when an instance may serve a VIP. Records are stored per VIP, because a
// VIP can move to another group. They are keyed by instance ID and boot ID, because a node name can
// reappear on another machine (lease.md, V7 and V8).
type leaseRecord struct {
	recordKey
	recordTimes
}

type recordKey struct {
	group string
	node  fsm.InstanceID
	boot  BootID
}

type recordTimes struct {
	expiry Instant
	stamp  Instant // the timestamp of the newest renewal that created or extended this lease
}

// blockedFor returns the time until all leases that this voter has confirmed to other instances for
// any of the group's VIPs have expired.
//
//quorate:rule report-blocked-time
func (v *Voter) blockedFor(now Instant, st *fsm.State, group string, renewal Renewal) time.Duration {
	var longest time.Duration
	for rec := range v.groupRecords(v.groups.find(st, group)) {
		if rec.belongsToOther(renewal) {
			longest = max(longest, rec.expiry.Sub(now))
		}
	}
	return longest
}

// belongsToOther reports whether the recorded lease belongs to a holder other than the sender of
// the renewal. The same instance ID with a different boot ID counts as another holder, whose lease
// must expire first. Either the host has rebooted, in which case that wait is short, or its data
// directory was copied to another host.
//
//quorate:rule other-boot-blocks
func (k recordKey) belongsToOther(renewal Renewal) bool {
	return k.node != renewal.From || k.boot != renewal.Stamp.Boot
}

// groupRecords returns the records of the confirmed leases on the group's VIPs, regardless of which
// group each VIP was in when its lease was confirmed (lease.md, V7).
//
//quorate:rule block-by-address
func (v *Voter) groupRecords(g *fsm.Group) iter.Seq[leaseRecord] {
	return func(yield func(leaseRecord) bool) {
		for _, p := range g.Addresses {
			for _, rec := range v.records[p.Addr()] {
				if !yield(rec) {
					return
				}
			}
		}
	}
}

// RemainingLease returns the longest time for which owner could still be serving the group,
// according to the leases that this voter has confirmed.
func (v *Voter) RemainingLease(
	now Instant, st *fsm.State, group string, owner fsm.InstanceID,
) (remaining time.Duration) {
	for rec := range v.groupRecords(v.groups.find(st, group)) {
		if rec.group == group && rec.node == owner {
			remaining = max(remaining, rec.expiry.Sub(now))
		}
	}
	return remaining
}

// recordLease records that the sender of r holds a lease on each of the group's VIPs.
//
//quorate:rule record-each-lease
func (v *Voter) recordLease(now Instant, st *fsm.State, r Renewal, g GroupState) {
	expiry := now.Add(AddDriftMargin(leaseBound(r)))
	k := recordKey{g.Group, r.From, r.Stamp.Boot}
	for _, p := range v.groups.find(st, g.Group).Addresses {
		v.upsertRecord(p.Addr(), leaseRecord{k, recordTimes{expiry: expiry, stamp: r.Stamp.At}})
	}
	v.lastConfirmed[groupKey{g.Group, r.From}] = r.Stamp
	delete(v.deferred, groupKey{g.Group, r.From})
}

func (v *Voter) upsertRecord(addr netip.Addr, record leaseRecord) {
	records := v.records[addr]
	for i, rec := range records {
		if rec.recordKey == record.recordKey {
			records[i].recordTimes = rec.extended(record.recordTimes)
			return
		}
	}
	v.records[addr] = append(records, record)
}

// extended merges the times of two confirmations of a lease, keeping the later expiry and the later
// renewal timestamp. A shorter lease or an older renewal thus never shortens an earlier
// confirmation (lease.md, V3).
//
//quorate:rule never-shorten-record
func (t recordTimes) extended(other recordTimes) recordTimes {
	return recordTimes{expiry: max(t.expiry, other.expiry), stamp: max(t.stamp, other.stamp)}
}

// HandleRelease forgets the leases that the sender renewed before this release, and from now on
// rejects renewals that were sent before it. Leases that were renewed later, or in another boot of
// the sender's host, are kept (lease.md, V1 and V2).
func (v *Voter) HandleRelease(now Instant, r Release) {
	if v.bootHistoryFor(r.From).detectClone(now, r.Boot) {
		return
	}
	newReleases := make(map[string]Timestamp, len(r.Groups))
	for _, g := range r.Groups {
		k := groupKey{g.Group, r.From}
		s := Timestamp{r.Boot, g.At}
		if isNewerStamp(s, v.lastRelease[k]) {
			v.lastRelease[k] = s
			newReleases[g.Group] = s
		}
	}
	if len(newReleases) == 0 {
		return
	}
	v.deleteRecords(func(rec leaseRecord) bool {
		s, released := newReleases[rec.group]
		return released && rec.node == r.From && rec.isReleasedBy(rec.boot, s)
	})
}

// isReleasedBy reports whether a release ends the recorded lease. It does if the lease was renewed
// in the same boot of the holder's host, and before the release. A later renewal belongs to a later
// period of ownership (lease.md, V1).
//
//quorate:rule release-keeps-newer-records
func (t recordTimes) isReleasedBy(boot BootID, released Timestamp) bool {
	return boot == released.Boot && t.stamp < released.At
}

// pruneInterval is how often the voter deletes its records of expired leases. Such records block
// nothing in the meantime.
const pruneInterval = time.Second

// prune deletes the records of expired leases, at most once per pruneInterval.
func (v *Voter) prune(now Instant) {
	if now < v.nextPrune {
		return
	}
	v.nextPrune = now.Add(pruneInterval)
	v.deleteRecords(func(rec leaseRecord) bool { return rec.expiry <= now })
}

func (v *Voter) deleteRecords(match func(leaseRecord) bool) {
	for addr, records := range v.records {
		records = slices.DeleteFunc(records, match)
		if len(records) == 0 {
			delete(v.records, addr)
		} else {
			v.records[addr] = records
		}
	}
}

// A groupIndex looks up the groups of the cluster configuration by name. A renewal can list
// hundreds of groups, too many for a linear search.
type groupIndex struct {
	first  *fsm.Group // the first group of the indexed configuration, used to detect a change
	count  int
	byName map[string]int
}

// find returns the named group in the applied cluster configuration, or a zero Group if there is
// none.
func (idx *groupIndex) find(st *fsm.State, name string) *fsm.Group {
	groups := st.Document.Groups
	if len(groups) == 0 {
		return &fsm.Group{}
	}
	// Rebuild the index if the groups slice has changed. Comparing its address and length is
	// enough, because a configuration is never modified in place.
	if idx.first != &groups[0] || idx.count != len(groups) {
		*idx = groupIndex{first: &groups[0], count: len(groups), byName: make(map[string]int, len(groups))}
		for i := range groups {
			idx.byName[groups[i].Name] = i
		}
	}
	i, ok := idx.byName[name]
	if !ok {
		return &fsm.Group{}
	}
	return &groups[i]
}
