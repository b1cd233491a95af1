package fence

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/checksum"
)

// TestAlias checks that an alias cannot be taken for the VIP and leaves all checksums valid.
func TestAlias(t *testing.T) {
	reserved4 := netip.MustParsePrefix("240.0.0.0/4")
	reserved6 := netip.MustParsePrefix("100::/64")
	random := rand.NewChaCha8([32]byte{})
	for i := range 20000 {
		raw := make([]byte, 4+i%2*12)
		_, _ = random.Read(raw) // never fails
		vip, _ := netip.AddrFromSlice(raw)
		alias := protocol.RelayAlias(vip)
		reserved := reserved4.Contains(alias) || reserved6.Contains(alias)
		if !reserved || alias.Is4() != vip.Is4() || addrKey(alias.As16()).isMAC() {
			t.Fatalf("protocol.RelayAlias(%s) = %s, want an address of the same family in %s or %s that is not a MAC key",
				vip, alias, reserved4, reserved6)
		}
		want := checksum.Sum(0).Add(raw).Checksum()
		if got := checksum.Sum(0).Add(alias.AsSlice()).Checksum(); got != want {
			t.Fatalf("checksum of the alias %s = %#x, want %#x as for its VIP %s", alias, got, want, vip)
		}
	}
}

// TestAliasIsStable fails if the wire format changes.
func TestAliasIsStable(t *testing.T) {
	for vip, want := range map[netip.Addr]string{vip4: "242.62.208.137", vip6: "100::71c4:7544:9fe2:a7cd"} {
		if got := protocol.RelayAlias(vip).String(); got != want {
			t.Errorf("protocol.RelayAlias(%s) = %s, want %s", vip, got, want)
		}
	}
}
