package scenarios

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// TestTakeoverEndsStaleConnections kills the owner's daemon, which therefore resets nothing. No
// client sends anything. Those on the new owner must be reset at the failover, and those of the old
// host when the group returns to it.
func TestTakeoverEndsStaleConnections(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := formedCluster(t, lab.ClusterOptions{IPv6: true, Lease: lab.DefaultLease})
	must.Do(t, repeatOnStall(t, c, func(w *stallWatch) error {
		old := ownerOf(t, c)
		remote := dialSilently(t, c, c.Client.Host())
		local := map[*lab.Node][]net.Conn{}
		for _, n := range c.Without(old).Nodes {
			local[n] = dialSilently(t, c, n.Host)
		}
		w.expectLoss(old)
		must.Do(t, old.Process().Kill())
		waitHealthy(t, c.Without(old))
		next := ownerOf(t, c.Without(old))
		localErr := awaitReset("a client on the new owner", local[next])
		must.Do(t, old.Start())
		waitHealthy(t, c)
		waitBetweenHandovers(c)
		must.Do(t, next.Move(t.Context(), old))
		return errors.Join(localErr, awaitReset("a client of the returning owner", remote))
	}))
}

// dialSilently connects a host to each VIP, without TCP keepalives.
func dialSilently(t *testing.T, c *lab.Cluster, from *lab.Host) (conns []net.Conn) {
	t.Helper()
	must.Do(t, from.Do(func() error {
		dialer := net.Dialer{Timeout: eventually.Slack, KeepAlive: -1}
		for _, vip := range c.VIPAddrs() {
			conn, err := dialer.Dial("tcp", netip.AddrPortFrom(vip, lab.EchoPort).String())
			if err != nil {
				return err
			}
			t.Cleanup(func() { conn.Close() })
			conns = append(conns, conn)
		}
		return nil
	}))
	return conns
}

// awaitReset waits, without sending anything, until the connections are reset by their peer or
// destroyed by their own host.
func awaitReset(who string, conns []net.Conn) error {
	for _, conn := range conns {
		if err := conn.SetReadDeadline(time.Now().Add(maxStall)); err != nil {
			return err
		}
		_, err := conn.Read(make([]byte, 1))
		if !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.ECONNABORTED) {
			return fmt.Errorf("%s got %v from %s, want a reset", who, err, conn.RemoteAddr())
		}
	}
	return nil
}
