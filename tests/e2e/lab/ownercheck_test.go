package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestOwnerOnlyCheck runs a service that real hooks start and stop. The service is a file that the
// active hook creates after a delay, unless the service is broken.
func TestOwnerOnlyCheck(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	dir := t.TempDir()
	stop := fmt.Sprintf(`[/bin/sh, -c, 'rm -f %s/$QUORATE_NODE']`, dir)
	c := formedCluster(t, ClusterOptions{
		ProbeInterval: slowProbes,
		Lease:         time.Second,
		ExtraGroups: fmt.Sprintf(`app:
  addresses: [10.0.0.210/24]
  checks: [app]
  hooks:
    active: [/bin/sh, -c, 'cd %s; sleep 0.5; test -e broken || touch $QUORATE_NODE']
    backup: %s
    fault: %[2]s
`, dir, stop),
		Checks: fmt.Sprintf(`checks:
  app: {command: [/bin/sh, -c, 'test -e %s/$QUORATE_NODE'], interval: 200ms, timeout: 5s, fall: 1, owner_only: true, start_period: 3s}
`, dir),
	})
	group := func(n *Node) StatusVIP {
		v, _ := status(t, n).groupByName("app")
		return v
	}
	// count returns how many nodes report a problem that contains text.
	count := func(text string) (n int) {
		for _, node := range c.Nodes {
			if strings.Contains(group(node).Problem, text) {
				n++
			}
		}
		return n
	}
	// crash ends the service on the given nodes. The test repeats it while it waits, because on a
	// busy machine a lease can expire, and the active hook then starts the service again.
	crash := func(nodes ...*Node) {
		for _, n := range nodes {
			must(t, os.RemoveAll(filepath.Join(dir, n.Name)))
		}
	}
	// waitForService waits until the service runs on the owner. If except is not nil, it crashes the
	// service on that node and waits for another owner.
	waitForService := func(what string, except *Node) (owner *Node) {
		until(t, what, eventually.Slack, func() bool {
			if except != nil {
				crash(except)
			}
			if owner = c.Node(group(c.Nodes[0]).Owner); owner == nil || owner == except {
				return false
			}
			_, err := os.Stat(filepath.Join(dir, owner.Name))
			v := group(owner)
			return err == nil && v.State == "active" && v.Problem == ""
		})
		return owner
	}

	first := waitForService("the service runs on the first owner", nil)
	waitForService("the service runs on another node", first)

	must(t, os.WriteFile(filepath.Join(dir, "broken"), nil, 0o600))
	until(t, "two nodes back off, and the third keeps the group", eventually.Slack, func() bool {
		crash(c.Nodes...)
		return count("check app: ") == 3 && count("backing off") == 2
	})

	must(t, os.Remove(filepath.Join(dir, "broken")))
	last := c.Node(group(first).Owner)
	target := c.OtherNode(last)
	until(t, "the group is moved to a node that is backing off", eventually.Slack, func() bool {
		call(t, target.Host, target.binary, "move", "app", target.Name, "--socket", target.Socket)
		return group(target).Owner == target.Name
	})
	waitForService("the repaired service runs", nil)
	judgeWhole(t, c)
}
