package scenarios

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

const (
	containers     = 250 // interfaces that are created in quick succession
	containersLeft = 50  // interfaces that exist at any one time
)

// TestHostsContainers starts and stops containers on the owner while its cable is unplugged.
// Failover must be as fast as without containers, and their interfaces must not cause any release
// or report.
func TestHostsContainers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	eventually.Passes(t, testHostsContainers)
}

func testHostsContainers(t *testing.T, retry eventually.RetryFunc) {
	c := edgeCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes})
	inside := addHost(t, c.Lab, "inside", 110)
	measureFailover := func(owner *lab.Node) time.Duration {
		from := lab.Now()
		port := "e" + owner.Name
		must.Do(t, run("ip", "-n", c.Lab.SwitchNamespace(), "link", "set", port, "down"))
		waitUntil(t, "another node holds "+edge, eventually.Slack, func() bool {
			return waitForEdgeOwner(t, c) != owner
		})
		took := lab.Now().Sub(from)
		must.Do(t, run("ip", "-n", c.Lab.SwitchNamespace(), "link", "set", port, "up"))
		return took
	}
	quiet := measureFailover(waitForEdgeOwner(t, c))

	owner := waitForEdgeOwner(t, c)
	var b strings.Builder
	for i := range containers {
		fmt.Fprintf(&b, "link add c%d type veth peer name c%d netns %s\nlink set c%d up\n", i, i, inside.Namespace(), i)
		if i >= containersLeft {
			fmt.Fprintf(&b, "link del c%d\n", i-containersLeft)
		}
	}
	file := filepath.Join(c.Lab.Dir(), "containers")
	must.Do(t, os.WriteFile(file, []byte(b.String()), 0o644))
	batch := exec.Command("ip", "-batch", file)
	must.Do(t, owner.Host.Do(batch.Start))
	waitUntil(t, "a fifth of the container interfaces have been created", 30*time.Second, func() bool {
		code, _ := runOn(t, owner.Host, "ip", "link", "show", fmt.Sprintf("c%d", containers/5))
		return code == 0
	})
	busy := measureFailover(owner)
	must.Do(t, batch.Wait())
	waitUntil(t, "the fence is attached to every remaining interface", 30*time.Second, func() bool {
		return len(fencedInterfaces(t, owner.Host)) == containersLeft+3
	})

	t.Logf("failover after unplugging the owner took %v without containers and %v while they start", quiet, busy)
	// Rescanning all interfaces for each new one would make the failover hundreds of times slower.
	if limit := 10 * max(quiet, 250*time.Millisecond); busy > limit {
		retry("failover took %v while containers start and %v without them, want at most %v", busy, quiet, limit)
	}
	log := readLog(t, owner.Process())
	if strings.Contains(log, "without the fence") || strings.Count(log, "\n") > containers {
		t.Errorf("while containers started, %s logged %q or more than %d lines, want neither:\n%s",
			owner.Name, "without the fence", containers, log)
	}
}
