package lab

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
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestKeys rotates the cluster key while a client sends requests. Even a short lease must not
// expire, and no request may be lost. Afterwards, a node that has only the old key must be rejected.
func TestKeys(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := newCluster(t, ClusterOptions{ProbeInterval: slowProbes, IPv6: true, Lease: DefaultLease})
	file := func(n *Node) string { return filepath.Join(filepath.Dir(n.Config), n.Name+".key") }
	read := func(n *Node) []byte { return need(os.ReadFile(file(n)))(t) }
	restartWithKey := func(n *Node, key []byte) {
		t.Helper()
		must(t, n.proc.Kill())
		must(t, os.WriteFile(file(n), key, 0o600))
		must(t, n.Start())
	}
	for _, n := range c.Nodes {
		must(t, os.WriteFile(file(n), need(os.ReadFile(c.keyFile))(t), 0o600))
		edit(t, n, "key_file: "+c.keyFile, "key_file: "+file(n))
		must(t, n.Start())
	}
	healthy(t, c)
	owner := ownerOf(t, c)
	third := c.OtherNode(owner)
	agreed(t, c, fsm.Level)
	rotate := func() {
		t.Helper()
		must(t, repeatOnStall(t, c, func(*stallWatch) error { return rotateKey(t, c, owner) }))
	}
	old := read(third)
	rotate()

	// A rotation must fail while a node is down, because that node would be locked out. The next
	// rotation completes the interrupted one.
	must(t, third.proc.Stop(20*time.Second))
	order(t, c, owner, 1, []string{third.Name, "run `quorate keys rotate` again"}, "keys", "rotate", "--socket",
		owner.Socket)
	must(t, third.Start())
	healthy(t, c)
	restartWithKey(third, append(read(owner), old...))
	healthy(t, c)
	rotate()

	present := read(third)
	restartWithKey(third, old)
	until(t, "the old key is refused", eventually.Slack, func() bool {
		s, err := third.APIStatus(t.Context())
		return err == nil && s.Refused["other-key"] > 0
	})
	restartWithKey(third, present)
	healthy(t, c)
}

// rotateKey runs `quorate keys rotate` on n, and returns an error if that fails or disturbs the
// group.
func rotateKey(t *testing.T, c *Cluster, n *Node) error {
	t.Helper()
	epoch, from := groupOf(t, n).Epoch, Now()
	out, err := runCLI(t.Context(), c.opt.Binary, "keys", "rotate", "--socket", n.Socket)
	if err != nil {
		return err
	}
	listing, err := runCLI(t.Context(), c.opt.Binary, "keys", "--json", "--socket", n.Socket)
	if err != nil {
		return err
	}
	var all []api.NodeKeys
	must(t, json.Unmarshal(listing, &all))
	for _, node := range all {
		if len(node.Keys) == 0 {
			return fmt.Errorf("a node did not list its keys: %+v", node)
		}
		if len(node.Keys) != 1 || !strings.HasPrefix(string(out), "all nodes use the new key "+node.Keys[0]+";") {
			t.Errorf("the keys are %+v after the rotation printed %s", node, out)
		}
	}
	pause(2 * time.Second)
	v := need(c.Judge(from, Now()))(t)
	if len(v.Owners) != 1 || max(v.Outage, v.Outage6) > hiccup || groupOf(t, n).Epoch != epoch {
		return fmt.Errorf("the rotation disturbed the group: %+v", v)
	}
	return nil
}
