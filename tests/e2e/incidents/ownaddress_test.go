package incidents

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestServiceLANLosesAddress removes the owner's own address from the interface of the VIP. The fault is not
// in the table, because it needs a group without VRRP on a LAN that the nodes do not use themselves.
func TestServiceLANLosesAddress(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	s := newSite(t, shapes[0])
	for i, h := range s.hosts {
		h.must(h.AttachToSecondNetwork(i + 1))
	}
	s.form()
	s.moveVIPToServiceLAN()
	owner := s.hosts[0]
	f := fault{cause: "eth1 has lost its own IPv4 address", fix: "give that interface on n1 an address"}

	// The daemon restores the VIP at once, so the default of ten rounds may not find the interface empty.
	owner.shell("ip -4 -loops 0 address flush dev eth1")
	if *update {
		time.Sleep(settleTime)
	}
	s.await("every node names the fault", func() string { return f.misdiagnosis(owner) })
	s.await("the history names the cause", func() string {
		return owner.peer().historyWithout("n1 → n2 +check-failed: no-source-address")
	})
	s.wantTranscript(filepath.Join("testdata", s.name, "own-address-lost-on-owner.txt"))
	s.await("doctor agrees with the forecast", func() string { return owner.peer().doctorContradiction(f) })

	owner.shell("ip address add 10.0.79.1/24 dev eth1")
	s.awaitOK()
}

// moveVIPToServiceLAN puts the group on eth1, and removes its VRRP settings.
func (s *site) moveVIPToServiceLAN() {
	edit := strings.NewReplacer("interface: eth0", "interface: eth1", "10.0.0.200", "10.0.79.200", "vrrp: {id: 51}", "")
	for _, h := range s.hosts {
		text := must.Get(os.ReadFile(h.path("quorate.yaml")))(s.t)
		h.must(os.WriteFile(h.path("quorate.yaml"), []byte(edit.Replace(string(text))), 0o644))
	}
	owner := s.hosts[0]
	owner.mustRun("apply", owner.path("quorate.yaml"))
	s.await("n1 holds the new VIP", func() string {
		if v := owner.status().VIPs[0]; !v.Open || v.Owner != owner.Name || v.Addresses[0] != "10.0.79.200/24" {
			return fmt.Sprintf("the group's status is %+v", v)
		}
		return ""
	})
	s.awaitOK()
}
