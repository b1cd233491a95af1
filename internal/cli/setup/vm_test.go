package setup

import (
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/quorate/quorate/internal/config"
)

func TestLeaseNote(t *testing.T) {
	const vmFlags = "processor\t: 0\nflags\t\t: fpu hypervisor avx\n"
	for _, tt := range []struct {
		file, text string
		lease      time.Duration
		peers      int
		want       bool
	}{
		{"proc/cpuinfo", vmFlags, config.DefaultLease, 3, true},
		{"sys/class/dmi/id/product_name", "KVM Virtual Machine\n", config.DefaultLease, 2, true},
		{"proc/cpuinfo", "flags\t\t: fpu vmx\n", config.DefaultLease, 3, false},
		{"sys/class/dmi/id/sys_vendor", "Dell Inc.\n", config.DefaultLease, 3, false},
		{"proc/cpuinfo", vmFlags, 2 * time.Second, 3, false},
		{"proc/cpuinfo", vmFlags, config.DefaultLease, 1, false},
	} {
		note := LeaseNote(fstest.MapFS{tt.file: {Data: []byte(tt.text)}}, &config.Config{
			Lease: tt.lease,
			Peers: make([]netip.AddrPort, tt.peers),
		})
		if strings.Contains(note, "docs/failover.md") != tt.want || strings.Contains(note, "--lease") != tt.want {
			t.Errorf("LeaseNote() with %s = %q, lease %s and %d peers = %q, want --lease and docs/failover.md = %t",
				tt.file, tt.text, tt.lease, tt.peers, note, tt.want)
		}
	}
}
