package coretest

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/node"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// A Solo has one core that is stepped by hand. It is the only voter of two nodes.
type Solo struct {
	Foreign     []netip.Addr // addresses that somebody else has put on its host
	Loopback    core.Loopback
	Standing    []vipctl.Address // those of them that are in the document
	t           *testing.T
	Core        *node.Clustered
	Self, Other fsm.Node
	Now         election.Instant
	State       *fsm.State
	Did         []core.Effect
	Deadline    election.Instant // the last deadline of web in the fence
	Served      int              // how many of Did Serve has seen
	Busy        bool             // the reset of connections takes long
	Kernel      error            // if it is not nil, the test itself answers for the host
}

// NewSolo returns a node that has no cluster yet, on a host that has been up for so long.
func NewSolo(t *testing.T, uptime time.Duration) *Solo {
	s := &Solo{t: t, Now: election.Instant(uptime), State: &fsm.State{}}
	for i, n := range []*fsm.Node{&s.Self, &s.Other} {
		*n = fsm.Node{ID: fsm.InstanceID{byte(i + 1)}, Name: fmt.Sprintf("n%d", i+1), Role: fsm.Member,
			Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 7950)}
	}
	s.Core = node.New(core.Config{Self: s.Self, Boot: election.BootID{1}, Started: s.Now, Lease: Lease, Renew: Renew, Grace: election.GraceBPF})
	set := election.VoterSet{Term: 1, Index: 1, Voters: []fsm.InstanceID{s.Self.ID}}
	s.Step(core.Voters{Log: election.VoterLog{Last: set, LastCommitted: true}})
	return s
}

// Step gives the core an event, a millisecond after the last one.
func (s *Solo) Step(ev core.Event) {
	s.Now = s.Now.Add(time.Millisecond)
	did := s.Core.Step(s.Now, ev)
	s.Did = append(s.Did, did...)
	for _, problem := range Unsaid(did, func() core.Status { return s.Core.Status(s.Now) }) {
		s.t.Error(problem)
	}
	for _, e := range did {
		switch e := e.(type) {
		case core.SetFence:
			if e.Group == "web" {
				s.Deadline = e.Until
			}
		case core.ResetConnections:
			if !s.Busy {
				s.Step(core.ConnectionsReset{Group: e.Group, Gen: e.Gen})
			}
		case core.Look:
			if s.Kernel == nil {
				seen := AllThere(e, nil)
				seen.Foreign, seen.Loopback, seen.Standing = s.Foreign, s.Loopback, s.Standing
				s.Step(seen)
			}
		}
	}
}

// Group returns a group from the core's status.
func (s *Solo) Group(name string) core.VIPStatus {
	s.t.Helper()
	for _, v := range s.Core.Status(s.Now).VIPs {
		if v.Name == name {
			return v
		}
	}
	s.t.Fatalf("there is no group %s", name)
	return core.VIPStatus{}
}

// Apply commits a command.
func (s *Solo) Apply(cmd fsm.Command) {
	s.t.Helper()
	next := must.Get(s.State.Apply(s.State.Index+1, 1, cmd))(s.t)
	s.State = next
	s.Step(core.Applied{State: next})
}

// Form makes the node form a cluster with this document.
func (s *Solo) Form(doc fsm.Document) {
	s.Apply(fsm.Command{Form: &fsm.Form{Cluster: fsm.ClusterID{9}, Name: "x", Nodes: []fsm.Node{s.Self, s.Other}, Document: doc}})
}

// Replace commits another document.
func (s *Solo) Replace(doc fsm.Document) {
	s.Apply(fsm.Command{Replace: &fsm.Replace{Seen: s.State.Document.Revision, Document: doc}})
}

// Serve lets time pass. Meanwhile all writes succeed, and no other host has an address.
func (s *Solo) Serve(d time.Duration) {
	for end := s.Now.Add(d); s.Now.Before(end); s.Step(core.Woke{}) {
		for ; s.Served < len(s.Did); s.Served++ {
			switch e := s.Did[s.Served].(type) {
			case core.WriteHold:
				s.Step(core.HoldWritten{Hold: e.Hold})
			case core.Probe:
				s.Step(core.Probed{Group: e.Group, Gen: e.Gen})
			}
		}
	}
}

// Renewal lets time pass, and returns the next renewal as the other node hears it.
func (s *Solo) Renewal(after time.Duration) election.Renewal {
	s.t.Helper()
	s.Did, s.Served, s.Now = nil, 0, s.Now.Add(after)
	s.Step(core.Woke{})
	for _, e := range Effects[core.Send](s.Did) {
		if r, ok := Decoded(s.t, e).(election.Renewal); ok {
			return r
		}
	}
	s.t.Fatal("no renewal")
	return election.Renewal{}
}

// Looked answers the next look at the host with these findings, and returns what the core does about them.
func (s *Solo) Looked(found func(e core.Look) core.Seen) []core.Effect {
	s.t.Helper()
	s.Kernel = ErrKernel // nobody else answers
	before := len(s.Did)
	for end := s.Now.Add(2 * ConvergeEvery); s.Now.Before(end) && len(Effects[core.Look](s.Did[before:])) == 0; {
		s.Attend(20 * time.Millisecond)
	}
	asked := Effects[core.Look](s.Did[before:])
	if len(asked) != 1 {
		s.t.Fatalf("looked %d times in two seconds without an answer, want once", len(asked))
	}
	return s.Since(func() { s.Step(found(asked[0])) })
}

