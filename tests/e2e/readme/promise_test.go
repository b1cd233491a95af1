package readme

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/must"
)

// A promise is what the manual says about the VIP after one step of a procedure. It is checked with
// a probe on the LAN, so it does not depend on what the daemons report.
type promise struct {
	step string // as in the manual, with the prompt
	// owners lists the nodes of which one must serve the VIP after the step. Unless the section is
	// repeatable, it must include every node that a failover can choose.
	owners []string
	// example is the owner that the step's output names, if it may swap places with any of owners.
	example string
	// bans names a node that must not serve from the end of the step on, even after a failover.
	bans string
	// unbans names a banned node that may serve again from the start of the step on.
	unbans string
}

// matches reports whether got is the output that the manual shows for the step.
func (p promise) matches(shown, got string) bool {
	if p.example == "" {
		return matchesOutput(shown, got)
	}
	return slices.ContainsFunc(p.owners, func(owner string) bool {
		return matchesOutput(swapNodes(shown, p.example, owner), got)
	})
}

// A ban is a period in which a node must not serve the VIP.
type ban struct {
	from   lab.Instant
	reason string
}

// ban forbids a node to serve the VIP until unban is called.
func (s *site) ban(node, reason string) {
	if _, banned := s.bans[node]; !banned {
		s.bans[node] = ban{lab.Now(), reason}
	}
}

// unban checks the node's ban, if it has one, and ends it.
func (s *site) unban(t *testing.T, node string) {
	t.Helper()
	s.checkBans(t)
	delete(s.bans, node)
}

// checkBans fails the test if a node has replied to a probe that was sent during its ban.
func (s *site) checkBans(t *testing.T) {
	t.Helper()
	for node, b := range s.bans {
		for _, r := range s.probe.TraceBetween(b.from, lab.Now()).Replies {
			if r.Host == node && r.Sent > b.from {
				delete(s.bans, node) // report it only once
				t.Fatalf("%s served the VIP %v after %s, when it must no longer serve it",
					node, r.Sent.Sub(b.from), b.reason)
			}
		}
	}
}

// checkSafety fails the test if two hosts have ever served the VIP at once, or a banned node has.
func (s *site) checkSafety(t *testing.T) {
	t.Helper()
	if both := lab.Overlaps([]lab.Trace{s.probe.Trace()}); len(both) > 0 {
		t.Errorf("two hosts served the VIP at once during %v, want at most one owner", both)
	}
	must.Do(t, s.probe.Err())
	s.checkBans(t)
}

// waitOwner waits until one node has replied to several new probes in a row, and returns its name.
func (s *site) waitOwner(t *testing.T) (owner string) {
	t.Helper()
	const enough = 10
	from := lab.Now()
	until(t, "a node serves the VIP", func() error {
		now := lab.Now()
		replies := slices.DeleteFunc(s.probe.TraceBetween(max(from, now.Add(-time.Second)), now).Replies,
			func(r lab.Reply) bool { return r.Sent < from })
		replies = replies[max(0, len(replies)-enough):]
		hosts := lab.Owners(replies, from, now)
		if len(replies) < enough || len(hosts) != 1 {
			return fmt.Errorf("got %d recent probe replies from %v, want %d from one host", len(replies), hosts, enough)
		}
		owner = hosts[0]
		return nil
	})
	return owner
}

// failoverReasons are the reasons for a change of owner that a busy machine can cause.
var failoverReasons = []string{"owner-lost", "not-open", "check-failed", "no-lan", "first"}

// checkOwner returns an error unless one of the given nodes serves the VIP. If no failover explains
// why another node serves it, checkOwner fails the test, so that the caller cannot retry.
func (s *site) checkOwner(t *testing.T, after string, owners ...string) error {
	t.Helper()
	owner := s.waitOwner(t)
	s.checkBans(t)
	if slices.Contains(owners, owner) {
		return nil
	}
	err := fmt.Errorf("after %s, %s serves the VIP, want one of %v", after, owner, owners)
	st, _ := s.hosts[owner].status()
	for _, v := range st.VIPs {
		if v.Name == "web" && v.Owner == owner && !slices.Contains(failoverReasons, v.Reason) {
			t.Fatalf("%v; the reason for its assignment is %q, so no failover explains this", err, v.Reason)
		}
	}
	return err
}

// makeOwner waits until the cluster is ready, and moves the VIP to the given node.
func (s *site) makeOwner(t *testing.T, node string) {
	t.Helper()
	s.run(t, "n1", "quorate status --wait 2m")
	until(t, node+" serves the VIP", func() error {
		out, _ := s.hosts["n1"].run("quorate move web " + node) // fails if node is the owner already
		if owner := s.waitOwner(t); owner != node {
			return fmt.Errorf("%s serves the VIP after `quorate move web %s`, which printed: %s", owner, node, out)
		}
		return nil
	})
}
