package scenarios

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A release is a commit that counts as released: what it wrote and said is understood by every
// later version.
type release struct {
	commit string
	level  uint8 // that its nodes agree on among themselves
}

var releases = []release{{"8e083f1", 0}, {"add7414", 1}, {"1c6c6ae", 4}, {"52ef589", 5}, {"004fe3d9", 6}}

// built has a function for each commit that builds it once.
var built sync.Map

// buildRelease builds quorate from an earlier commit of this repository, and returns its path.
func buildRelease(t *testing.T, commit string) string {
	t.Helper()
	if out, err := exec.Command("git", "-C", "../../..", "cat-file", "-e", commit).CombinedOutput(); err != nil {
		t.Skipf("git does not give commit %s, which counts as released (a shallow clone? git fetch --unshallow): %v\n%s",
			commit, err, out)
	}
	dir := filepath.Join(buildDir, commit)
	build, _ := built.LoadOrStore(commit, sync.OnceValue(func() error {
		// The compiler must not inherit the effect of lab.RaisePriority.
		return run("nice", "-n", strconv.Itoa(-lab.PackagedNice), "../../compat/build-release.sh", commit, dir)
	}))
	must.Do(t, build.(func() error)())
	return filepath.Join(dir, "quorate")
}

// TestUpgrade performs a rolling upgrade to this version, in which each node keeps its stored data
// and one node is rolled back once. Nodes of both versions must interoperate throughout.
func TestUpgrade(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			upgrade(t, r)
		})
	}
}

func upgrade(t *testing.T, r release) {
	t.Helper()
	old := buildRelease(t, r.commit)
	c := newCluster(t, lab.ClusterOptions{IPv6: true, Lease: lab.DefaultLease, Keepalived: true})
	present := c.Nodes[0].Binary
	for _, n := range c.Nodes {
		n.Binary = old
		must.Do(t, n.Start())
	}
	healthy(t, c)
	if r.level > 0 {
		agreed(t, c, r.level)
	}
	replace := func(n *lab.Node, binary string) {
		t.Helper()
		from := lab.Now()
		owned := ownerOf(t, c) == n
		must.Do(t, n.Process().Stop(20*time.Second))
		n.Binary = binary
		must.Do(t, n.Start())
		healthy(t, c)
		v := must.Get(c.Judge(from, lab.Now()))(t)
		t.Logf("%s is replaced, the owner: %v; nobody answered for %v",
			n.Name, owned, max(v.Outage, v.Outage6, v.ClientOutage))
		if bound := lab.Handover.MaxOutage(0) + hiccup + v.ProbeGap; max(v.Outage, v.Outage6, v.ClientOutage) > bound {
			t.Errorf("nobody answered for %v, %v and %v, want what a planned move costs",
				v.Outage, v.Outage6, v.ClientOutage)
		}
	}
	// together has both versions do everything to one another.
	together := func() {
		t.Helper()
		for range c.Nodes {
			owner := ownerOf(t, c)
			// A node that has just started does not know yet that it reaches the LAN. As long as
			// there are nodes that do not know this reason, it says that a check fails.
			until(t, "the other node can hold the group", eventually.Slack, func() bool {
				err := c.Move(t.Context(), owner, c.OtherNode(owner))
				if err != nil && strings.Contains(err.Error(), "cannot hold group "+lab.Group+": check-failed") {
					return false
				}
				must.Do(t, err)
				return true
			})
			healthy(t, c)
		}
		for _, n := range c.Nodes {
			command(t, c, n, "drain")
			command(t, c, n, "undrain")
		}
		owner := ownerOf(t, c)
		must.Do(t, owner.Process().Kill())
		healthy(t, c.Without(owner))
		must.Do(t, owner.Start())
		healthy(t, c)
	}
	replace(c.Nodes[0], present)
	together()
	replace(c.Nodes[1], present)
	together()
	replace(c.Nodes[1], old)
	replace(c.Nodes[1], present)
	if out := command(t, c, c.Nodes[0], "members"); r.level < fsm.Level &&
		!strings.Contains(out, fmt.Sprintf("level %d, rising to %d once", r.level, fsm.Level)) {
		t.Errorf("one node is of the release still, and this is said:\n%s", out)
	}
	replace(c.Nodes[2], present)
	together()
	agreed(t, c, fsm.Level)
	together()
	if r.level == fsm.Level {
		return
	}

	// From here there is no way back, and nothing goes on as if there were.
	last := c.OtherNode(ownerOf(t, c))
	must.Do(t, last.Process().Stop(20*time.Second))
	last.Binary = old
	must.Do(t, last.Start())
	until(t, "the release says that it is too old", eventually.Slack, func() bool {
		return strings.Contains(output(t, last.Process()), "a newer version of quorate wrote it: install that version here")
	})
	_ = last.Process().Stop(20 * time.Second) // it has ended by itself, or will
	last.Binary = present
	must.Do(t, last.Start())
	healthy(t, c)
}

// TestMixedClusterKeepsLeader runs upgraded followers under a leader of release 004fe3d9, which
// withholds heartbeats for up to 2 s. A pause of a busy machine can also cause an election, so one
// attempt without an election is enough; followers that miss their leader have one in every
// attempt.
func TestMixedClusterKeepsLeader(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	old := buildRelease(t, "004fe3d9")
	c := newCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, Lease: lab.DefaultLease})
	upgraded := c.Nodes[0].Binary
	restart := func(n *lab.Node, binary string) {
		if n.Process() != nil {
			must.Do(t, n.Process().Stop(20*time.Second))
		}
		n.Binary = binary
		must.Do(t, n.Start())
	}
	var changes []string
	for range 5 {
		for _, n := range c.Nodes {
			restart(n, old)
		}
		healthy(t, c)
		leader := must.Get(c.Leader(t.Context()))(t)
		for _, n := range c.Without(leader).Nodes {
			restart(n, upgraded)
			healthy(t, c)
		}
		time.Sleep(10 * time.Second)
		now := must.Get(c.Leader(t.Context()))(t)
		if now == leader {
			return
		}
		changes = append(changes, fmt.Sprintf("%s to %s", leader.Name, now.Name))
		eventually.RecordRetry(t, "the leadership moved from %s to %s", leader.Name, now.Name)
	}
	t.Errorf("the leadership moved in every attempt: %s", strings.Join(changes, ", "))
}
