// Package timing computes the report of `quorate explain timing`. The report lists every timeout of
// a cluster and how it is derived, explains why two nodes cannot serve a VIP at the same time, and
// compares alternative lease durations.
package timing

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A Report describes a node's timeouts and the consequences of its lease duration.
type Report struct {
	Node string `json:"node"` // the node that the report applies to
	// How the kernel enforces leases: bpf (a packet filter) or lifetime (address lifetimes).
	Fence  string `json:"fence"`
	Voters int    `json:"voters"` // the number of voters
	// the maximum time from the loss of an owner to the next owner's first advertisement
	WorstFailoverMS float64 `json:"worst_failover_ms"`
	// the same maximum if several faults coincide
	CompoundFailoverMS float64   `json:"compound_failover_ms"`
	Disks              Disks     `json:"disks"`    // the share of the voters' disks in the worst case
	Timeouts           []Timeout `json:"timeouts"` // every timeout of the node
	// The groups with a before_active hook. The worst case excludes the time that their hooks take.
	BeforeActive []string `json:"before_active,omitempty"`
	// The argument for why two nodes cannot serve a VIP at the same time, one step per sentence.
	SafetyArgument []string `json:"why"`
	// The announcement schedule and VRRP timers of each group.
	Groups []Group `json:"groups"`
	Leases []Lease `json:"leases"` // a comparison of alternative lease durations
}

// A Timeout describes one timeout of a node.
type Timeout struct {
	Name        string  `json:"name"` // a stable name, such as renew, lease, grace or note
	MS          float64 `json:"ms"`   // the duration
	Description string  `json:"text"` // the purpose of the timeout and how it is derived
}

// A Group describes a group's announcement schedule and how long external VRRP routers wait before
// they claim it.
type Group struct {
	Group string `json:"group"` // the group name
	// The time of each initial announcement, relative to the takeover.
	AnnounceMS []float64 `json:"announce_ms"`
	// The time between the periodic announcements that follow; 0 if there are none.
	RefreshMS float64 `json:"refresh_ms"`
	// the time between VRRP advertisements; this field and the following ones are absent without
	// VRRP
	AdvertMS float64 `json:"advert_ms,omitempty"`
	// How long an external backup router of equal priority waits for an advertisement.
	DownMS float64 `json:"down_ms,omitempty"`
	// the earliest time after the loss of the owner at which an external backup router may claim
	// the group
	ClaimMS float64 `json:"claim_ms,omitempty"`
	// Whether an external backup router may claim the group before the cluster has failed over.
	BackupMayClaimFirst bool `json:"outruns,omitempty"`
	// Whether the advertisement interval is too short for the lease, so that an external backup
	// router may claim the group while the owner still serves it.
	AdvertTooShort bool `json:"advert_too_short,omitempty"`
}

// A Lease describes how the cluster would behave with a given lease duration.
type Lease struct {
	LeaseMS float64 `json:"lease_ms"` // the lease duration being compared
	// Whether this is the node's configured lease.
	Current bool `json:"present"`
	// The time between renewals: as advised for this lease, or else at the configured ratio to it.
	RenewMS         float64 `json:"renew_ms"`
	WorstFailoverMS float64 `json:"worst_failover_ms"` // the worst-case failover time
	// how long the owner's process or the network can stall at the worst possible moment without
	// the lease being lost
	StallMS float64 `json:"stall_ms"`
	// the number of datagrams that each node sends per second, including replies
	DatagramsPerSecond float64 `json:"datagrams_per_second"`
	// the minimum VRRPv3 advertisement interval at which external routers wait until the owner's
	// lease has expired
	MinAdvertMS float64 `json:"shortest_advert_ms"`
}

