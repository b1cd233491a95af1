package daemon

import (
	"crypto/ed25519"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/token"
)

// The name and resources of a shadow node must not collide with those of the real node.
func TestShadowConfig(t *testing.T) {
	base := config.Config{
		Cluster:  "prod",
		DataDir:  "/var/lib/quorate",
		Socket:   "/run/quorate.sock",
		HTTP:     "127.0.0.1:7951",
		FIFO:     "/run/fifo",
		Election: config.ElectRaft,
		Node:     "n1",
		Witness: token.NewWitness(netip.MustParseAddrPort("198.51.100.7:7950"), make(ed25519.PublicKey, 32),
			token.Ticket{}),
	}
	got := ShadowConfig(&base)
	if got.Cluster != "prod-shadow" || got.DataDir != "/var/lib/quorate/shadow" ||
		got.Socket != "/run/quorate.sock.shadow" ||
		got.HTTP != "" || !got.Witness.IsZero() || got.FIFO != "" || got.Node != "n1" {
		t.Errorf("ShadowConfig = %+v; want cluster prod-shadow, data_dir /var/lib/quorate/shadow, "+
			"socket /run/quorate.sock.shadow, node n1, and no http, witness or fifo", got)
	}
	if base.Cluster != "prod" {
		t.Errorf("ShadowConfig changed the cluster name of its argument to %q, want it to stay prod", base.Cluster)
	}
	names := map[string]bool{}
	for _, tail := range []string{"a", "b"} {
		c := ShadowConfig(&config.Config{Cluster: strings.Repeat("x", 62) + tail})
		if len(c.Cluster) != maxClusterNameLen || !strings.HasSuffix(c.Cluster, shadowSuffix) {
			t.Errorf("shadow name of a cluster with a 63-byte name = %q (%d bytes), want %d bytes ending in %s",
				c.Cluster, len(c.Cluster), maxClusterNameLen, shadowSuffix)
		}
		names[c.Cluster] = true
	}
	if len(names) != 2 {
		t.Errorf("shadow names of two clusters whose long names differ in the last byte = %v, want two", names)
	}
	if got := ShadowConfig(&config.Config{Election: config.ElectVRRP}); got.Cluster != "" || got.DataDir != "" {
		t.Errorf("ShadowConfig of a standalone router = %+v, want no cluster name and no data_dir", got)
	}
}
