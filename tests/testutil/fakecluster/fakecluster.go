// Package fakecluster provides a fake three-node cluster behind a real API socket. Tests of scripts
// run the real CLI against it, and so get the output that users see, quickly and without root.
package fakecluster

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/testbin"
)

// A Cluster is a fake cluster of the nodes n1 to n3, which all report the same status.
type Cluster struct {
	api.Agent // nil; only the methods defined below may be called

	// Socket is the path of the API socket. Program is the path of a quorate binary built from this
	// tree.
	Socket, Program string
	// BreakFile is the path of a file that does not exist initially. Once the file is created, n2
	// reports that it is not ready.
	BreakFile string

	mu            sync.Mutex
	moves         uint64
	owners        map[string]string
	notReady      map[string]bool
	drained       map[string]bool
	stuck         map[string]bool
	noAddress     string // a node that has lost its own address
	witnessBehind string // see SetWitnessBehind
	switching     string // see SetSwitchingWitness
	returned      string // a group whose move was undone
	defined       []fsm.Group
	witness       string

	restartProblem func() *nodestatus.RestartProblem
}

// New serves a fake cluster until the test ends. owners maps each group to its owner.
func New(t *testing.T, owners map[string]string) *Cluster {
	t.Helper()
	dir := t.TempDir()
	c := &Cluster{
		Socket:    filepath.Join(dir, "s"),
		Program:   filepath.Join(dir, "quorate"),
		BreakFile: filepath.Join(dir, "broken"),
		owners:    owners,
		notReady:  map[string]bool{},
		drained:   map[string]bool{},
		stuck:     map[string]bool{},
	}
	program, err := build()
	if err == nil {
		err = os.Symlink(program, c.Program)
	}
	if err != nil {
		t.Fatal(err)
	}
	s, err := api.Listen(c.Socket, c, api.Options{Version: "1.0.0", Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	background.Run(t, s.Run)
	return c
}

// build compiles quorate once per test process. The binary stays in the system's temporary
// directory under a fixed name, so that copies do not accumulate.
var build = sync.OnceValues(func() (string, error) {
	return testbin.Build(filepath.Join(os.TempDir(), fmt.Sprintf("quorate-standin-%d", os.Getuid())))
})

// SetNotReady makes a node report that it is not ready.
func (c *Cluster) SetNotReady(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.notReady[node] = true
}

// SetStuck makes Explain report that only the owner is eligible for a group.
func (c *Cluster) SetStuck(group string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stuck[group] = true
}

// SetWitnessBehind makes the status report that the node has yet to switch to the others' witness.
func (c *Cluster) SetWitnessBehind(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.witnessBehind = node
}

// SetSwitchingWitness makes the status report that the node has a new witness token that it cannot use yet.
func (c *Cluster) SetSwitchingWitness(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.switching = node
}

// SetNoAddress makes the explanations say that the node has lost its own address.
func (c *Cluster) SetNoAddress(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noAddress = node
}

// SetReturned makes the explanations say that the group has returned to its owner, after a failed stop.
func (c *Cluster) SetReturned(group string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.returned = group
}

// Define sets the placement settings of groups. Other groups have the defaults.
func (c *Cluster) Define(groups []fsm.Group) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.defined = groups
}

// SetWitness makes a node report the role of a witness.
func (c *Cluster) SetWitness(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.witness = node
}

// SetRestartProblem makes each status report the result of problem.
func (c *Cluster) SetRestartProblem(problem func() *nodestatus.RestartProblem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.restartProblem = problem
}

// explainPolicy returns a daemon's own words for the placement settings of a group.
func (c *Cluster) explainPolicy(group string) (fsm.Explanation, error) {
	owner := fsm.Node{ID: fsm.InstanceID{1}, Name: c.owners[group], Role: fsm.Member}
	state := &fsm.State{Nodes: map[fsm.InstanceID]fsm.Node{owner.ID: owner}, Assignments: map[string]fsm.Assignment{}}
	for _, name := range c.groups() {
		g, _ := slicesx.Find(c.defined, func(g fsm.Group) bool { return g.Name == name })
		g.Name = name
		state.Document.Groups = append(state.Document.Groups, g)
		state.Assignments[name] = fsm.Assignment{Owner: owner.ID}
		if name == c.returned {
			state.Assignments[name] = fsm.Assignment{Owner: owner.ID, Epoch: 1, Reason: fsm.ReasonStopFailed}
		}
	}
	return fsm.ExplainMoves(state, fsm.PlacementView{}, group, nil)
}

// Explain reports the placement settings of a group, and which nodes are eligible for it.
func (c *Cluster) Explain(_ context.Context, group string) (fsm.Explanation, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, err := c.explainPolicy(group)
	if err != nil {
		return e, err
	}
	e.Candidates = nil
	for _, name := range []string{"n1", "n2", "n3"} {
		candidate := fsm.Candidate{Name: name, Fit: name == e.Owner || !c.stuck[group]}
		if name == c.noAddress {
			candidate = fsm.Candidate{Name: name, Unfit: []string{"no-source-address"}}
		}
		e.Candidates = append(e.Candidates, candidate)
	}
	return e, nil
}

// Status returns the status as seen by node n1.
func (c *Cluster) Status(context.Context) (nodestatus.Status, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := nodestatus.Status{
		Cluster:       "prod",
		ClusterID:     "fedcba9876543210fedcba9876543210",
		Node:          "n1",
		Instance:      "01",
		Leader:        "n1",
		Quorum:        true,
		Ready:         true,
		Fence:         "bpf",
		LeaseMS:       600,
		RenewMS:       200,
		State:         "running",
		FormatVersion: 1,
		Election:      "raft",
		SingleOwner:   true,
	}
	if c.restartProblem != nil {
		s.RestartProblem = c.restartProblem()
	}
	if _, err := os.Stat(c.BreakFile); err == nil {
		c.notReady["n2"] = true
	}
	for i, name := range []string{"n1", "n2", "n3"} {
		role := fsm.Member
		if name == c.witness {
			role = fsm.Witness
		}
		s.Members = append(s.Members, nodestatus.MemberStatus{
			Name:             name,
			Instance:         fmt.Sprintf("%032d", i+1),
			Address:          fmt.Sprintf("10.0.0.%d:7950", i+1),
			Role:             role.String(),
			Voter:            true,
			Alive:            true,
			Ready:            !c.notReady[name],
			Drained:          c.drained[name],
			Version:          "1.0.0",
			MaxFormatVersion: 1,
			WitnessBehind:    name == c.witnessBehind,
			SwitchingWitness: name == c.switching,
		})
	}
	for _, group := range c.groups() {
		s.VIPs = append(s.VIPs, nodestatus.VIPStatus{
			Name:      group,
			Addresses: []string{"10.0.0.200/24"},
			Owner:     c.owners[group],
			Epoch:     5 + c.moves,
			State:     "backup",
			Open:      true,
		})
	}
	return s, nil
}

func (c *Cluster) groups() (names []string) {
	for name := range c.owners {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// Move assigns a group to a node.
func (c *Cluster) Move(_ context.Context, group, node string) (none nodestatus.MoveEffects, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owners[group] = node
	c.moves++
	return none, nil
}

// Drain sets whether a node is drained. Draining moves the node's groups to the highest-numbered
// other node.
func (c *Cluster) Drain(_ context.Context, node string, drained bool, _ string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drained[node] = drained
	for group, owner := range c.owners {
		if drained && owner == node {
			next := "n3"
			if node == "n3" {
				next = "n2"
			}
			c.owners[group] = next
		}
	}
	return nil
}