// NewReport returns the timing report for a node with status st and cluster configuration doc.
func NewReport(st nodestatus.Status, doc fsm.Document) *Report {
	lease := humanize.FromMillis(st.LeaseMS)
	renew := humanize.FromMillis(st.RenewMS)
	grace := humanize.FromMillis(st.GraceMS)
	fence := config.BPF
	if st.Fence == nodestatus.FenceLifetime {
		fence = config.Lifetime
	}
	serveTime := config.ServeTime(lease, fence)
	disks := DisksOf(st)
	sync := disks.SyncTime()
	worst := config.WorstFailoverWithDisks(lease, grace, sync)
	r := &Report{Node: st.Node, Fence: st.Fence, WorstFailoverMS: election.Millis(worst), Disks: disks}
	r.CompoundFailoverMS = election.Millis(CompoundFailoverWithDisks(lease, grace, sync))
	r.Voters, _ = st.VoterCounts()
	r.Timeouts = timeouts(lease, renew, grace, sync, doc.MaxHold)
	r.SafetyArgument = safetyArgument(r.Voters, lease, grace)
	r.Groups = slicesx.Map(doc.Groups, func(g fsm.Group) Group { return groupTiming(g, lease-renew, serveTime, worst) })
	for _, g := range doc.Groups {
		if doc.HasBeforeActive(&g) {
			r.BeforeActive = append(r.BeforeActive, g.Name)
		}
	}
	r.Leases = compareLeases(fence, lease, renew, grace, sync, len(st.Members))
	return r
}

// timeouts lists the timeouts of a node. sync is the time of one sync on the slowest voter's disk.
func timeouts(lease, renew, grace, sync, maxHold time.Duration) (all []Timeout) {
	add := func(name string, d time.Duration, text string) {
		all = append(all, Timeout{name, election.Millis(d), text})
	}
	add("renew", renew, "interval at which an owner renews its lease with the voters")
	add("lease", lease, "how long an owner may hold a VIP after sending a renewal that a majority confirmed; a node "+
		"that is unreachable from a majority for this long is declared lost")
	add("grace", grace, "how long after the lease expires a frame may still leave the host")
	add("note", election.AddDriftMargin(lease+grace),
		"how long a voter blocks other nodes after confirming a lease: lease plus grace, "+
			"plus 1 % for clock drift")
	add("announce-guard", election.AnnounceDeadlineMargin, "no announcements are sent this close to the lease's expiry")
	add("disk", protocol.DiskDelay(sync), "the most that the voters' disks add to a failover in which the leader is "+
		"lost too")
	add("campaign-step", election.CampaignTurn(sync),
		"delay between the voters' election campaigns, in a fixed order, if "+
			"the leader is lost too; longer on slow disks")
	add("not-open", election.TakeoverTimeoutLeases*lease+protocol.VoteWait(sync),
		"an owner that is not serving its group after this time is replaced; doubles with each consecutive failure")
	add("probe", host.ProbeDuration,
		"duration of the address conflict probe before a node serves a group for the first time")
	add("restart-wait", election.WaitAfterRestart(lease+grace),
		"how long a voter confirms no leases after starting; wait until it is ready "+
			"before restarting the next node")
	add("max-hold", maxHold, "maximum lease plus grace that the cluster configuration allows any node")
	add("voter-spacing", election.VoterChangeInterval(maxHold),
		"minimum time between changes of the voters; a node gains or loses its vote after this delay")
	add("raft-heartbeat", raftnode.TimeoutForLease(lease),
		"Raft heartbeat timeout: fallback election if a follower has no "+
			"contact with a leader for one to two times this")
	add("raft-election", raftnode.ElectionTimeoutFor(lease, sync),
		"Raft election timeout: an election without a winner is retried "+
			"after one to two times this; longer on slow disks")
	return all
}

