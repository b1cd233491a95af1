package cluster

import (
	"net/netip"
	"testing"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
)

func TestFindMovedVoters(t *testing.T) {
	addr := func(host byte) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, host}), 7950)
	}
	reply := func(id, host byte) election.Hello {
		return election.Hello{Node: fsm.Node{ID: fsm.InstanceID{id}, Address: addr(host)}}
	}
	var voters []raftnode.Member
	for _, id := range []byte{1, 2, 3} {
		voters = append(voters, raftnode.Member{ID: fsm.InstanceID{id}, Address: addr(id), Voter: true})
	}
	recovered := reply(3, 13)
	recovered.ClusterID = fsm.ClusterID{2}
	follower := reply(3, 3)
	follower.Leader = addr(1)
	for _, tt := range []struct {
		name   string
		hellos []election.Hello
		want   int
	}{
		{"all moved", []election.Hello{reply(1, 11), reply(2, 12), reply(3, 13)}, 3},
		{"two moved and one is down", []election.Hello{reply(1, 11), reply(2, 12)}, 2},
		{"one moved and one is down", []election.Hello{reply(1, 11), reply(2, 2)}, 0},
		{"one moved and is isolated", []election.Hello{reply(1, 11)}, 0},
		{"an original runs", []election.Hello{reply(1, 11), reply(2, 12), reply(1, 1)}, 0},
		{"a voter has a leader", []election.Hello{reply(1, 11), reply(2, 12), follower}, 0},
		{"one was already recovered", []election.Hello{reply(1, 11), reply(2, 12), recovered}, 0},
	} {
		if got := findMovedVoters(fsm.ClusterID{1}, voters, tt.hellos); len(got) != tt.want {
			t.Errorf("%s: findMovedVoters() = %v, want %d voters", tt.name, got, tt.want)
		}
	}
}
