package scenarios

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/dumptrace"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestOwnerDoesNotListTheHost counts the dumps of a daemon whose group has routes, rules and VRRP, on
// a host with strict reverse path filtering. See docs/maintainers/large-hosts.md.
func TestOwnerDoesNotListTheHost(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	// strace slows the daemon down, which must not cost the lease.
	c := edgeCluster(t, lab.ClusterOptions{Lease: 3 * time.Second, AdvertInterval: 2 * time.Second})
	owner := c.OtherNode(waitForEdgeOwner(t, c))
	runOn(t, owner.Host, "sysctl", "net.ipv4.conf.eth1.rp_filter=1", "net.ipv4.conf.all.rp_filter=0")
	for i := range 40 { // with fewer addresses, one dump is cheaper than a request for each interface
		runIP(t, owner.Host, "addr", "add", fmt.Sprintf("198.51.100.%d/32", i), "dev", "lo")
	}
	pid := owner.Process().Pid()
	const scanInterval = 5 * time.Second

	takeover := dumptrace.OfProcess(t, pid, func() {
		moveEdge(t, c, owner)
		waitForEdgeResources(t, c, owner, 5*time.Second)
		// The daemon reacts to its own new addresses and routes with further dumps, which are no idle work.
		time.Sleep(scanInterval)
	})
	if takeover.Routes != 0 || takeover.Addresses == 0 {
		t.Errorf("dumps during a takeover = %+v, want some of addresses and none of routes", takeover)
	}

	start := time.Now()
	idle := dumptrace.OfProcess(t, pid, func() {
		for range 11 { // the status examines the host's settings every 10 s
			status(t, owner)
			time.Sleep(time.Second)
		}
	})
	// Only the work for the fence lists interfaces and addresses. Its timers are not aligned, so the
	// trace can include a part of one more interval at each end. The caches can expire once.
	const linkDumpsPerScan, addressDumpsPerScan = 3, 4
	scans := int(time.Since(start)/scanInterval) + 2
	want := dumptrace.Counts{Rules: 2, Links: scans * linkDumpsPerScan, Addresses: scans*addressDumpsPerScan + 1}
	if idle.Routes > 0 || idle.Rules > want.Rules || idle.Links > want.Links || idle.Addresses > want.Addresses {
		t.Errorf("dumps of an idle owner = %+v, want at most %+v", idle, want)
	}
}