// safetyArgument explains in five sentences why a VIP never has two owners, using this cluster's
// values. It summarizes docs/safety.md.
func safetyArgument(voters int, lease, grace time.Duration) []string {
	recordLifetime := election.AddDriftMargin(lease + grace)
	restartWait := election.WaitAfterRestart(lease + grace)
	exact := func(d time.Duration) string { return humanize.PreciseDuration(election.Millis(d)) }
	return []string{
		fmt.Sprintf("An owner holds a VIP only until a deadline that %d of the %s confirmed: %s after it sent its "+
			"renewal, by its own clock.", voters/2+1, humanize.Count(voters, "voter"), exact(lease)),
		fmt.Sprintf("The kernel enforces that deadline even if the daemon hangs or dies. Later frames are dropped, "+
			"and %s after the deadline none is still queued.", exact(grace)),
		fmt.Sprintf("Each confirming voter blocks all other nodes for %s from when it received the renewal. That "+
			"starts after the renewal was sent and allows for 1 %% of clock drift, so it outlasts the deadline.",
			exact(recordLifetime)),
		fmt.Sprintf("The next owner also needs %d of the voters. Any two majorities share a voter, "+
			"and that voter makes it wait.", voters/2+1),
		fmt.Sprintf("A restarted voter does not remember its confirmations, so it confirms nothing for %s.",
			exact(restartWait)),
	}
}

// groupTiming describes the timers of g. leaseLeft is the least that remains of the lease when its
// owner is lost.
func groupTiming(g fsm.Group, leaseLeft, serveTime, worst time.Duration) Group {
	t := Group{Group: g.Name, AnnounceMS: []float64{}, RefreshMS: election.Millis(g.Announce.Refresh)}
	schedule := vipctl.Schedule(g.Announce.Repeat, g.Announce.Refresh)
	for n := range g.Announce.Repeat {
		at, _ := schedule.At(n)
		t.AnnounceMS = append(t.AnnounceMS, election.Millis(at))
	}
	version := vrrpcompat.Version(g.VRRP.Version)
	priority := vrrpcompat.Priority(g.VRRP.Priority)
	if interval, err := vrrpcompat.IntervalOf(version, g.VRRP.Interval); err == nil && g.VRRP.ID != 0 {
		t.AdvertMS = election.Millis(g.VRRP.Interval)
		t.DownMS = election.Millis(version.DownInterval(priority, interval))
		t.AdvertTooShort = g.VRRP.Interval < config.MinAdvertInterval(version, serveTime)
		claim := version.EarliestTakeover(priority, interval)
		if !t.AdvertTooShort {
			claim = max(claim, leaseLeft) // the owner advertises often enough to cover its lease
		}
		t.ClaimMS = election.Millis(claim)
		t.BackupMayClaimFirst = version.BackupTakesOverWithin(priority, interval, worst)
	}
	return t
}

// candidateLeases holds the lease durations to compare. Each is valid in a configuration file with
// that fence.
var candidateLeases = map[config.FenceKind][]time.Duration{
	config.BPF: {50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
		time.Second, 3 * time.Second},
	config.Lifetime: {3 * time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second},
}

// compareLeases evaluates the configured lease and the candidate leases. If renew is the advised
// interval for lease, each candidate gets its advised one. Otherwise the ratio stays the same.
func compareLeases(fence config.FenceKind, lease, renew, grace, sync time.Duration, nodes int) []Lease {
	all := append([]time.Duration{lease}, candidateLeases[fence]...)
	slices.Sort(all)
	var out []Lease
	for _, l := range slices.Compact(all) {
		interval := time.Duration(float64(l) * (float64(renew) / float64(lease)))
		if renew == config.AdvisedRenew(lease) {
			interval = config.AdvisedRenew(l)
		}
		worst := config.WorstFailoverWithDisks(l, grace, sync)
		c := Lease{
			LeaseMS:         election.Millis(l),
			Current:         l == lease,
			RenewMS:         election.Millis(interval),
			WorstFailoverMS: election.Millis(worst),
			StallMS:         election.Millis(l - interval),
			MinAdvertMS:     election.Millis(config.MinAdvertInterval(vrrpcompat.V3, config.ServeTime(l, fence))),
		}
		c.DatagramsPerSecond = 2 * float64(max(nodes-1, 0)) / interval.Seconds()
		out = append(out, c)
	}
	return out
}
