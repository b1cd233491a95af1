package config

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestKeepOnFailover checks that the key enables the relay, and that a node which cannot relay
// rejects it.
func TestKeepOnFailover(t *testing.T) {
	const file = "vips: {web: {interface: eth0, addresses: [10.0.0.200/24], keep_connections_on_failover: 5s}}"
	doc := must.Get(ParseDocument("quorate.yaml", []byte(file)))(t)
	if g := doc.Groups[0]; g.KeepOnFailover != 5*time.Second || g.KeepFor != 10*time.Minute {
		t.Errorf("KeepOnFailover = %v and KeepFor = %v, want 5s and the default of 10m", g.KeepOnFailover, g.KeepFor)
	}
	aboutKey := func(p Problem) bool { return strings.HasSuffix(p.Path, ".keep_connections_on_failover") }
	for fence, want := range map[FenceKind]bool{BPF: false, Lifetime: true} {
		if got := slices.ContainsFunc(CheckDocument(&Config{Fence: fence}, doc, nil), aboutKey); got != want {
			t.Errorf("with fence: %v, CheckDocument() rejects keep_connections_on_failover = %v, want %v",
				fence, got, want)
		}
	}
}
