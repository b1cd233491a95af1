package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// identity returns who this node is, for every connection.
func (n *Member) identity() peerlink.Identity {
	id := peerlink.Identity{Cluster: n.cfg.Cluster, Instance: n.self.ID}
	if n.raft != nil {
		id.ClusterID = n.raft.Cluster()
	}
	return id
}

// admit says whether an instance that calls may speak Raft. Nothing is accepted before Raft is open.
func (n *Member) admit(id fsm.InstanceID) bool { return n.raft.AcceptsFrom(id) }

func (n *Member) meta() gossip.Meta {
	m := gossip.Meta{Instance: n.self.ID, Name: n.self.Name, Role: n.self.Role, Version: n.version, Level: fsm.Level, Unreached: *n.voterConns.unreachable.Load()}
	if n.raft != nil {
		m.Cluster, m.HasState = n.raft.State().Cluster, n.raft.HasState()
	}
	if s := n.supersededBy.Load(); s != nil {
		m.Cluster = s.Cluster // see rivals.standBack
	}
	return m
}

// peerAddresses returns where nodes should be: the peers in the file, and the nodes that the cluster knows.
func (n *Member) peerAddresses() []netip.AddrPort {
	return slices.Concat(*n.peers.Load(), sortedAddresses(n.keyHolders(n.raft.State())))
}

// remembers returns what this node's disk has of Raft.
func (n *Member) raftHighWater() peerlink.Memory {
	if n.raft == nil {
		return peerlink.Memory{}
	}
	term, index := n.raft.Remembers()
	return peerlink.Memory{Term: term, Index: index}
}

// A raftStream is Raft's share of the port.
type raftStream struct {
	net.Listener
	n *Member
}

