package cluster

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/ports"
)

// TestLeaderUpdatesRaftAddress checks that the leader updates Raft's configuration when a node
// enrols with a new address. Otherwise Raft would keep dialing the old address forever.
func TestLeaderUpdatesRaftAddress(t *testing.T) {
	oldAddr := deadPeerAddress(t)
	newAddr := deadPeerAddress(t)
	leader := startSingleNodeCluster(t)
	peer := fsm.Node{ID: fsm.InstanceID{2}, Name: "n2", Role: fsm.Member, Address: oldAddr}
	enrolPeer := func() bool {
		return leader.raft.Propose(t.Context(), fsm.Command{Enrol: &fsm.Enrol{Node: peer}}) == nil
	}
	raftAddress := func() netip.AddrPort {
		for _, m := range leader.raft.Stats().Members {
			if m.ID == peer.ID {
				return m.Address
			}
		}
		return netip.AddrPort{}
	}
	eventually.True(t, "n2 is enrolled", time.Second, enrolPeer)
	// The agent adds a new node to Raft once, with the address that it has then. That must happen
	// before the address changes, or the test would pass without any update.
	eventually.True(t, "n2 is in Raft's configuration", time.Second, func() bool {
		return raftAddress() == oldAddr
	})

	peer.Address = newAddr
	eventually.True(t, "n2 is enrolled with its new address", time.Second, enrolPeer)
	eventually.True(t, "Raft uses the new address of n2", 2*maintenanceInterval, func() bool {
		return raftAddress() == newAddr
	})
}

// TestCancelledQueryDoesNotVacateAddress checks that a copy does not get its address recorded by
// disconnecting before the original has replied.
func TestCancelledQueryDoesNotVacateAddress(t *testing.T) {
	leader := startSingleNodeCluster(t)
	clone := leader.self
	clone.Address = reserveAddress(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := leader.checkOldAddressVacated(ctx, clone); !errors.Is(err, context.Canceled) {
		t.Errorf("checkOldAddressVacated() with a cancelled context = %v, want context.Canceled", err)
	}
}

// startSingleNodeCluster runs a member on loopback, and returns once it has formed its cluster.
func startSingleNodeCluster(t *testing.T) *Member {
	t.Helper()
	dataDir := t.TempDir()
	dir := must.Get(raftnode.OpenDataDir(dataDir))(t)
	t.Cleanup(func() { dir.Close() })
	secrets := must.Get(NewSecrets(peerlink.Keys{peerlink.NewKey()}, dir.Instance()))(t)
	addr := reserveAddress(t)
	member := must.Get(Join(Config{
		Config: &config.Config{
			Cluster: "test", Node: "n1", Role: fsm.Member, Address: addr, Peers: []netip.AddrPort{addr},
			DataDir: dataDir, Lease: 250 * time.Millisecond, Renew: 50 * time.Millisecond,
			Fence: config.BPF, Document: fsm.Document{MaxHold: time.Second},
		},
		Version: "test", Secrets: secrets, Dir: dir,
		Agent: agent.Config{
			Core: core.Config{Boot: election.BootID{1}}, Now: clock.Now,
			Fence: agent.Nop{}, Host: agent.Nop{}, VRRP: agent.Nop{},
			Log: slog.New(slog.DiscardHandler),
		},
	}))(t)
	background.Run(t, func(ctx context.Context) error { return member.Run(ctx) })
	eventually.True(t, "the cluster is formed", 5*time.Second, func() bool { return member.raft.State().Formed() })
	return member
}

// reserveAddress returns a loopback address whose port no other process takes during the test.
func reserveAddress(t *testing.T) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), ports.Reserve(t))
}

// deadPeerAddress returns a loopback address that closes every connection immediately.
func deadPeerAddress(t *testing.T) netip.AddrPort {
	t.Helper()
	addr := reserveAddress(t)
	l := must.Get(net.Listen("tcp", addr.String()))(t)
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return addr
}
