package raftmodel

// A Campaign is a way of starting an election.
type Campaign uint8

// The kinds of campaign.
const (
	_ Campaign = iota
	// Forced corresponds to TimeoutNow in hashicorp/raft and to Node.Campaign in raftnode. The
	// candidate requests votes immediately, and voters grant them even if they have a leader.
	Forced
	// Ordinary is an election after a timeout. It begins with a pre-vote, which changes no state. A
	// voter that has a leader rejects both the pre-vote and the vote.
	Ordinary
)

// String returns the name of the campaign kind for use in traces.
func (c Campaign) String() string {
	if c == Forced {
		return "forced"
	}
	return "ordinary"
}

// A voteRequest is a candidate's request for a vote or pre-vote.
type voteRequest struct {
	from int
	term uint64
	last Position
	mode Campaign
}

// Elect makes s run for leader and reports whether it won. For each voter in the latest
// configuration of s, it calls reach once for the request and once more for the reply, so a granted
// vote can be lost. If reach is nil, all messages are delivered. A server that is down, is already
// the leader or is not a voter does not run.
//
// A new leader appends the no-op entry of its term. Its first command must be fsm.Lead.
func (c *Cluster) Elect(s int, mode Campaign, reach func(from, to int) bool) bool {
	sv := c.servers[s]
	if !sv.up || sv.role == leader || !sv.latest.Voters.Has(s) {
		return false
	}
	sv.role = candidate
	sv.leader = noServer
	req := voteRequest{from: s, term: sv.term + 1, last: sv.last(), mode: mode}
	if mode == Ordinary && !c.requestVotes(req, reach, (*server).preVote) {
		return false
	}
	sv.term = req.term
	sv.votedTerm = req.term
	sv.votedFor = s
	if !c.requestVotes(req, reach, (*server).vote) {
		return false
	}
	c.becomeLeader(s)
	return true
}

// requestVotes sends the request to all voters and reports whether a majority granted it. A
// candidate that loses and sees a higher term becomes a follower.
func (c *Cluster) requestVotes(
	req voteRequest, reach func(from, to int) bool, ask func(*server, voteRequest) (bool, uint64),
) bool {
	sv := c.servers[req.from]
	granted := 1
	newest := req.term
	for set := sv.latest.Voters.Without(req.from); set != 0; set = set.rest() {
		v := set.first()
		voter := c.servers[v]
		if !voter.up || reach != nil && !reach(req.from, v) {
			continue
		}
		yes, term := ask(voter, req)
		if reach != nil && !reach(v, req.from) {
			continue
		}
		newest = max(newest, term)
		if yes {
			granted++
		}
	}
	if granted >= sv.latest.majority() {
		return true
	}
	if newest > req.term {
		sv.term = newest
		sv.becomeFollower()
	}
	return false
}

// preVote reports whether the server would grant its vote, and returns its term.
func (s *server) preVote(req voteRequest) (bool, uint64) {
	grants := !s.ignoresRequest(req) && req.term >= s.term && s.isEligibleCandidate(req.from) && !isNewer(s.last(), req.last)
	return grants, s.term
}

// ignoresRequest reports whether the server rejects a vote request without looking at its term,
// because the candidate is not in its configuration or because it has a leader. A server without a
// configuration treats every candidate as known.
func (s *server) ignoresRequest(req voteRequest) bool {
	known := s.latest.all()
	return known != 0 && !known.Has(req.from) || req.mode != Forced && s.leader != noServer && s.leader != req.from
}

func (s *server) isEligibleCandidate(candidate int) bool {
	return s.latest.all() == 0 || s.latest.Voters.Has(candidate)
}

// vote handles a vote request. It reports whether the vote was granted and returns the server's
// term, which the request may have raised.
func (s *server) vote(req voteRequest) (bool, uint64) {
	if s.ignoresRequest(req) || req.term < s.term {
		return false, s.term
	}
	if req.term > s.term {
		s.becomeFollower()
		s.term = req.term
	}
	if !s.isEligibleCandidate(req.from) {
		return false, s.term
	}
	if s.votedTerm == req.term {
		return s.votedFor == req.from, s.term
	}
	if isNewer(s.last(), req.last) {
		return false, s.term
	}
	s.votedTerm = req.term
	s.votedFor = req.from
	return true, s.term
}

// becomeLeader makes s the leader after it has won an election.
func (c *Cluster) becomeLeader(s int) {
	sv := c.servers[s]
	sv.role = leader
	sv.leader = s
	sv.replication = replication{termStart: sv.last().Index + 1}
	for set := sv.latest.all(); set != 0; set = set.rest() {
		sv.next[set.first()] = sv.termStart
	}
	c.safety.recordLeader(s, sv)
	c.appendOwn(s, Entry{Kind: KindNoop})
}

// ExpireTimeout makes s forget its leader, as when its election timeout expires. A leader steps
// down, as when the leader lease of hashicorp/raft expires.
func (c *Cluster) ExpireTimeout(s int) {
	if sv := c.servers[s]; sv.up && sv.role != candidate {
		sv.becomeFollower()
	}
}
