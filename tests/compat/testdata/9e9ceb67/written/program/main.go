// A user's program, written against the exported names of 9e9ceb67.
package main

import (
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vrrpcompat"
)

// The program's own interfaces must still be satisfied.
var (
	_ interface {
		Look() (*kernel.View, error)
		TakeRoutes([]fsm.Route) error
	} = (*kernel.Kernel)(nil)
	_ interface {
		Guard([]netip.Addr) error
		SetOutlets([]fence.Outlet) error
	} = (*fence.Fence)(nil)
)

// An embedded type must keep its field name.
type watcher struct{ *election.Hearing }

func main() {
	self, peer := fsm.InstanceID{1}, fsm.InstanceID{2}
	now := election.Instant(time.Hour)
	w := watcher{Hearing: election.NewHearing(self, now, time.Second, 100*time.Millisecond)}
	w.Heard(now, peer)
	fmt.Println("silent", w.Silent(now, peer), w.Hearing.Silent(now.Add(time.Minute), peer))

	voter := election.NewVoter(self, now, 0, election.LogAtStart{})
	fmt.Println("voter", voter.Words(), voter.Longest(), election.Renewed)

	renewal := election.Renewal{Parts: 1, Groups: []election.GroupState{{Group: "web", Epoch: 3, Phase: election.PhaseOpen}}}
	renewal.List = renewal.Digest()
	var list election.List
	list.Add(renewal)
	full, ok := list.Spell(renewal.Brief())
	fmt.Println("spelled", len(full.Groups), ok)

	vip := netip.MustParseAddr("192.0.2.10")
	neighbour := vipctl.Neighbour{Addr: vip.Next(), MAC: vipctl.MAC{2}}
	fmt.Println("tellings", len(vipctl.Tellings([]netip.Addr{vip}, []vipctl.Neighbour{neighbour}, vipctl.MaxTold)))
	fmt.Println("one link", fsm.OneLink(vip), fsm.OneLink(netip.MustParseAddr("fe80::1")))

	var mirror vrrpcompat.Mirror
	learned := mirror.Learn(now, vip, vrrpcompat.Plain) == vrrpcompat.LessonLearned
	teacher, _ := mirror.Teacher()
	fmt.Println("mirror", learned, mirror.Form(), teacher)

	fmt.Println("fence", fence.OfMAC(net.HardwareAddr{0, 0, 0x5e, 0, 1, 51}), fence.Leftover)
	fmt.Println("rollback", peerlink.Memory{Term: 1}.Lacks(peerlink.Memory{Term: 2}), raftnode.DiskHealth{}.Well())
}
