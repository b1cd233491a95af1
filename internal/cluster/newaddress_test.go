package cluster

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/clock"
	"github.com/quorate/quorate/tests/testutil/background"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestLeaderUpdatesRaftAddress checks that the leader updates Raft's configuration when a node
// enrols with a new address. Otherwise Raft would keep dialing the old address forever.
func TestLeaderUpdatesRaftAddress(t *testing.T) {
	oldAddr, _ := reserveLoopbackPort(t)
	newAddr, _ := reserveLoopbackPort(t)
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

// startSingleNodeCluster runs a member on loopback, and returns once it has formed its cluster.
func startSingleNodeCluster(t *testing.T) *Member {
	t.Helper()
	dataDir := t.TempDir()
	dir := must.Get(raftnode.OpenDataDir(dataDir))(t)
	t.Cleanup(func() { dir.Close() })
	secrets := must.Get(NewSecrets(peerlink.Keys{peerlink.NewKey()}, dir.Instance()))(t)
	addr, release := reserveLoopbackPort(t)
	release()
	n := must.Get(Join(Config{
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
	background.Run(t, func(ctx context.Context) error { return n.Run(ctx) })
	eventually.True(t, "the cluster is formed", 5*time.Second, func() bool { return n.raft.State().Formed() })
	return n
}

// reserveLoopbackPort binds one port for both TCP and UDP until release is called or the test
// ends. Incoming connections are closed immediately.
func reserveLoopbackPort(t *testing.T) (addr netip.AddrPort, release func()) {
	t.Helper()
	for {
		tcp := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if errors.Is(err, syscall.EADDRINUSE) {
			tcp.Close()
			continue
		}
		must.Do(t, err)
		go func() {
			for conn, err := tcp.Accept(); err == nil; conn, err = tcp.Accept() {
				conn.Close()
			}
		}()
		release = func() {
			tcp.Close()
			udp.Close()
		}
		t.Cleanup(release)
		return netip.MustParseAddrPort(tcp.Addr().String()), release
	}
}