// Dial connects to the instance that has the address in the configuration. Another instance there must not get messages for a
// removed node. They would be the first that it hears of Raft, and it would take itself for a member.
func (s raftStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	addr, err := netip.ParseAddrPort(string(to))
	if err != nil {
		return nil, fmt.Errorf("dial raft peer: %w", err)
	}
	expect, known := s.n.raft.InstanceAt(to)
	if !known {
		return nil, fmt.Errorf("dial raft peer: no server of the cluster is at %s any more", to)
	}
	if conn := s.n.voterConns.pool.get(expect, addr); conn != nil {
		return conn, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.n.link.DialRaft(ctx, addr, expect)
	if err != nil && addr == s.n.witness.addr() {
		s.n.witness.scheduleRegister()
	}
	return conn, err
}

// A raftSink turns what Raft reports into events.
type raftSink struct{ *Member }

func (s raftSink) Applied(a raftnode.Applied) {
	if s.onDocument != nil {
		s.onDocument(a.State.Document)
	}
	s.logOwnerChange(a)
	s.voterConns.applied.Notify()
	s.agent.Post(core.Applied{State: a.State})
}

func (s raftSink) VoterSets(l election.VoterLog) { s.agent.Post(core.VotersChanged{Log: l}) }

func (s raftSink) Leader(l raftnode.LeaderInfo) {
	s.agent.Post(core.LeaderChanged{ID: l.ID, Self: l.Self, Term: l.Term})
}

func (s raftSink) Disk(h raftnode.DiskHealth) {
	if h.Err == nil && !h.Well() {
		h.Err = fmt.Errorf("a write has been waiting since %s", h.StalledSince.Format(time.TimeOnly))
	}
	s.agent.Post(core.DiskHealthChanged{Err: h.Err})
}

// A gossipSink turns datagrams into events.
type gossipSink struct{ *Member }

func (s gossipSink) Datagram(from netip.AddrPort, payload []byte) {
	msg, err := election.Decode(payload)
	if err != nil {
		// A node of another version sends a dozen of these a second.
		if s.logLimit.Allow("malformed " + from.String()) {
			s.log.Warn("dropped a lease datagram", "from", from, "error", err)
		}
		return
	}
	if r, ok := msg.(election.Renewal); ok {
		s.observeRenewal(from, r)
	}
	s.agent.Deliver(core.Datagram{Message: msg})
}

// ShareNeighbours sends a list to the other nodes. If it is lost, it is sent again later.
func (n *Member) ShareNeighbours(payload []byte) {
	for _, m := range n.gossip.Members() {
		if err := n.gossip.SendNeighbours(m.Address, payload); err != nil {
			n.log.Debug("cannot send a list of neighbours", "to", m.Address, "error", err)
		}
	}
}

func (s gossipSink) MembersChanged(changes []gossip.Change) {
	for _, c := range changes {
		if s.isBenignNameClash(c) {
			continue
		}
		if c.Kind == gossip.NameClash || c.Kind == gossip.InstanceClash {
			s.log.Error("two nodes claim one identity: one of them is misconfigured or a copy", "kind", c.Kind.String(),
				"name", c.Member.Name, "instance", c.Member.Instance.Short(), "address", c.Member.Address,
				"other", c.Other.Name, "other_instance", c.Other.Instance.Short(), "other_address", c.Other.Address)
			if c.Kind == gossip.InstanceClash {
				s.lastInstanceClash.Store(&instanceClash{c.Member, c.Other, time.Now()})
			}
			continue
		}
		s.log.Info("gossip member", "change", c.Kind.String(), "name", c.Member.Name, "role", c.Member.Role.String(),
			"address", c.Member.Address, "version", c.Member.Version, "in_cluster", !c.Member.Cluster.IsZero(), "has_state", c.Member.HasState)
	}
}

// A raftPort is what the agent needs of Raft.
type agentRaft struct {
	*raftnode.Node
	n *Member
}

// electionTime is how long a request waits for a leader. Most elections take less than a tenth of that.
const leaderWaitTimeout = time.Second

// leader returns the node to call, or an error if no leader is known.
func (n *Member) waitForLeader(ctx context.Context) (peerlink.Peer, error) {
	l := n.raft.Leader()
	for end := time.Now().Add(leaderWaitTimeout); l.ID.IsZero(); l = n.raft.Leader() {
		if ctx.Err() != nil || time.Now().After(end) {
			return peerlink.Peer{}, errors.New("no Raft leader is known: there is no majority, or an election is under way")
		}
		time.Sleep(10 * time.Millisecond)
	}
	addr, err := netip.ParseAddrPort(string(l.Address))
	if err != nil {
		return peerlink.Peer{}, fmt.Errorf("the leader's address: %w", err)
	}
	return peerlink.Peer{Address: addr, Instance: l.ID}, nil
}

// Propose takes the command to the leader, on whichever node that is. But only the leader itself decides who owns a group. So a
// node that has just lost its leadership does not pass that on.
func (p agentRaft) Propose(ctx context.Context, cmd fsm.Command) error {
	err := p.Node.Propose(ctx, cmd)
	if !errors.Is(err, raftnode.ErrNotLeader) || cmd.Assign != nil && cmd.Assign.Reason != fsm.ReasonMove {
		return err
	}
	to, err := p.n.waitForLeader(ctx)
	if err != nil {
		return err
	}
	if to.Instance == p.n.self.ID {
		return raftnode.ErrNotLeader // it has just lost its leadership, or does not lead yet
	}
	b, err := cmd.Encode()
	if err != nil {
		return fmt.Errorf("encode the command: %w", err)
	}
	_, err = p.n.Client().Propose(ctx, to, b)
	return err
}

func (p agentRaft) RequestCampaign(ctx context.Context, node fsm.Node) error {
	return p.n.Client().Campaign(ctx, peerlink.Peer{Address: node.Address, Instance: node.ID})
}

// peers asks other nodes what the formation needs to know.
type bootstrapClient struct{ *Member }

func (p bootstrapClient) Hello(ctx context.Context, addr netip.AddrPort) (election.Hello, error) {
	return p.Client().Hello(ctx, peerlink.Peer{Address: addr})
}

func (p bootstrapClient) Pledge(ctx context.Context, addr netip.AddrPort, pledge election.Pledge) error {
	return p.Client().Pledge(ctx, peerlink.Peer{Address: addr}, pledge)
}

func (p bootstrapClient) Join(ctx context.Context, addr netip.AddrPort, self fsm.Node) error {
	return p.Client().Join(ctx, peerlink.Peer{Address: addr}, self)
}

// handlers answers the calls of other nodes.
type peerHandlers struct {
	Operator
	*Member
}

func (h peerHandlers) Hello(ctx context.Context) (election.Hello, error) {
	out, err := h.localHello(ctx)
	if h.raft.State().Level == 0 { // there may be nodes of 8e083f1, to which an unknown field is an error
		out.Stance = nil
	}
	return out, err
}

func (h peerHandlers) Pledge(_ context.Context, _ fsm.InstanceID, p election.Pledge) error {
	return h.bootstrapper.TakePledge(p)
}

func (h peerHandlers) Propose(ctx context.Context, from fsm.InstanceID, command []byte) (peerlink.Proposed, error) {
	if err := h.checkNotRemoved(from); err != nil {
		return peerlink.Proposed{}, err
	}
	cmd, err := fsm.DecodeCommand(command)
	if err != nil {
		return peerlink.Proposed{}, err
	}
	if err = h.raft.Propose(ctx, cmd); errors.Is(err, raftnode.ErrNotLeader) {
		err = fmt.Errorf("%w: %w", peerlink.ErrNotLeader, err) // the form that the calls between nodes know
	}
	return peerlink.Proposed{Index: h.raft.State().Index}, err
}

func (h peerHandlers) Campaign(ctx context.Context, _ fsm.InstanceID) error {
	return h.raft.Campaign(ctx)
}

func (h peerHandlers) Join(ctx context.Context, _ fsm.InstanceID, node fsm.Node) error {
	if !h.raft.Leader().Self {
		return peerlink.ErrNotLeader
	}
	return h.handleJoin(ctx, node)
}

// formation notes how far the node has come on its way to a cluster, and tells the others when it belongs to one.
func (n *Member) onFormationProgress(f election.Formation) {
	n.formationState.Store(&f)
	if f.Step == election.StepDone {
		n.publishMeta("what this one is")
	}
}

func (n *Member) publishMeta(subject string) {
	if err := n.gossip.UpdateMeta(n.meta()); err != nil {
		n.log.Warn("cannot tell the other nodes "+subject, "error", err)
	}
}

// Describe adds how far the node has come on its way to a cluster, and which connections it has refused.
func (n *Member) Describe(s *core.Status) {
	removed := n.describeRemoved(s)
	if f := n.formationState.Load(); s.ClusterID == "" && f != nil && f.Step != 0 && !removed {
		step := core.FormationPhase(f.Step)
		if s.State == core.FormationPhase(election.StepForm) {
			s.State = step
		}
		s.Problems = append(s.Problems, f.String())
		s.Formation = &core.FormationStatus{Step: step, Reason: cmp.Or(f.Reason, f.String()), Hint: f.Do}
	}
	s.Links = n.linkStatuses()
	s.Refused, s.Foreign = StringKeys(n.link.Refusals()), StringKeys(n.gossip.Foreign())
	s.Problems = append(s.Problems, n.describeClashes()...)
	n.describeMembers(s)
	n.describeAddressBook(s)
	n.witness.describe(s)
	s.Problems = append(s.Problems, describeUnknownNames(n.raft.State(), n.cfg.SpeaksFor)...)
	duplicateDetector{n}.describe(s)
}

// ByName returns the counts by the names of their keys.
func StringKeys[K interface {
	comparable
	fmt.Stringer
}](counts map[K]uint64) map[string]uint64 {
	out := make(map[string]uint64, len(counts))
	for k, v := range counts {
		out[k.String()] = v
	}
	return out
}

// Peer returns where to call the member that has this instance in a status.
func (n *Member) Peer(instance string) (peerlink.Peer, error) {
	id, err := fsm.ParseInstanceID(instance)
	if err != nil {
		return peerlink.Peer{}, err
	}
	node, ok := n.raft.State().Nodes[id]
	if !ok {
		return peerlink.Peer{}, fsm.ErrUnknown // it was removed after that status was made
	}
	return peerlink.Peer{Address: node.Address, Instance: id}, nil
}

// retired says whether a node was removed, and what has happened to it.
func (n *Member) describeRemoved(s *core.Status) bool {
	if _, gone := n.raft.State().Retired[n.self.ID]; !gone && !n.removed.Load() {
		return false
	}
	s.State = core.NodeRemoved
	s.Formation = &core.FormationStatus{Step: s.State, Reason: "this node was removed from the cluster",
		Hint: fmt.Sprintf("stop it; to have the host join again, remove %s and start it", n.cfg.DataDir)}
	s.Problems = append(s.Problems, s.Formation.Reason+": "+s.Formation.Hint)
	return true
}

// mayPropose refuses what an instance still asks for after it was removed.
func (n *Member) checkNotRemoved(id fsm.InstanceID) error {
	if node, removed := n.raft.State().Retired[id]; removed {
		return fmt.Errorf("instance %s (node %s): %w", id.Short(), node.Name, fsm.ErrRetired)
	}
	return nil
}
