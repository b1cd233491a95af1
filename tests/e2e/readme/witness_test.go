package readme

import (
	"slices"
	"testing"

	"github.com/quorate/quorate/internal/nodestatus"
)

// TestTwoHostsAndAWitness follows the witness guide. The VIP must be served, and must survive the
// failure of the witness and that of its owner.
func TestTwoHostsAndAWitness(t *testing.T) {
	s := newSite(t, 3)
	s.run(t, "all", "dpkg -i quorate_*_amd64.deb")
	s.follow(t, "witness.md", "Set up a shared witness")
	s.waitHealthy(t, 3)

	s.run(t, "n3", "systemctl crash quorate-witness")
	s.waitStatus(t, "the VIP is served without the witness", func(st nodestatus.Status) bool {
		unreachable := func(m nodestatus.MemberStatus) bool { return !m.Alive }
		return st.Quorum && slices.ContainsFunc(st.Members, unreachable) && st.VIPs[0].Open
	})
	s.run(t, "n3", "systemctl start quorate-witness")
	s.waitHealthy(t, 3)

	s.run(t, "n1", resetOwner+" && quorate move web n2")
	s.run(t, "n2", "quorate status --wait 2m && systemctl crash quorate")
	s.run(t, "n1", "ip -o address show | grep -w 10.0.0.200")
}
