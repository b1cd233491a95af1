package fence

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/internal/util/checksum"
	"github.com/quorate/quorate/internal/vip/vipalias"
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
		alias := vipalias.Of(vip)
		if !reserved4.Contains(alias) && !reserved6.Contains(alias) || alias.Is4() != vip.Is4() ||
			addrKey(alias.As16()).isMAC() {
			t.Fatalf("the alias of %s is %s, which is not in the reserved range", vip, alias)
		}
		if checksum.Sum(0).Add(raw).Checksum() != checksum.Sum(0).Add(alias.AsSlice()).Checksum() {
			t.Fatalf("%s and its alias %s have different checksums", vip, alias)
		}
	}
}

// TestAliasIsStable fails if the wire format changes.
func TestAliasIsStable(t *testing.T) {
	for vip, want := range map[netip.Addr]string{vip4: "242.62.208.137", vip6: "100::71c4:7544:9fe2:a7cd"} {
		if got := vipalias.Of(vip).String(); got != want {
			t.Errorf("vipalias.Of(%s) = %s, want %s", vip, got, want)
		}
	}
}
