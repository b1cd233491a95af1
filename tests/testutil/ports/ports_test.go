package ports

import (
	"net"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestReserve checks that a port is reserved for one test at a time, and that the test can listen
// on it while others reserve ports.
func TestReserve(t *testing.T) {
	seen := map[uint16]bool{}
	for range 100 {
		port := Reserve(t)
		if seen[port] {
			t.Fatalf("Reserve returned port %d twice in one test, want distinct ports", port)
		}
		seen[port] = true
		for _, ip := range []string{"127.0.0.1", "127.0.0.2"} {
			l := must.Get(net.ListenTCP("tcp", &net.TCPAddr{IP: net.ParseIP(ip), Port: int(port)}))(t)
			l.Close()
		}
	}
}
