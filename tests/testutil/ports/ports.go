// Package ports gives tests ports on which they can listen again and again.
//
// A test that closes a port which the kernel has chosen may lose it: the kernel gives it to another listener, or to a
// connection that somebody else makes. A node that the test then starts at its old address fails, once in some hundred runs.
package ports

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
)

// The kernel chooses ports from 32768 on. No service is known to have one of these.
const firstPort, numPorts = 21000, 1000

// The tests of other packages run at the same time, and begin with other ports.
var next atomic.Uint32

func init() { next.Store(uint32(os.Getpid()) * 37) }

// Reserve returns a port that is free for TCP and UDP on every loopback address but the last, until the test ends.
func Reserve(t testing.TB) uint16 {
	t.Helper()
	for range numPorts {
		port := uint16(firstPort + next.Add(1)%numPorts)
		// Whoever listens here has the port. Nobody uses this address for anything else.
		l, err := net.Listen("tcp", fmt.Sprintf("127.255.255.254:%d", port))
		if err == nil {
			t.Cleanup(func() { l.Close() })
			return port
		}
	}
	t.Fatalf("each port from %d to %d is taken", firstPort, firstPort+numPorts-1)
	return 0
}
