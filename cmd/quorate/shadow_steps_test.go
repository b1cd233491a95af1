package main

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestShadowNextSteps runs the import commands that shadow prints. They must precede the switch to
// quorate, and yield a cluster that this host can form alone: first as a backup, then as the owner.
func TestShadowNextSteps(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "keepalived.conf")
	must.Do(t, os.WriteFile(conf,
		[]byte("vrrp_instance web {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress {\n10.0.0.200/24\n}\n}\n"),
		0o600))
	cfg := &config.Config{
		Cluster:  "edge",
		Node:     "n2",
		Address:  netip.MustParseAddrPort("10.0.0.2:7960"),
		Election: config.ElectRaft,
	}
	steps := shadowNextSteps(cfg, "/etc/quorate/quorate.yaml")
	if strings.Index(steps, "quorate import") > strings.Index(steps, switchToQuorate) {
		t.Errorf("the next steps switch to quorate before the import, want the import first:\n%s", steps)
	}
	var priorities []uint8
	for line := range strings.Lines(strings.ReplaceAll(steps, "/etc/keepalived/keepalived.conf", conf)) {
		args, ok := strings.CutPrefix(line, "  quorate import ")
		if !ok {
			continue
		}
		args, _, _ = strings.Cut(args, " > ")
		var out, report strings.Builder
		cmd := newImportCommand()
		cmd.SetArgs(strings.Fields(args))
		cmd.SetOut(&out)
		cmd.SetErr(&report)
		must.Do(t, cmd.Execute())
		got := must.Get(config.Parse("imported.yaml", []byte(out.String())))(t)
		if got.Cluster != cfg.Cluster || got.Node != cfg.Node || len(got.Peers) != 1 || got.Address != cfg.Address {
			t.Errorf("%s wrote:\n%s\nwant cluster %s, node %s, address %s and one peer",
				strings.TrimSpace(line), &out, cfg.Cluster, cfg.Node, cfg.Address)
		}
		priorities = append(priorities, got.Document.Groups[0].VRRP.Priority)
	}
	if len(priorities) != 2 || priorities[0] != 50 || priorities[1] != config.DefaultPriority {
		t.Errorf("the imports yield the VRRP priorities %v, want [50 %d]; steps:\n%s",
			priorities, config.DefaultPriority, steps)
	}

	cfg.Witness.Addr = netip.MustParseAddrPort("198.51.100.7:7950")
	if steps := shadowNextSteps(cfg, "x.yaml"); strings.Count(steps, "--witness WITNESS_TOKEN") != 2 {
		t.Errorf("next steps with a witness:\n%s\nwant --witness WITNESS_TOKEN in both import commands", steps)
	}
	steps = shadowNextSteps(&config.Config{Election: config.ElectVRRP}, "x.yaml")
	if strings.Contains(steps, "import") {
		t.Errorf("next steps with election: vrrp:\n%s\nwant no import command", steps)
	}
}
