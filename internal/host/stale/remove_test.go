package stale

import (
	"fmt"
	"net/netip"
	"os"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl/kernel"
)

// Routes and rules have no lifetime, and a route to the host's own subnet would otherwise keep its
// precedence after the daemon has died.
func TestRemoveDeletesRoutesAndRules(t *testing.T) {
	h := nstest.New(t)
	nstest.Connect(t, h, "eth0", nstest.New(t), "eth0")
	h.AddAddr(t, "eth0", "192.0.2.1/24")
	subnet := netip.MustParsePrefix("192.0.2.0/24")
	g := fsm.Group{Routes: []fsm.Route{{To: subnet, Interface: "eth0"}}, Rules: []fsm.Rule{{From: subnet, Table: 7}}}
	cfg := &config.Config{Cluster: fmt.Sprint("test-", os.Getpid()), Election: config.ElectVRRP}
	cfg.Document.Groups = []fsm.Group{g}
	h.Run(t, func() error {
		k := must.Get(kernel.Open())(t)
		defer k.Close()
		must.Do(t, k.AddRoutes(g.Routes, nil))
		must.Do(t, k.AddRules(g.Rules))
		must.Get(Remove(cfg, false, func(err error) { t.Error(err) }))(t)
		missing, err := must.Get(k.Snapshot())(t).FindMissing(nil, g.Routes, g.Rules)
		if len(missing.Routes) != 1 || len(missing.Rules) != 1 {
			t.Errorf("FindMissing() after Remove = %+v, want the group's route and rule", missing)
		}
		return err
	})
}
