package lab

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// TestHostsKept moves a group with keep_connections under load. Open connections must continue on
// the previous owner through every daemon or host fault that they can survive, and must be reset
// promptly otherwise. There must never be two owners.
func TestHostsKept(t *testing.T) {
	t.Parallel()
	const keep = 8 * time.Second
	c := formedCluster(t, ClusterOptions{IPv6: true, ExtraGroupKeys: "keep_connections: " + keep.String()})
	move := func(from, to *Node) { must(t, from.Move(t.Context(), to)) }
	route := func(n *Node, verb string) {
		call(t, n.Host, "ip", "route", verb, "unreachable", c.Client.host.IPv4.String())
	}
	until(t, "the nodes have heard each other on the LAN", eventually.Slack, func() bool {
		healthy(t, c)
		old := ownerOf(t, c)
		move(old, c.OtherNode(old))
		return hasAll(output(t, old.proc), "keeping open connections on this host")
	})
	for _, tt := range []struct {
		name string
		each int // connections to each address
		then func(old, owner, third *Node)
		ends bool // the connections are reset
		heal func(old, owner, third *Node)
	}{
		{name: "moved", each: 500},
		{name: "moved back", then: func(old, owner, _ *Node) { move(owner, old) }},
		{name: "the owner's daemon is killed", then: func(_, owner, _ *Node) { must(t, owner.proc.Kill()) }, heal: func(_, owner, _ *Node) { must(t, owner.Start()) }},
		{name: "the owner is cut off", then: func(_, owner, _ *Node) { must(t, owner.Host.Isolate()) }, heal: func(_, owner, _ *Node) { must(t, owner.Host.ClearLoss()) }},
		{name: "moved on to a third", then: func(_, owner, third *Node) { move(owner, third) }, ends: true},
		{name: "the old host's daemon is killed", then: func(old, _, _ *Node) { must(t, old.proc.Kill()) }, ends: true, heal: func(old, _, _ *Node) { must(t, old.Start()) }},
		{name: "the old host is cut off", then: func(old, _, _ *Node) { must(t, old.Host.Isolate()) }, ends: true, heal: func(old, _, _ *Node) { must(t, old.Host.ClearLoss()) }},
		{name: "the old host's daemon is frozen", then: func(old, _, _ *Node) { must(t, old.proc.Freeze()) }, ends: true, heal: func(old, _, _ *Node) { must(t, old.proc.Thaw()) }},
		{name: "the old host has no way to a client", then: func(old, _, _ *Node) { route(old, "add") }, ends: true,
			heal: func(old, _, _ *Node) {
				route(old, "del")
				logged(t, old, eventually.Slack, "are reset: this host does not route client")
			}},
		{name: "the time is over", then: func(_, _, _ *Node) { pause(keep) }, ends: true},
	} {
		attempt := func(t *testing.T, spoilt eventually.RetryFunc) {
			healthy(t, c)
			old := ownerOf(t, c)
			owner := c.OtherNode(old)
			third := c.thirdNode(old, owner)
			stalls := func() int {
				return strings.Count(output(t, old.proc)+output(t, owner.proc)+output(t, third.proc), "reason=not-open")
			}
			each, stalled := max(tt.each, 10), stalls()
			talks, err := c.StartStreams(each, 100, 300*time.Millisecond)
			must(t, err)
			defer func() { _ = talks.Close() }()
			own := need(old.Host.StartStreams(c.vipAddrs(), 1, 100, 100*time.Millisecond))(t)
			move(old, owner)
			until(t, "those of the old host's own programs are reset", eventually.Slack, func() bool { return own.NumFailed() == 2 })
			_ = own.Close()
			if tt.then != nil {
				pause(500 * time.Millisecond)
				tt.then(old, owner, third)
			}
			if tt.ends {
				until(t, "all connections are reset", eventually.Slack, func() bool { return talks.NumFailed() == 2*each })
			} else {
				pause(3 * time.Second)
				passed := talks.BytesEchoed.Load()
				until(t, "they go on", eventually.Slack, func() bool { return talks.BytesEchoed.Load() > passed || talks.NumFailed() > 0 })
				if stalls() == stalled { // only an owner that did not open in time, and so lost the group, is an excuse
					spoilt = t.Errorf
				}
				if err := talks.Close(); err != nil {
					spoilt("%d of %d connections are broken: %.300v", len(talks.Errors), 2*each, err)
				}
			}
			if tt.heal != nil {
				tt.heal(old, owner, third)
			}
		}
		t.Run(tt.name, func(t *testing.T) { eventually.Passes(t, attempt) })
	}
}

// TestHostsKeptOnVirtio moves a group between virtual machines. A transfer in large blocks must
// continue, and a client on the next owner, which cannot be relayed, must be reset although it only
// receives.
func TestHostsKeptOnVirtio(t *testing.T) {
	t.Parallel()
	c := formedCluster(t, ClusterOptions{IPv6: true, Virtio: true, Lease: time.Second, ExtraGroupKeys: "keep_connections: 10m"})
	eventually.Passes(t, func(t *testing.T, retry eventually.RetryFunc) {
		healthy(t, c)
		old := ownerOf(t, c)
		next := c.OtherNode(old)
		streams := need(c.StartStreams(1, 1<<16, 0))(t)
		defer func() { _ = streams.Close() }()
		var onNext net.Conn
		must(t, next.Host.Do(func() (err error) {
			onNext, err = net.DialTimeout("tcp", netip.AddrPortFrom(VIP4.Addr(), EchoPort).String(), eventually.Slack)
			return err
		}))
		defer onNext.Close()
		must(t, old.Move(t.Context(), next))

		// At most 0.3 MB/s pass if the hypervisor drops large frames.
		goal := streams.BytesEchoed.Load() + 100<<20
		until(t, "100 MB have passed", eventually.Slack, func() bool { return streams.BytesEchoed.Load() > goal || streams.NumFailed() > 0 })
		// Both are legitimate if the nodes have not exchanged hellos yet, or were not scheduled.
		if err := streams.Close(); err != nil {
			retry("the transfer failed: %v", err)
		}
		must(t, onNext.SetReadDeadline(time.Now().Add(time.Second)))
		if _, err := onNext.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			retry("the client on the next owner got %v; want a reset", err)
		}
	})
}
