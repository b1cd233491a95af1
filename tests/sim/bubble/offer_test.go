package bubble

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
)

// TestOwnerLosesCarrierAndPeer pulls the cable that carries the VIPs and connects the two hosts, while
// both still reach the shared witness. As the leader, the owner must not commit an assignment that only
// the witness receives.
func TestOwnerLosesCarrierAndPeer(t *testing.T) {
	for _, ownerLeads := range []bool{true, false} {
		t.Run(fmt.Sprintf("owner leads: %t", ownerLeads), func(t *testing.T) {
			forEachPair(t, func(c *testCluster, _ *sharedWitness) {
				c.form()
				owner := c.owner()
				other := c.otherHost(owner)
				if ownerLeads {
					c.prepare(owner)
				} else {
					c.prepare(other)
				}
				c.blockPair(owner, other)
				c.run(5 * time.Millisecond) // packets in flight still arrive
				owner.proc.member.Agent().Post(core.LinkChanged{Name: "eth0"})
				c.await("the other host to take over", takeoverBound, func() bool {
					return c.checker.holder(vips[0]) == other.kernel
				})
			})
		})
	}
}
