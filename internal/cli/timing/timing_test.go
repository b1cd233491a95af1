package timing

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/internal/config"
)

// TestCandidateLeasesAreValid checks that a configuration file accepts every candidate lease.
func TestCandidateLeasesAreValid(t *testing.T) {
	for lifetime, leases := range candidateLeases {
		for _, l := range leases {
			text := fmt.Sprintf("cluster: prod\nnode: n1\naddress: 10.0.0.1:7950\n"+
				"peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\nkey_file: /k\n"+
				"vips: {web: {addresses: [10.0.0.200/24]}}\nlease: %s\n", l)
			if lifetime {
				text += "fence: lifetime\n"
			}
			if _, err := config.Parse("a file", []byte(text)); err != nil {
				t.Errorf("config.Parse() rejects the candidate lease %s: %v", l, err)
			}
		}
	}
}
