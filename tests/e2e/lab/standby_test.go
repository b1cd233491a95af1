package lab

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestNoStandbyIsAProblem drains both standbys. Every node must list that in .problems and count it
// in quorate_problems, which the shipped alert reads, and doctor must report it only once.
func TestNoStandbyIsAProblem(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, ClusterOptions{ProbeInterval: slowProbes, HTTP: true})
	owner := ownerOf(t, c)
	standbys := c.without(owner).Nodes
	for _, n := range standbys {
		order(t, c, owner, 0, nil, "drain", n.Name, "--socket", owner.Socket)
	}
	const text = "no other node can take over " + Group
	for _, n := range c.Nodes {
		problem(t, n, eventually.Slack, text)
		until(t, n.Name+" counts the missing standby once", eventually.Slack, func() bool {
			_, scraped := fetch(t, n, "/metrics")
			return hasAll(scraped, "\nquorate_problems 1\n", `id="standby"} 1`) &&
				!strings.Contains(scraped, `id="problem"`)
		})
	}

	var found []doctor.Finding
	for _, f := range (&clinic{Cluster: c, owner: owner}).examine(t).Findings {
		if strings.Contains(f.Message, "no other node can take over") {
			found = append(found, f)
		}
	}
	if len(found) != 1 || found[0].ID != "standby" {
		t.Errorf("doctor reports %+v, want one finding with the id standby", found)
	}

	order(t, c, owner, 0, nil, "undrain", standbys[0].Name, "--socket", owner.Socket)
	until(t, "the problem is gone", eventually.Slack, func() bool {
		_, scraped := fetch(t, owner, "/metrics")
		return strings.Contains(scraped, "\nquorate_problems 0\n")
	})
}
