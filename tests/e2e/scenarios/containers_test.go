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
	containers     = 250 // how many devices come, one right after the other
	containersLeft = 50  // how many of them stay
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
	pull := func(owner *lab.Node) time.Duration {
		from := lab.Now()
		port := "e" + owner.Name
		must.Do(t, run("ip", "-n", c.Lab.SwitchNamespace(), "link", "set", port, "down"))
		until(t, "another node holds "+edge, eventually.Slack, func() bool { return edgeOwner(t, c) != owner })
		took := lab.Now().Sub(from)
		must.Do(t, run("ip", "-n", c.Lab.SwitchNamespace(), "link", "set", port, "up"))
		return took
	}
	quiet := pull(edgeOwner(t, c))

	owner := edgeOwner(t, c)
	var b strings.Builder
	for i := range containers {
		fmt.Fprintf(&b, "link add c%d type veth peer name c%d netns %s\nlink set c%d up\n", i, i, inside.Namespace(), i)
		if i >= containersLeft {
			fmt.Fprintf(&b, "link del c%d\n", i-containersLeft)
		}
	}
	file := filepath.Join(c.Lab.Dir(), "containers")
	must.Do(t, os.WriteFile(file, []byte(b.String()), 0o644))
	runtime := exec.Command("ip", "-batch", file)
	must.Do(t, owner.Host.Do(runtime.Start))
	until(t, "a part of the devices is there", 30*time.Second, func() bool {
		code, _ := call(t, owner.Host, "ip", "link", "show", fmt.Sprintf("c%d", containers/5))
		return code == 0
	})
	busy := pull(owner)
	must.Do(t, runtime.Wait())
	until(t, "every device has the fence", 30*time.Second, func() bool {
		return len(fenced(t, owner.Host)) == containersLeft+3
	})

	t.Logf("the cable of the owner comes out: another holds the group after %v, while containers start after %v",
		quiet, busy)
	if busy > 10*max(quiet, 250*time.Millisecond) { // with a look at every device for each new one it was some hundred times as long
		retry("while containers start another holds the group after %v, else after %v", busy, quiet)
	}
	if said := output(t, owner.Process()); strings.Contains(said, "without the fence") ||
		strings.Count(said, "\n") > containers {
		t.Errorf("%s let go of everything because devices came, or has logged much of them:\n%s", owner.Name, said)
	}
}
