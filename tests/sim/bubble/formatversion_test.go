package bubble

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/admin"
	"github.com/quorate/quorate/internal/cluster"
)

// TestNewClusterRefusesNoFeature sends commands that need a high format version as soon as a cluster has
// formed, when its format version is still 0.
func TestNewClusterRefusesNoFeature(t *testing.T) {
	clusters := map[string]func(*testing.T) *testCluster{
		"three nodes": func(t *testing.T) *testCluster { return newCluster(t, 3, 1) },
		"pair with a shared witness": func(t *testing.T) *testCluster {
			c, _ := newPair(t, 1)
			return c
		},
	}
	commands := map[string]func(*testing.T, *cluster.Member) error{
		"apply": func(t *testing.T, m *cluster.Member) error {
			doc := m.Raft().State().Document
			doc.Hooks = fsm.Hooks{Active: []string{"/bin/true"}, Timeout: time.Hour, Rerun: fsm.RerunNever}
			return m.RetryUntilRaised(t.Context(), func() error {
				_, err := m.Agent().PlanApply(t.Context(), doc, 0, "test")
				return err
			})
		},
		"vote priority": func(t *testing.T, m *cluster.Member) error {
			commands := admin.Commands{Node: &admin.Node{Member: m, Agent: m.Agent()}}
			return commands.SetVotePriority(t.Context(), "n2", fsm.VoteLow)
		},
		"key rotation": func(t *testing.T, m *cluster.Member) error {
			_, err := m.RotateKey(t.Context())
			return err
		},
	}
	for kind, create := range clusters {
		for name, command := range commands {
			synctest.Test(t, func(t *testing.T) {
				c := create(t)
				c.rekeys = true
				for _, h := range c.hosts {
					h.start()
				}
				m := c.hosts[0].proc.member
				c.await("the cluster to form", formBound, func() bool { return m.Raft().State().Formed() })
				if level := m.Raft().State().Level; level != 0 {
					t.Errorf("%s: the format version after the bootstrap = %d, want 0", kind, level)
				}
				if err := command(t, m); err != nil {
					t.Errorf("%s: %s straight after the bootstrap = %v, want success", kind, name, err)
				}
				c.killAll()
			})
		}
	}
}
