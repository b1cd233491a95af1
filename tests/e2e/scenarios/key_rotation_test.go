package scenarios

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestKeys rotates the cluster key while a client sends requests. Even a short lease must not
// expire, and no request may be lost. Afterwards, a node that has only the old key must be
// rejected.
func TestKeys(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, lab.ClusterOptions{ProbeInterval: slowProbes, IPv6: true, Lease: lab.DefaultLease})
	file := func(n *lab.Node) string { return filepath.Join(filepath.Dir(n.Config), n.Name+".key") }
	read := func(n *lab.Node) []byte { return must.Get(os.ReadFile(file(n)))(t) }
	restartWithKey := func(n *lab.Node, key []byte) {
		t.Helper()
		must.Do(t, n.Process().Kill())
		must.Do(t, os.WriteFile(file(n), key, 0o600))
		must.Do(t, n.Start())
	}
	for _, n := range c.Nodes {
		must.Do(t, os.WriteFile(file(n), must.Get(os.ReadFile(c.KeyFile))(t), 0o600))
		editConfig(t, n, "key_file: "+c.KeyFile, "key_file: "+file(n))
		must.Do(t, n.Start())
	}
	waitHealthy(t, c)
	owner := ownerOf(t, c)
	third := c.OtherNode(owner)
	waitForLevel(t, c, fsm.Level)
	rotate := func() {
		t.Helper()
		must.Do(t, repeatOnStall(t, c, func(*stallWatch) error { return rotateKey(t, c, owner) }))
	}
	old := read(third)
	rotate()

	// A rotation must fail while a node is down, because that node would be locked out. The next
	// rotation completes the interrupted one.
	must.Do(t, third.Process().Stop(20*time.Second))
	expectCLI(t, c, owner, 1, []string{third.Name, "run `quorate keys rotate` again"}, "keys", "rotate")
	must.Do(t, third.Start())
	waitHealthy(t, c)
	restartWithKey(third, append(read(owner), old...))
	waitHealthy(t, c)
	rotate()

	current := read(third)
	restartWithKey(third, old)
	waitUntil(t, "the node with the old key counts rejected connections", eventually.Slack, func() bool {
		s, err := third.APIStatus(t.Context())
		return err == nil && s.Refused["other-key"] > 0
	})
	restartWithKey(third, current)
	waitHealthy(t, c)
}

// rotateKey runs `quorate keys rotate` on n, and returns an error if that fails or disturbs the
// group.
func rotateKey(t *testing.T, c *lab.Cluster, n *lab.Node) error {
	t.Helper()
	epoch := groupOf(t, n).Epoch
	from := lab.Now()
	out, err := lab.RunCLI(t.Context(), c.Options().Binary, "keys", "rotate", "--socket", n.Socket)
	if err != nil {
		return err
	}
	listing, err := lab.RunCLI(t.Context(), c.Options().Binary, "keys", "--json", "--socket", n.Socket)
	if err != nil {
		return err
	}
	var all []api.NodeKeys
	must.Do(t, json.Unmarshal(listing, &all))
	for _, node := range all {
		if len(node.Keys) == 0 {
			return fmt.Errorf("quorate keys lists no keys for a node, want one: %+v", node)
		}
		if len(node.Keys) != 1 || !strings.HasPrefix(string(out), "all nodes use the new key "+node.Keys[0]+";") {
			t.Errorf("after the rotation a node has the keys %+v, want only the key that the rotation printed: %s",
				node, out)
		}
	}
	time.Sleep(2 * time.Second)
	v := must.Get(c.Judge(from, lab.Now()))(t)
	if len(v.Owners) != 1 || max(v.Outage, v.Outage6) > maxStall || groupOf(t, n).Epoch != epoch {
		return fmt.Errorf("the key rotation disturbed the group: %+v; want one owner, epoch %d and an outage of at most %v",
			v, epoch, maxStall)
	}
	return nil
}
