package sim

import (
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// storyConditions holds the conditions for `when`, `expect` and `refute`. The arguments are written
// as in storyCommands.
var storyConditions = map[string]func(s *Story, a storyArgs) bool{
	// H A: the host serves the VIP.
	"holds": func(_ *Story, a storyArgs) bool { return a.host(0).holds(a.address(1)) },
	// A: no host serves the VIP.
	"nobody": func(s *Story, a storyArgs) bool { return s.Holder(a.address(0)) == nil },
	// H A: the fence is open or within the grace period.
	"open": func(_ *Story, a storyArgs) bool { return a.host(0).canAnswer(a.address(1)) },
	// H A: a backup router that has received the host's last advert for the VIP has timed out.
	"timed-out": func(s *Story, a storyArgs) bool { return s.now >= a.host(0).backupTakesOverAt[a.address(1)] },
	// H A: the VIP is configured, regardless of the fence.
	"there":  func(_ *Story, a storyArgs) bool { return a.host(0).hasAddress(a.address(1)) },
	"leads":  func(s *Story, a storyArgs) bool { return s.leader() == a.host(0) },             // H
	"runs":   func(_ *Story, a storyArgs) bool { return a.host(0).isRunning() },               // H
	"frozen": func(_ *Story, a storyArgs) bool { return a.host(0).alive && a.host(0).frozen }, // H
	// H: the host has applied the leader's whole log.
	"applied": func(s *Story, a storyArgs) bool {
		return s.raft.Pending(a.host(0).i) == 0 && s.raft.CommitIndex(a.host(0).i) == s.raft.Last(a.leader().i).Index
	},
	// H: the host is in the leader's latest voter set.
	"voter": func(s *Story, a storyArgs) bool { return s.raft.Configuration(a.leader().i).Voters.Has(a.host(0).i) },
	// The latest voter set is committed.
	"stable": func(s *Story, a storyArgs) bool { return s.raft.Voters(a.leader().i).LastCommitted },
	// H: the host may change the voters.
	"may": func(_ *Story, a storyArgs) bool { return a.host(0).mayChangeVoters() },
	// H A: the host relays its connections of the VIP through the new owner.
	"relays":  func(_ *Story, a storyArgs) bool { return a.host(0).alive && a.host(0).relaying[a.address(1)] },
	"settled": func(s *Story, _ storyArgs) bool { return s.unsettledReason() == "" },
	// H A H: the latest segment of the first host's download reached the client from the second.
	"downloads": storyDownloads,
	// KIND H H: a matching datagram is being delayed.
	"kept":    func(s *Story, a storyArgs) bool { return s.net.interceptor.hasDelayed(a.word(0), a.word(1), a.word(2)) },
	"started": storyHasStarted, // H G: the host has begun the group's before_active hook at some time
	// H: the host is a cluster member.
	"known": func(s *Story, a storyArgs) bool { _, ok := s.state(a.leader()).Nodes[a.host(0).node.ID]; return ok },
	// H IP: the cluster has that address on record for the host.
	"registered": func(s *Story, a storyArgs) bool { return s.recordedAddress(a.host(0)) == a.nodeAddress(1) },
	// N: N elections have been won, including the one that formed the cluster.
	"elections": func(s *Story, a storyArgs) bool { return s.monitor.elections == int(a.number(0)) },
	// H H first|second STATE: the first host reports that state for its path to the second.
	"path": storyPath,
	// N: the leader's term is N.
	"term": func(s *Story, a storyArgs) bool { return s.raft.Term(a.leader().i) == uint64(a.number(0)) },
	// H: the host has applied the raise to fsm.MinLevel.
	"raised": func(s *Story, a storyArgs) bool { return s.state(a.host(0)).Level >= fsm.MinLevel },
	// H: the host's latest renewal reports its voter as ready, like /readyz.
	"ready": storyReady,
	// D: every outage of 10.0.0.200 so far was at most D.
	"outages": func(s *Story, a storyArgs) bool { return slices.Max(append(s.monitor.outages, 0)) <= a.duration(0) },
	// D: the last outage of 10.0.0.200 was at most D.
	"outage": storyOutage,
}

func storyOutage(s *Story, a storyArgs) bool {
	all := s.monitor.outages
	return len(all) > 0 && all[len(all)-1] <= a.duration(0)
}

// storyReady reports whether the host sent a renewal with VoterReady set within the last renewal
// interval.
func storyReady(s *Story, a storyArgs) bool {
	h := a.host(0)
	return h.isRunning() && slices.ContainsFunc(s.net.interceptor.last, func(p packet) bool {
		r, ok := p.message.(election.Renewal)
		return ok && p.from == h && r.Health.VoterReady && h.clock().Sub(r.Stamp.At) <= s.env.renewInterval(h.lease)
	})
}
