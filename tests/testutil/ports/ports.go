// Package ports reserves ports that a test can close and listen on repeatedly.
//
// A test can lose an ephemeral port when it closes the listener, because the kernel may give the
// port to another listener or to an outgoing connection. Restarting a node on its old address then
// fails about once in several hundred runs.
package ports

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
)

// The range is below the kernel's ephemeral ports, which start at 32768, and no well-known service
// uses it.
const firstPort, numPorts = 21000, 1000

// next is the counter for candidate ports. It is seeded from the PID, so that test packages that
// run in parallel start at different ports.
var next atomic.Uint32

func init() { next.Store(uint32(os.Getpid()) * 37) }

// Reserve returns a port that is free for TCP and UDP on every loopback address except
// 127.255.255.254. The reservation lasts until the test ends.
func Reserve(t testing.TB) uint16 {
	t.Helper()
	for range numPorts {
		port := uint16(firstPort + next.Add(1)%numPorts)
		// A listener on this otherwise unused address serves as the lock for the port.
		l, err := net.Listen("tcp", fmt.Sprintf("127.255.255.254:%d", port))
		if err == nil {
			t.Cleanup(func() { l.Close() })
			return port
		}
	}
	t.Fatalf("cannot reserve a port: all ports from %d to %d are in use", firstPort, firstPort+numPorts-1)
	return 0
}
