package lab

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// TestKeys rotates the cluster key while a client sends requests. No group may move and no request
// may be lost. Afterwards, a node that has only the old key must be rejected.
func TestKeys(t *testing.T) {
	t.Parallel()
	eventually.Passes(t, testKeys)
}

func testKeys(t *testing.T, spoilt eventually.RetryFunc) {
	c := newCluster(t, ClusterOptions{IPv6: true})
	file := func(n *Node) string { return filepath.Join(filepath.Dir(n.Config), n.Name+".key") }
	read := func(n *Node) []byte { return need(os.ReadFile(file(n)))(t) }
	again := func(n *Node, key []byte) { // with this file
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
	epoch, third := groupOf(t, owner).Epoch, c.OtherNode(owner)
	agreed(t, c, fsm.Level)
	rotate := func() {
		t.Helper()
		from := Now()
		said := command(t, c, owner, "keys", "rotate")
		var all []api.NodeKeys
		must(t, json.Unmarshal([]byte(command(t, c, owner, "keys", "--json")), &all))
		for _, n := range all {
			if len(n.Keys) != 1 || !strings.HasPrefix(said, "all nodes use the new key "+n.Keys[0]+";") {
				t.Errorf("%+v, and it said %s", n, said)
			}
		}
		pause(2 * time.Second)
		v := need(c.Judge(from, Now()))(t)
		if len(v.Owners) != 1 || max(v.Outage, v.Outage6) > hiccup || groupOf(t, owner).Epoch != epoch {
			spoilt("while the key was changed: %+v", v)
		}
	}
	old := read(third)
	rotate()

	// One that is away would be cut off, so it is waited for; and what was begun is finished by the
	// next.
	must(t, third.proc.Stop(20*time.Second))
	order(t, c, owner, 1, []string{third.Name, "run `quorate keys rotate` again"}, "keys", "rotate", "--socket", owner.Socket)
	must(t, third.Start())
	healthy(t, c)
	again(third, append(read(owner), old...))
	healthy(t, c)
	rotate()

	present := read(third)
	again(third, old)
	until(t, "the old key is refused", eventually.Slack, func() bool {
		s, err := third.APIStatus(t.Context())
		return err == nil && s.Refused["other-key"] > 0
	})
	again(third, present)
	healthy(t, c)
}
