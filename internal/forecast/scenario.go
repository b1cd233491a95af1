package forecast

import (
	"maps"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/placement"
)

// An event is the way in which an owner goes.
type event uint8

const (
	fails event = iota
	stops
)

// noLeader stands for the index of the leader when no quorum is left. The decision is then made as if
// any node could get a group, to find out whether the quorum is all that is missing.
const noLeader = -1

// A scenario is the world after an owner has gone, with the decisions that the next leader may make.
type scenario struct {
	*world
	owner fsm.InstanceID
	event event
	quorum
	hasQuorum, isQuorumCertain bool
	leaders                    []int // indexes into members of the nodes that may make the decision
	// next holds the inputs of the first of those decisions.
	next *placement.Inputs
	// targets holds the nodes to which any of those decisions moves each of the owner's groups.
	targets map[string][]fsm.InstanceID
}

// without returns the scenario in which the event happens to owner.
func (w *world) without(owner fsm.InstanceID, e event) *scenario {
	s := &scenario{world: w, owner: owner, event: e, targets: map[string][]fsm.InstanceID{}}
	if w.blind.Result != "" {
		return s
	}
	s.quorum = w.quorumWithout(owner)
	candidates := w.possibleLeaders(s.best)
	s.hasQuorum = len(candidates) > 0
	s.isQuorumCertain = len(w.possibleLeaders(s.worst)) > 0
	s.leaders = s.chooseLeaders(candidates)
	for _, leader := range s.leaders {
		in := s.inputsOf(leader)
		if s.next == nil {
			s.next = in
		}
		s.decide(in)
		// Each node remembers failures for itself, and a node that has restarted knows none.
		if forgetful, differs := withoutFailures(in); differs {
			s.decide(forgetful)
		}
		if unaware, differs := withoutRelativeReasons(in); differs {
			s.decide(unaware)
		}
	}
	s.addReunions()
	return s
}

// asStop returns the scenario in which the owner of s is stopped instead. The decisions differ only if the
// owner is the leader.
func (s *scenario) asStop() *scenario {
	if s.owner == s.in.Leader {
		return s.without(s.owner, stops)
	}
	stop := *s
	stop.event = stops
	return &stop
}

// chooseLeaders returns the nodes that may lead when the owner's groups are reassigned. candidates are
// those that could win an election without the owner.
func (s *scenario) chooseLeaders(candidates []int) []int {
	if !s.hasQuorum {
		return []int{noLeader}
	}
	current := slices.IndexFunc(s.members, func(m member) bool { return m.node.ID == s.in.Leader })
	if current < 0 {
		return candidates
	}
	// A leader that is stopped reassigns its own groups before it hands over.
	reassignsOwn := s.event == stops && s.in.Leader == s.owner && diagnose.IsWorkingVoter(s.members[current].status)
	lacksContact := func(i int) bool { return !s.reachesAll(i) }
	switch {
	case reassignsOwn && (lacksContact(current) || slices.ContainsFunc(candidates, lacksContact)):
		return append(candidates, current) // the next leader may move the groups again
	case reassignsOwn, slices.Contains(candidates, current) && !lacksContact(current):
		return []int{current}
	}
	return candidates // the leader is gone, or may hand over to a voter with better contacts
}

// inputsOf returns the inputs from which the member with the index leader would decide.
func (s *scenario) inputsOf(leader int) *placement.Inputs {
	in := s.in
	in.Nodes = maps.Clone(in.Nodes)
	in.Leader = fsm.InstanceID{}
	if leader != noLeader {
		in.Leader = s.members[leader].node.ID
	}
	in.Self = in.Leader
	for i, m := range s.members {
		n, isCurrent := in.Nodes[m.node.ID]
		switch {
		case !isCurrent:
			continue
		case m.node.ID == s.owner && s.event == fails:
			n = placement.Node{}
		case m.node.ID == s.owner:
			n.Stopping = true
		case s.hasQuorum && n.Unable == "" && diagnose.SpareVotes(s.best[i], s.best) < 0:
			n.Unable = "it would reach no majority of the voters"
		}
		if m.node.ID != s.owner {
			n.Reports = m.reportsAfterStarts
		}
		n.LacksContact = leader != noLeader && diagnose.AreCut(s.best[leader], s.best[i])
		n.ConfirmedContact = true
		in.Nodes[m.node.ID] = n
	}
	return &in
}

