package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// A Fault is one row of the table: what is done to a node, and undone.
type Fault struct {
	Name          string // one word, for journals and the names of tests
	Description   string // for people; %v in it is Hold
	Target        Target
	Effect        Effect        // what it may do to the group
	Layer         Layer         // what of a node it takes hold of
	Duration      time.Duration // between Do and its undoing
	FixedDuration bool          // another Hold would make another fault of it
	InDemo        bool          // by make demo

	// Do does it and returns how it is undone, also when it failed half-way; nil: there
	// is nothing to undo.
	Inject func(context.Context, *Injection) (undo func() error, err error)
	// Check looks in the end whether it was what it says, and did what it should. May be nil.
	Verify func(context.Context, *Injection) error
}

// Title is the fault's text with its length.
func (f Fault) Title() string {
	length := fmt.Sprintf("%d ms", f.Duration.Milliseconds())
	if f.Duration%time.Second == 0 {
		length = fmt.Sprintf("%d s", f.Duration/time.Second)
	}
	return strings.ReplaceAll(f.Description, "%v", length)
}

// Lasting returns the fault with another length, unless that is fixed.
func (f Fault) WithDuration(d time.Duration) Fault {
	if !f.FixedDuration {
		f.Duration = d
	}
	return f
}

// A Target says to whom a fault is done.
type Target uint8

// Targets.
const (
	TargetOwner       Target = iota + 1 // whoever is owner
	TargetOwnerLeader                   // an owner that leads Raft as well
	TargetLeader                        // the Raft leader, which is not the owner
)

// String gives words for a table.
func (t Target) String() string { return enum.Name(t, "target", "owner", "owner and leader", "leader") }

// An Effect is what a fault may do to the group.
type Effect uint8

// Effects.
const (
	NoOutage        Effect = iota + 1 // nothing
	Handover                          // the owner hands the group over in order
	Takeover                          // the owner is lost, and another takes over
	LateTakeover                      // the same, and the owner itself has to say first that it hears nobody
	UnboundedOutage                   // nobody may be able to answer while it lasts: no bound
)

// String gives a word for a table.
func (e Effect) String() string {
	return enum.Name(e, "effect", "unnoticed", "hand-over", "take-over", "late take-over", "dark")
}

// Bound returns how long the design lets a fault of this effect leave the group without
// an answer; 0 is no bound.
func (e Effect) MaxOutage(lease time.Duration) time.Duration {
	const work = 150 * time.Millisecond // a campaign, a commit, taking over
	switch e {
	case NoOutage, Handover:
		return 50 * time.Millisecond
	case Takeover:
		return lease + work
	case LateTakeover:
		return 2*lease + work
	}
	return 0
}

// A Layer is the part of a node, or of the lab, that a fault takes hold of. Two faults
// in one layer of one node would undo each other.
type Layer uint8

// Layers. Those from Pairs on belong to the lab as a whole.
const (
	ProcessLayer Layer = iota + 1
	LinkLayer
	CommandLayer // an operator's
	PairLayer
	PartitionLayer
	LoadLayer
)

// String gives a word.
func (l Layer) String() string {
	return enum.Name(l, "layer", "process", "link", "command", "pair", "partition", "load")
}

// OfLab says that only one fault of the layer can be in a lab, whatever its node.
func (l Layer) IsLabWide() bool { return l >= PairLayer }

// A Case is one doing of a fault.
type Injection struct {
	Cluster *Cluster
	Node    *Node // to whom it is done
	Peer    *Node // another one; neither owner nor leader if there is one like that

	logOffsets map[*Node]int // lengths of the logs when it began
}

// NewCase prepares to do a fault to a node.
func (c *Cluster) NewInjection(node, peer *Node) (*Injection, error) {
	inj := &Injection{Cluster: c, Node: node, Peer: peer, logOffsets: map[*Node]int{}}
	for _, n := range c.Nodes {
		b, err := os.ReadFile(n.proc.Log)
		if err != nil {
			return nil, fmt.Errorf("read the log of %s: %w", n.Name, err)
		}
		inj.logOffsets[n] = len(b)
	}
	return inj, nil
}

// logged returns what a node has logged since the case began.
func (inj *Injection) logSinceStart(n *Node) (string, error) {
	b, err := os.ReadFile(n.proc.Log)
	if err != nil {
		return "", fmt.Errorf("read the log of %s: %w", n.Name, err)
	}
	return string(b[inj.logOffsets[n]:]), nil
}

// A Row is a fault as it went.
type FaultResult struct {
	Fault      string        `json:"fault"`
	MaxOutage  time.Duration `json:"bound_ns"` // 0: none
	Node       string        `json:"node"`     // to which it was done
	Owner      string        `json:"owner"`    // before
	Leader     string        `json:"leader"`   // before
	FinalOwner string        `json:"after"`    // owner in the end
	Injected   Instant       `json:"injected"`
	Restored   Instant       `json:"restored"` // 0 when there was nothing to undo
	Verdict    Verdict       `json:"verdict"`
}

// Outage is the longest time without an answer, by ARP or by neighbour discovery.
func (r FaultResult) Outage() time.Duration { return max(r.Verdict.Outage, r.Verdict.Outage6) }

