package config

import (
	"fmt"
	"time"
)

// leasePerGroup is the part of the lease that each group needs on a host with little processor time
// to spare. Every renewal does work for all groups, and must still be confirmed in time while
// groups are added or moved. The value was measured with three daemons that shared two cores.
const leasePerGroup = 250 * time.Microsecond

// checkLeaseForGroups warns if the lease is short for the number of groups.
func (c *checker) checkLeaseForGroups() {
	groups := len(c.cfg.Document.Groups)
	needed := time.Duration(groups) * leasePerGroup
	if c.HasErrors() || c.cfg.Lease >= needed {
		return
	}
	const step = 250 * time.Millisecond
	advised := (needed + step - 1).Truncate(step)
	c.warn(c.root.child("lease"),
		fmt.Sprintf("%s is short for %d groups: on a busy host, their leases can expire while many groups are "+
			"added or moved", c.cfg.Lease, groups),
		fmt.Sprintf("set lease: %s on every node", advised))
}
