package node_test

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// startupTime is longer than the time for which a node counts as starting.
const startupTime = 5 * time.Second

// networkFaults returns the messages of the findings that blame a firewall or a path.
func networkFaults(c *coretest.Cluster) (messages []string) {
	for _, f := range diagnose.Findings(c.Core.Status(c.Now)) {
		if f.ID == finding.NodeUnable || f.ID == finding.UDP || f.To != "" {
			messages = append(messages, f.Message)
		}
	}
	return messages
}

// wantNoNetworkFault checks the findings every millisecond for the duration d.
func wantNoNetworkFault(t *testing.T, c *coretest.Cluster, event string, d time.Duration) {
	t.Helper()
	for ms := range d.Milliseconds() {
		c.Run(time.Millisecond)
		if got := networkFaults(c); len(got) > 0 {
			t.Fatalf("%d ms after %s, the status reports %q, want no network fault", ms, event, got)
		}
	}
}

// The daemon on n3 restarts with the same boot ID and applied index, and does not receive from n1.
func TestRestartedPeerGetsTimeToMakeContact(t *testing.T) {
	for name, tc := range map[string]struct{ stoppedCleanly, ready, receivesFromN2 bool }{
		"clean stop":           {stoppedCleanly: true, ready: true, receivesFromN2: true},
		"crash":                {receivesFromN2: true},
		"crash and slow start": {ready: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.NewCluster(t, 3, 0)
			n2, n3 := c.Nodes[1].ID, c.Nodes[2].ID
			c.EditRenewal = func(n fsm.Node, r *election.Renewal) { r.Health.Stopping = n.ID == n3 && tc.stoppedCleanly }
			c.Run(startupTime)
			c.EditRenewal = func(n fsm.Node, r *election.Renewal) {
				if n.ID != n3 {
					return
				}
				r.Health.VoterReady = tc.ready
				r.Hears = []election.PeerContact{{Node: n3}}
				if tc.receivesFromN2 {
					r.Hears = []election.PeerContact{{Node: n2}}
				}
			}
			wantNoNetworkFault(t, c, "the restart of n3", coretest.Lease)
			tc.ready = true
			wantNoNetworkFault(t, c, "n3 became ready", coretest.Lease)
			c.Run(startupTime)
			if len(networkFaults(c)) == 0 {
				t.Errorf("n3 still lacks contacts after %v, and the status reports no network fault, want one", startupTime)
			}
		})
	}
}

// n2 notices later than n1 that n3 has stopped, and sooner that it has returned.
func TestBriefDisagreementBlamesNoPath(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(startupTime)
	n3 := c.Nodes[2].ID
	reportN3 := func(_ fsm.Node, r *election.Renewal) {
		r.Hears = append(slices.Clone(r.Hears), election.PeerContact{Node: n3})
	}
	c.Dead[n3] = true
	c.EditRenewal = reportN3
	wantNoNetworkFault(t, c, "the stop of n3", coretest.Lease)
	c.EditRenewal = nil
	wantNoNetworkFault(t, c, "the timeout of n3", coretest.Lease)
	c.EditRenewal = reportN3
	wantNoNetworkFault(t, c, "the return of n3", coretest.Lease/2)
	c.Run(coretest.Lease)
	if len(networkFaults(c)) == 0 {
		t.Error("only n2 has reached n3 for a lease, and the status reports no network fault, want one")
	}
}