// Within says whether the row's outage keeps its bound, in both families.
func (r FaultResult) IsWithinBound() bool { return r.MaxOutage == 0 || r.Outage() <= r.MaxOutage }

// probeJitter is how late a probe may be with a question and still measure an outage.
const maxProbeGap = 50 * time.Millisecond

// Disturbed says that the probe itself paused for so long that the row's outage may be
// the measuring machine's and not the cluster's. What it says of two owners holds.
func (r FaultResult) IsUnreliable() bool { return r.Verdict.ProbeGap > maxProbeGap }

// Arrange moves the group until its owner is, or is not, the Raft leader.
func (c *Cluster) ArrangeOwner(ctx context.Context, ownerIsLeader bool) error {
	const tries = 5
	for range tries {
		if err := c.WaitHealthy(ctx, eventually.Slack); err != nil {
			return err
		}
		owner, leader, err := c.waitForAgreement(ctx)
		if err != nil {
			return err
		}
		if (owner == leader) == ownerIsLeader {
			return nil
		}
		to := leader
		if !ownerIsLeader {
			to = c.OtherNode(leader)
		}
		if err := c.Move(ctx, owner, to); err != nil {
			// It was told to keep off for a while; a new life knows nothing of that.
			if rerr := errors.Join(to.proc.Stop(stopTimeout), to.Start()); rerr != nil {
				return errors.Join(err, rerr)
			}
		}
	}
	return fmt.Errorf("after %d moves leader and owner are still not arranged (owner leads: want %v)", tries, ownerIsLeader)
}

// RunFault waits until the cluster is healthy, does a fault to its target, undoes it,
// waits until the cluster is healthy again, and judges all that time. A fault that is done to
// the owner finds it leading or not: see [Cluster.Arrange]. A Row returned with an error holds what was
// seen until then.
func (c *Cluster) RunFault(ctx context.Context, f Fault) (res FaultResult, err error) {
	res = FaultResult{Fault: f.Title(), MaxOutage: c.maxOutage(f.Effect)}
	inj, err := c.selectTarget(ctx, f, &res)
	if err != nil {
		return res, fmt.Errorf("before %q: %w", f.Title(), err)
	}
	res.Injected = Now()
	defer func() {
		// A few periods ahead, so that the last answer before the fault is in the window.
		v, jerr := c.Judge(res.Injected.Add(-4*DefaultPeriod), Now())
		res.Verdict, err = v, errors.Join(err, jerr)
		if n := len(v.Owners); n > 0 {
			res.FinalOwner = v.Owners[n-1]
		}
	}()
	undo, err := f.Inject(ctx, inj)
	if err != nil {
		if undo != nil {
			err = errors.Join(err, undo())
		}
		return res, fmt.Errorf("do %q to %s: %w", f.Title(), inj.Node.Name, err)
	}
	if err := Sleep(ctx, f.Duration); err != nil {
		return res, err
	}
	if undo != nil {
		res.Restored = Now()
		if err := undo(); err != nil {
			return res, fmt.Errorf("undo %q at %s: %w", f.Title(), inj.Node.Name, err)
		}
	}
	if err := c.WaitHealthy(ctx, eventually.Slack); err != nil {
		return res, fmt.Errorf("after %q: %w", f.Title(), err)
	}
	if f.Verify != nil {
		if err := f.Verify(ctx, inj); err != nil {
			return res, fmt.Errorf("check %q at %s: %w", f.Title(), inj.Node.Name, err)
		}
	}
	return res, nil
}

// target waits until the cluster is healthy and finds to whom the fault is done. Where that depends on who leads, it
// arranges it.
func (c *Cluster) selectTarget(ctx context.Context, f Fault, res *FaultResult) (*Injection, error) {
	if err := c.WaitHealthy(ctx, eventually.Slack); err != nil {
		return nil, err
	}
	owner, leader, err := c.waitForAgreement(ctx)
	for err == nil && (f.Target == TargetLeader && owner == leader || f.Target == TargetOwnerLeader && owner != leader) {
		if err = c.ArrangeOwner(ctx, f.Target == TargetOwnerLeader); err == nil {
			owner, leader, err = c.waitForAgreement(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	res.Owner, res.Leader = owner.Name, leader.Name
	node := owner
	if f.Target == TargetLeader {
		node = leader
	}
	res.Node = node.Name
	peer := c.OtherNode(owner)
	if peer == leader {
		peer = c.OtherNode(leader)
	}
	if peer == owner { // of two nodes that are all
		peer = leader
	}
	return c.NewInjection(node, peer)
}

// lifetimeGrace is what `fence: lifetime` tells voters that it may be late by.
const lifetimeGrace = 1500 * time.Millisecond

// bound is the effect's bound in this cluster.
func (c *Cluster) maxOutage(e Effect) time.Duration {
	if c.opt.Fence == "lifetime" && e == Takeover {
		// docs/maintainers/lease.md, section 4: WorstFailover.
		return (c.opt.Lease+lifetimeGrace)*101/100 + 600*time.Millisecond
	}
	return e.MaxOutage(c.opt.Lease)
}