// withoutFailures returns a copy of in without the nodes' recent failures, and whether there were any.
func withoutFailures(in *placement.Inputs) (_ *placement.Inputs, differs bool) {
	out := *in
	out.Nodes = make(map[fsm.InstanceID]placement.Node, len(in.Nodes))
	for id, n := range in.Nodes {
		differs = differs || len(n.Failures) > 0
		n.Failures = nil
		out.Nodes[id] = n
	}
	return &out, differs
}

// withoutRelativeReasons returns in as it would be if the nodes had lost the evidence for their relative
// reasons together with the owner, and whether there were any.
func withoutRelativeReasons(in *placement.Inputs) (_ *placement.Inputs, differs bool) {
	out := *in
	out.Nodes = maps.Clone(in.Nodes)
	for id, n := range in.Nodes {
		var reports map[string]placement.Report
		for group, r := range n.Reports {
			if !eligibility.Of(r.Unfit).Relative {
				continue
			}
			if reports == nil {
				reports = maps.Clone(n.Reports)
			}
			r.Unfit = election.UnfitNoLAN
			reports[group] = r
		}
		if reports != nil {
			differs = true
			n.Reports = reports
			out.Nodes[id] = n
		}
	}
	return &out, differs
}

// decide adds the targets of the decision for the inputs in.
func (s *scenario) decide(in *placement.Inputs) {
	for _, a := range placement.Decide(in).Moves {
		if in.Owner(a.Group) == s.owner && !a.Owner.IsZero() && !slices.Contains(s.targets[a.Group], a.Owner) {
			s.targets[a.Group] = append(s.targets[a.Group], a.Owner)
		}
	}
}

// addReunions adds a target for groups that should be together, but that the decisions split up: the node
// of each of the others, if nothing speaks against it. A later decision may gather them there, because a new
// owner's earlier report of a backoff or of a lack of LAN no longer counts.
func (s *scenario) addReunions() {
	groups := s.in.State.Document.Groups
	for i, root := range s.affinityRoots {
		if root != i {
			s.shareTargets(&groups[i], &groups[root])
		}
	}
	for i, root := range s.affinityRoots {
		if root != i {
			s.shareTargets(&groups[root], &groups[i])
		}
	}
}

// shareTargets adds the targets of the group from to those of the group to, if to moves as well and its
// verdict there is clean.
func (s *scenario) shareTargets(from, to *fsm.Group) {
	if len(s.targets[to.Name]) == 0 {
		return
	}
	for _, id := range s.targets[from.Name] {
		if !slices.Contains(s.targets[to.Name], id) && len(s.in.Verdict(s.in.State.Nodes[id], to)) == 0 {
			s.targets[to.Name] = append(s.targets[to.Name], id)
		}
	}
}

// doubtAbout returns an unknown outcome if the member with the index i may fail to get its assignment or
// its lease, and otherwise zero.
func (s *scenario) doubtAbout(i int) nodestatus.Outcome {
	m := s.members[i]
	cannotConnect := func(leader int) bool { return slices.Contains(s.worst[leader].UnreachableVoters, m.status.Name) }
	leaseCase := s.worst[i]
	leaseCase.UnreachableVoters = nil // leases need no connection
	switch {
	case m.Lossy:
		return describeLoss(m)
	case m.hasFailingDisk():
		return describeDisk(m)
	case slices.ContainsFunc(s.leaders, cannotConnect):
		return unknown(nodestatus.CodeUnreliable, "the next leader may be unable to connect to "+m.status.Name+" over TCP")
	case !s.isQuorumCertain, diagnose.SpareVotes(leaseCase, s.worst) < 0:
		return s.doubt
	}
	return nodestatus.Outcome{}
}
