package lab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// WaitHealthy waits until all of the following hold: every node is running and reaches every other
// node, all nodes agree on the leader and the owner, only the owner is active, and only the owner
// has replied to the probes for ClusterOptions.StablePeriod. It fails immediately if a node is not
// running.
func (c *Cluster) WaitHealthy(ctx context.Context, timeout time.Duration) error {
	deadline := Now().Add(timeout)
	for {
		err := c.checkHealthy(ctx)
		if err == nil {
			return nil
		}
		for _, n := range c.Nodes {
			if n.proc == nil || !n.proc.Running() {
				return n.exitError()
			}
		}
		if Now() > deadline {
			return fmt.Errorf("the cluster is not healthy after %v: %w; logs are in %s", timeout, err, c.Lab.dir)
		}
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return errors.Join(serr, err)
		}
	}
}

func (c *Cluster) checkHealthy(ctx context.Context) error {
	owner, _, err := c.checkAgreement(ctx)
	if err != nil {
		return err
	}
	now := Now()
	stable := c.opt.StablePeriod
	from := now.Add(-stable)
	for _, p := range append(slices.Clone(c.Probes4), c.Probes6...) {
		if err := p.Err(); err != nil {
			return err
		}
		// Widen the window on a busy machine, where the probe sends fewer requests.
		from := min(from, p.requests.nthLatest(int(stable/p.trace.Period)))
		tr := p.TraceBetween(from, now)
		if got := Owners(tr.Replies, from, now); len(got) != 1 || got[0] != owner.Host.Name {
			return fmt.Errorf("the hosts that replied for %s in the last %v are %v, want only the owner %s",
				tr.Target, stable, got, owner.Name)
		}
		maxOutage := stable/2 + LongestProbeGap(tr, from, now).Length()
		if outage := Outage(tr.Replies, from, now).Length(); outage > maxOutage {
			return fmt.Errorf("the owner %s did not reply for %s during %v of the last %v, want at most %v",
				owner.Name, tr.Target, outage, stable, maxOutage)
		}
	}
	return nil
}

// waitForAgreement waits until all nodes agree on the owner and the leader, and returns both.
// Waiting is necessary because on a busy machine either can change, or the lease can expire, at any
// time.
func (c *Cluster) waitForAgreement(ctx context.Context) (owner, leader *Node, err error) {
	for deadline := Now().Add(eventually.Slack); ; {
		if owner, leader, err = c.checkAgreement(ctx); err == nil || Now() > deadline {
			return owner, leader, err
		}
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return nil, nil, errors.Join(serr, err)
		}
	}
}

// checkAgreement queries every node once. It returns the owner and the leader, or an error if the
// nodes disagree.
func (c *Cluster) checkAgreement(ctx context.Context) (owner, leader *Node, err error) {
	var names, leaders []string
	for _, n := range c.Nodes {
		s, err := n.APIStatus(ctx)
		if err != nil {
			return nil, nil, err
		}
		if !s.Quorum || s.Leader == "" {
			return nil, nil, fmt.Errorf("%s reports quorum %t and leader %q, want a quorum and a leader",
				n.Name, s.Quorum, s.Leader)
		}
		alive := 0
		for _, m := range s.Members {
			if m.Alive {
				alive++
			}
		}
		if alive != len(c.Nodes) {
			return nil, nil, fmt.Errorf("%s sees %d members alive, want %d", n.Name, alive, len(c.Nodes))
		}
		g, ok := s.Group()
		if !ok {
			return nil, nil, fmt.Errorf("the status of %s lacks the group %q", n.Name, Group)
		}
		if (g.State == "active") != (g.Owner == n.Name) {
			return nil, nil, fmt.Errorf("%s is in state %s and reports the owner %q, want the owner and no other node active",
				n.Name, g.State, g.Owner)
		}
		names = append(names, g.Owner)
		leaders = append(leaders, s.Leader)
	}
	if len(slices.Compact(names)) != 1 || len(slices.Compact(leaders)) != 1 {
		return nil, nil, fmt.Errorf("the nodes report the owners %v and the leaders %v, want one of each",
			names, leaders)
	}
	if owner = c.Node(names[0]); owner == nil {
		return nil, nil, fmt.Errorf("the nodes report the owner %q, want one of the expected nodes", names[0])
	}
	if leader = c.Node(leaders[0]); leader == nil {
		return nil, nil, fmt.Errorf("the nodes report the leader %q, want one of the expected nodes", leaders[0])
	}
	return owner, leader, nil
}