// Attend lets time pass on a host where everything works at once.
func (s *Solo) Attend(d time.Duration) {
	for end := s.Now.Add(d); s.Now.Before(end); s.Step(core.Woke{}) {
		for ; s.Served < len(s.Did); s.Served++ {
			switch e := s.Did[s.Served].(type) {
			case core.WriteHold:
				s.Step(core.HoldWritten{Hold: e.Hold})
			case core.Probe:
				s.Step(core.Probed{Group: e.Group, Gen: e.Gen})
			case core.Resolve:
				s.Step(ResolvedOn("eth0", e))
			case core.Have:
				s.Step(core.Has{Group: e.Group, Gen: e.Gen})
			}
		}
	}
}

// Clean answers the last of the Sweeps: the host has nothing more of an earlier process.
func (s *Solo) Clean() {
	if all := Sweeps(s.Did); len(all) > 0 {
		s.Step(core.Has{Gen: all[len(all)-1].Gen})
	}
}

// Since returns the effects that come during f.
func (s *Solo) Since(f func()) []core.Effect {
	n := len(s.Did)
	f()
	return s.Did[n:]
}

// Hear delivers an advert for the group's virtual router.
func (s *Solo) Hear(from netip.Addr, p vrrpcompat.Priority) {
	s.Step(core.AdvertHeard{Group: "web", Link: "eth0", From: from, Advert: vrrpcompat.Advert{
		Version: vrrpcompat.V3, VRID: 51, Priority: p, Interval: 100, Addresses: []netip.Addr{Addr.Addr()}}})
}

// Tell delivers a renewal of the other node.
func (s *Solo) Tell(r election.Renewal) { s.TellAt(s.State.Index, r) }

// TellAt does the same for a node that has applied only so much of the log.
func (s *Solo) TellAt(applied uint64, r election.Renewal) {
	r.Sender = election.Sender{Cluster: fsm.ClusterID{9}, From: s.Other.ID}
	r.Stamp, r.Applied = election.Stamp{Boot: election.BootID{2}, At: s.Now}, applied
	r.Lease, r.Grace, r.Hears = Lease, election.GraceBPF, []election.Hearsay{{Node: s.Self.ID}}
	s.Step(core.Datagram{Message: r})
}

// VIP returns the first group from the core's status.
func (s *Solo) VIP() core.VIPStatus { return s.Core.Status(s.Now).VIPs[0] }

// guarded returns the last list that the fence got, or nil if it got none.
func (s *Solo) guarded() []netip.Addr {
	lists := Effects[core.Guard](s.Did)
	if len(lists) == 0 {
		return nil
	}
	return lists[len(lists)-1].Addrs
}

// WantGuarded fails the test unless the fence was told to guard exactly these addresses.
func (s *Solo) WantGuarded(when string, want ...netip.Addr) {
	s.t.Helper()
	if got := s.guarded(); !slices.Equal(got, want) {
		s.t.Fatalf("%s the host must not speak as %v, want %v", when, got, want)
	}
}

// Said returns what the next renewal says about the group. The result is empty if the renewal does not name it.
func (s *Solo) Said() election.GroupState {
	r := s.Renewal(Renew)
	if len(r.Groups) == 0 {
		return election.GroupState{}
	}
	return r.Groups[0]
}

// Check gives the core the result of a check.
func (s *Solo) Check(name string, pass bool) {
	s.Step(core.Checked{Check: name, Pass: pass, Why: "it is so"})
}

// MustTell fails the test unless f makes the core tell the hooks exactly this.
func (s *Solo) MustTell(what string, f func(), want ...string) {
	s.t.Helper()
	if got := Transitions(s.Since(f)); !slices.Equal(got, want) {
		s.t.Fatalf("%s: hooks are told %q, want %q", what, got, want)
	}
}

// NameOther moves the group to the other node.
func (s *Solo) NameOther() {
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonMove}})
}

// Readdress gives the group other addresses.
func (s *Solo) Readdress(addrs ...netip.Prefix) {
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Addresses = addrs
	s.Replace(doc)
}

// Released reports whether there is a release among these effects.
func (s *Solo) Released(did []core.Effect) bool {
	return slices.ContainsFunc(Effects[core.Send](did), func(e core.Send) bool {
		_, ok := Decoded(s.t, e).(election.Release)
		return ok
	})
}

// Claim makes another host claim the address of the group.
func (s *Solo) Claim() []core.Effect {
	return s.Since(func() { s.Step(core.Claimed{Link: "eth0", Addr: Addr.Addr(), MAC: OtherMAC, Count: 3}) })
}

// Voice sets the source address of the adverts on the group's device. With an empty one no adverts can be sent.
func (s *Solo) Voice(from string) {
	addr, _ := netip.ParseAddr(from)
	s.Step(core.SourceChanged{Link: "eth0", Family: vrrpcompat.IPv4, Addr: addr})
}

// Beside lets time pass while the other node says how fit it is for the group.
func (s *Solo) Beside(other election.Unfit, d time.Duration) {
	for end := s.Now.Add(d); s.Now.Before(end); s.Attend(50 * time.Millisecond) {
		s.Tell(election.Renewal{Groups: []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Unfit: other}}})
	}
}
