package lab

import (
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/fence"
)

// TestHostsDeadDaemon kills an owner permanently. Its stale kernel state may keep its host from
// reaching the new owner only for the time that the status reports.
func TestHostsDeadDaemon(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const backstop = 10 * time.Second // the lifetime of the addresses
	c := formedCluster(t, ClusterOptions{IPv6: true})
	dead := ownerOf(t, c)
	must(t, dead.proc.Kill())
	if !holds(t, dead, VIP4.Addr()) || !holds(t, dead, VIP6.Addr()) {
		t.Fatalf("%s lacks a VIP right after its daemon was killed, want both to remain", dead.Name)
	}
	_, out := call(t, dead.Host, dead.binary, "status", "--config", dead.Config)
	stillThere := holds(t, dead, VIP4.Addr()) && holds(t, dead, VIP6.Addr())
	if stillThere && !hasAll(out, VIP4.String(), VIP6.Addr().String(), "OWNER REACHABLE", "in ") {
		t.Errorf("status on the host of the dead daemon:\n%s", out)
	}
	rest := c.without(dead)
	healthy(t, rest)
	for _, vip := range c.vipAddrs() {
		until(t, dead.Name+" reaches "+vip.String()+" at its new owner",
			backstop+fence.InboundDropPeriod+eventually.Slack, func() bool {
				return servedBy(t, dead.Host, net.JoinHostPort(vip.String(), strconv.Itoa(EchoPort))) == ownerOf(t,
					rest).Host.Name
			})
	}
	if _, out := call(t, dead.Host, dead.binary, "status", "--config", dead.Config); strings.Count(out,
		"yes") != len(c.vipAddrs()) {
		t.Errorf("status when both are reached:\n%s", out)
	}
}

// servedBy is the host whose echo service answers one datagram; empty: none.
func servedBy(t *testing.T, from *Host, address string) string {
	t.Helper()
	const question = "who?"
	var name string
	must(t, from.Do(func() error {
		conn, err := net.Dial("udp", address)
		if err != nil {
			return nil // no way to it for now
		}
		defer func() { _ = conn.Close() }()
		if _, err := conn.Write([]byte(question)); err != nil {
			return nil
		}
		if err := conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond)); err != nil {
			return err
		}
		b := make([]byte, 256)
		if n, err := conn.Read(b); err == nil {
			name = strings.TrimPrefix(string(b[:n]), question)
		}
		return nil
	}))
	return name
}
