package timing

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/config"
)

// TestCandidateLeasesAreValid checks that a configuration file accepts every candidate lease.
func TestCandidateLeasesAreValid(t *testing.T) {
	for fence, leases := range candidateLeases {
		for _, l := range leases {
			text := fmt.Sprintf("cluster: prod\nnode: n1\naddress: 10.0.0.1:7950\n"+
				"peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\nkey_file: /k\n"+
				"vips: {web: {addresses: [10.0.0.200/24]}}\nlease: %s\nrenew: %s\nfence: %s\n",
				l, config.AdvisedRenew(l), fence)
			if _, err := config.Parse("a file", []byte(text)); err != nil {
				t.Errorf("config.Parse() rejects the candidate lease %s: %v", l, err)
			}
		}
	}
}

// The ratio of a long lease to its advised renewal interval would give a short lease an invalid one.
func TestCompareLeasesUsesAdvisedRenew(t *testing.T) {
	const lease = 3 * time.Second
	for _, l := range compareLeases(config.BPF, lease, config.AdvisedRenew(lease), 0, 0, 3) {
		if want := min(l.LeaseMS/4, 250); l.RenewMS != want {
			t.Errorf("compareLeases() renews a lease of %v ms every %v ms, want %v ms", l.LeaseMS, l.RenewMS, want)
		}
	}
}
