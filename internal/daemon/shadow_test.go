package daemon

import (
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token/witnesstoken"
)

// The name and resources of a shadow node must not collide with those of the real node.
func TestShadowConfig(t *testing.T) {
	of := config.Config{
		Cluster:  "prod",
		DataDir:  "/var/lib/quorate",
		Socket:   "/run/quorate.sock",
		HTTP:     "127.0.0.1:7951",
		FIFO:     "/run/fifo",
		Election: config.ElectRaft,
		Node:     "n1",
		Witness: witnesstoken.New(netip.MustParseAddrPort("198.51.100.7:7950"), make(ed25519.PublicKey, 32),
			witnesstoken.Ticket{}),
	}
	got := ShadowConfig(&of)
	if got.Cluster != "prod-shadow" || got.DataDir != "/var/lib/quorate/shadow" ||
		got.Socket != "/run/quorate.sock.shadow" ||
		got.HTTP != "" || !got.Witness.IsZero() || got.FIFO != "" || got.Node != "n1" {
		t.Errorf("the shadow's configuration: %+v", got)
	}
	if of.Cluster != "prod" {
		t.Error("the node's own configuration was changed")
	}
	names := map[string]bool{}
	for _, tail := range []string{"a", "b"} {
		c := ShadowConfig(&config.Config{Cluster: strings.Repeat("x", 62) + tail})
		if len(c.Cluster) != maxClusterNameLen || !strings.HasSuffix(c.Cluster, shadowSuffix) {
			t.Errorf("a long name becomes %q (%d bytes)", c.Cluster, len(c.Cluster))
		}
		names[c.Cluster] = true
	}
	if len(names) != 2 {
		t.Error("the shadows of two clusters have one name")
	}
	if got := ShadowConfig(&config.Config{Election: config.ElectVRRP}); got.Cluster != "" || got.DataDir != "" {
		t.Errorf("a router of its own has a cluster: %+v", got)
	}
}
