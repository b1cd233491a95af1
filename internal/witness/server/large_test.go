package server

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestLargeDocuments repeatedly applies a configuration of the maximum size to a two-host cluster.
// A restarted witness must catch up with all of it, even if a host fails in the meantime.
func TestLargeDocuments(t *testing.T) {
	tier.Long(t)
	defer func(usual time.Duration) { *pairLease = usual }(*pairLease)
	*pairLease = 4 * time.Second // a busy machine needs more than a second for so many groups
	dir := t.TempDir()
	at := freePort(t)
	w, stop := serve(t, dir, at, 9)
	s := newPair(t, 0, w.Token())
	startAll(t, []*pair{s})
	defer s.kill()
	s.await(t, "the witness becomes a voter", func() bool { return len(s.hosts[0].raft().VoterLog().Last.Voters) == 3 })
	doc := fsm.Document{Groups: make([]fsm.Group, 2000)}
	for i := range doc.Groups {
		doc.Groups[i] = fsm.Group{
			Name:      fmt.Sprintf("%s%04d", strings.Repeat("x", 59), i),
			Interface: "eth0",
			Announce:  fsm.AnnounceConfig{Repeat: 1},
			Addresses: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)}), 8)},
		}
	}
	stop()
	for i := range 8 {
		doc.Groups[0].Announce.Repeat = 1 + i%5
		s.apply(t, doc)
	}
	_, stop = serve(t, dir, at, 9)
	defer stop()
	s.killStandby(t)
}

// apply commits a cluster configuration through the leader.
func (p *pair) apply(t *testing.T, doc fsm.Document) {
	t.Helper()
	p.await(t, "a leader commits the configuration", func() bool {
		for _, h := range p.hosts {
			if a := h.member.Agent(); h.raft().Leader().Self {
				cmd, err := a.PlanApply(t.Context(), doc, 0, "a test")
				return err == nil && a.Commit(t.Context(), cmd) == nil
			}
		}
		return false
	})
}
