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
type SingleNode struct {
	Foreign      []netip.Addr // addresses that somebody else has put on its host
	Loopback     core.Loopback
	ManualVIPs   []vipctl.Address // those of them that are in the document
	t            *testing.T
	Core         *node.Clustered
	Self, Other  fsm.Node
	Now          election.Instant
	State        *fsm.State
	Emitted      []core.Effect
	Deadline     election.Instant // the last deadline of web in the fence
	EffectCursor int              // how many of Did Serve has seen
	SlowReset    bool             // the reset of connections takes long
	KernelErr    error            // if it is not nil, the test itself answers for the host
}

// NewSolo returns a node that has no cluster yet, on a host that has been up for so long.
func NewSingleNode(t *testing.T, uptime time.Duration) *SingleNode {
	s := &SingleNode{t: t, Now: election.Instant(uptime), State: &fsm.State{}}
	for i, n := range []*fsm.Node{&s.Self, &s.Other} {
		*n = fsm.Node{ID: fsm.InstanceID{byte(i + 1)}, Name: fmt.Sprintf("n%d", i+1), Role: fsm.Member,
			Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 7950)}
	}
	s.Core = node.New(core.Config{Self: s.Self, Boot: election.BootID{1}, StartedAt: s.Now, Lease: Lease, RenewInterval: RenewInterval, Grace: election.GraceBPF})
	set := election.VoterSet{Term: 1, Index: 1, Voters: []fsm.InstanceID{s.Self.ID}}
	s.Step(core.VotersChanged{Log: election.VoterLog{Last: set, LastCommitted: true}})
	return s
}

// Step gives the core an event, a millisecond after the last one.
func (s *SingleNode) Step(ev core.Event) {
	s.Now = s.Now.Add(time.Millisecond)
	effects := s.Core.Step(s.Now, ev)
	s.Emitted = append(s.Emitted, effects...)
	for _, problem := range ErrorsMissingFromStatus(effects, func() core.Status { return s.Core.Status(s.Now) }) {
		s.t.Error(problem)
	}
	for _, e := range effects {
		switch e := e.(type) {
		case core.SetFence:
			if e.Group == "web" {
				s.Deadline = e.Until
			}
		case core.ResetConnections:
			if !s.SlowReset {
				s.Step(core.ConnectionsReset{Group: e.Group, Gen: e.Gen})
			}
		case core.Reconcile:
			if s.KernelErr == nil {
				seen := AllPresent(e, nil)
				seen.Foreign, seen.Loopback, seen.ManualVIPs = s.Foreign, s.Loopback, s.ManualVIPs
				s.Step(seen)
			}
		}
	}
}

// Group returns a group from the core's status.
func (s *SingleNode) Group(name string) core.VIPStatus {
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
func (s *SingleNode) Apply(cmd fsm.Command) {
	s.t.Helper()
	next := must.Get(s.State.Apply(s.State.Index+1, 1, cmd))(s.t)
	s.State = next
	s.Step(core.Applied{State: next})
}

// Form makes the node form a cluster with this document.
func (s *SingleNode) Form(doc fsm.Document) {
	s.Apply(fsm.Command{Form: &fsm.Form{Cluster: fsm.ClusterID{9}, Name: "x", Nodes: []fsm.Node{s.Self, s.Other}, Document: doc}})
}

// Replace commits another document.
func (s *SingleNode) ReplaceConfig(doc fsm.Document) {
	s.Apply(fsm.Command{Replace: &fsm.Replace{Seen: s.State.Document.Revision, Document: doc}})
}

// Serve lets time pass. Meanwhile all writes succeed, and no other host has an address.
func (s *SingleNode) AdvanceWithoutInstall(d time.Duration) {
	for end := s.Now.Add(d); s.Now.Before(end); s.Step(core.TimerFired{}) {
		for ; s.EffectCursor < len(s.Emitted); s.EffectCursor++ {
			switch e := s.Emitted[s.EffectCursor].(type) {
			case core.WriteLeaseBound:
				s.Step(core.LeaseBoundWritten{Bound: e.Bound})
			case core.Probe:
				s.Step(core.Probed{Group: e.Group, Gen: e.Gen})
			}
		}
	}
}

// Renewal lets time pass, and returns the next renewal as the other node hears it.
func (s *SingleNode) NextRenewal(after time.Duration) election.Renewal {
	s.t.Helper()
	s.Emitted, s.EffectCursor, s.Now = nil, 0, s.Now.Add(after)
	s.Step(core.TimerFired{})
	for _, e := range Effects[core.Send](s.Emitted) {
		if r, ok := DecodeFirst(s.t, e).(election.Renewal); ok {
			return r
		}
	}
	s.t.Fatal("no renewal")
	return election.Renewal{}
}

// Looked answers the next look at the host with these findings, and returns what the core does about them.
func (s *SingleNode) ReplyToReconcile(reply func(e core.Reconcile) core.ReconcileResult) []core.Effect {
	s.t.Helper()
	s.KernelErr = ErrKernel // nobody else answers
	before := len(s.Emitted)
	for end := s.Now.Add(2 * ReconcileInterval); s.Now.Before(end) && len(Effects[core.Reconcile](s.Emitted[before:])) == 0; {
		s.Advance(20 * time.Millisecond)
	}
	requests := Effects[core.Reconcile](s.Emitted[before:])
	if len(requests) != 1 {
		s.t.Fatalf("looked %d times in two seconds without an answer, want once", len(requests))
	}
	return s.EffectsDuring(func() { s.Step(reply(requests[0])) })
}

// Attend lets time pass on a host where everything works at once.
func (s *SingleNode) Advance(d time.Duration) {
	for end := s.Now.Add(d); s.Now.Before(end); s.Step(core.TimerFired{}) {
		for ; s.EffectCursor < len(s.Emitted); s.EffectCursor++ {
			switch e := s.Emitted[s.EffectCursor].(type) {
			case core.WriteLeaseBound:
				s.Step(core.LeaseBoundWritten{Bound: e.Bound})
			case core.Probe:
				s.Step(core.Probed{Group: e.Group, Gen: e.Gen})
			case core.ResolveLinks:
				s.Step(ResolvedOn("eth0", e))
			case core.Ensure:
				s.Step(core.EnsureResult{Group: e.Group, Gen: e.Gen})
			}
		}
	}
}

// Clean answers the last of the Sweeps: the host has nothing more of an earlier process.
func (s *SingleNode) FinishCleanup() {
	if all := StartupCleanups(s.Emitted); len(all) > 0 {
		s.Step(core.EnsureResult{Gen: all[len(all)-1].Gen})
	}
}

// Since returns the effects that come during f.
func (s *SingleNode) EffectsDuring(f func()) []core.Effect {
	n := len(s.Emitted)
	f()
	return s.Emitted[n:]
}

// Hear delivers an advert for the group's virtual router.
func (s *SingleNode) ReceiveAdvert(from netip.Addr, p vrrpcompat.Priority) {
	s.Step(core.AdvertReceived{Group: "web", Link: "eth0", From: from, Advert: vrrpcompat.Advert{
		Version: vrrpcompat.V3, VRID: 51, Priority: p, Interval: 100, Addresses: []netip.Addr{Addr.Addr()}}})
}

// Tell delivers a renewal of the other node.
func (s *SingleNode) ReceiveRenewal(r election.Renewal) { s.ReceiveRenewalAt(s.State.Index, r) }

// TellAt does the same for a node that has applied only so much of the log.
func (s *SingleNode) ReceiveRenewalAt(applied uint64, r election.Renewal) {
	r.Sender = election.Sender{Cluster: fsm.ClusterID{9}, From: s.Other.ID}
	r.Stamp, r.Applied = election.Stamp{Boot: election.BootID{2}, At: s.Now}, applied
	r.Lease, r.Grace, r.Hears = Lease, election.GraceBPF, []election.Hearsay{{Node: s.Self.ID}}
	s.Step(core.Datagram{Message: r})
}

// VIP returns the first group from the core's status.
func (s *SingleNode) VIP() core.VIPStatus { return s.Core.Status(s.Now).VIPs[0] }

// guarded returns the last list that the fence got, or nil if it got none.
func (s *SingleNode) blocklist() []netip.Addr {
	lists := Effects[core.SetBlocklist](s.Emitted)
	if len(lists) == 0 {
		return nil
	}
	return lists[len(lists)-1].Addrs
}

// WantGuarded fails the test unless the fence was told to guard exactly these addresses.
func (s *SingleNode) WantBlocklist(when string, want ...netip.Addr) {
	s.t.Helper()
	if got := s.blocklist(); !slices.Equal(got, want) {
		s.t.Fatalf("%s the host must not speak as %v, want %v", when, got, want)
	}
}

// Said returns what the next renewal says about the group. The result is empty if the renewal does not name it.
func (s *SingleNode) NextGroupState() election.GroupState {
	r := s.NextRenewal(RenewInterval)
	if len(r.Groups) == 0 {
		return election.GroupState{}
	}
	return r.Groups[0]
}

// Check gives the core the result of a check.
func (s *SingleNode) SetCheckResult(name string, pass bool) {
	s.Step(core.CheckResult{Check: name, Pass: pass, Reason: "it is so"})
}

// MustTell fails the test unless f makes the core tell the hooks exactly this.
func (s *SingleNode) WantTransitions(desc string, f func(), want ...string) {
	s.t.Helper()
	if got := Transitions(s.EffectsDuring(f)); !slices.Equal(got, want) {
		s.t.Fatalf("%s: hooks are told %q, want %q", desc, got, want)
	}
}

// NameOther moves the group to the other node.
func (s *SingleNode) AssignToOther() {
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Seen: s.State.Assignments["web"].Epoch, Reason: fsm.ReasonMove}})
}

// Readdress gives the group other addresses.
func (s *SingleNode) SetAddresses(addrs ...netip.Prefix) {
	doc := s.State.Document
	doc.Groups = slices.Clone(doc.Groups)
	doc.Groups[0].Addresses = addrs
	s.ReplaceConfig(doc)
}

// Released reports whether there is a release among these effects.
func (s *SingleNode) HasRelease(effects []core.Effect) bool {
	return slices.ContainsFunc(Effects[core.Send](effects), func(e core.Send) bool {
		_, ok := DecodeFirst(s.t, e).(election.Release)
		return ok
	})
}

// Claim makes another host claim the address of the group.
func (s *SingleNode) ReceiveClaim() []core.Effect {
	return s.EffectsDuring(func() { s.Step(core.AddressClaimed{Link: "eth0", Addr: Addr.Addr(), MAC: OtherMAC, Count: 3}) })
}

// Voice sets the source address of the adverts on the group's device. With an empty one no adverts can be sent.
func (s *SingleNode) SetAdvertSource(from string) {
	addr, _ := netip.ParseAddr(from)
	s.Step(core.SourceChanged{Link: "eth0", Family: vrrpcompat.IPv4, Addr: addr})
}

// Beside lets time pass while the other node says how fit it is for the group.
func (s *SingleNode) AdvanceWithPeer(other election.Unfit, d time.Duration) {
	for end := s.Now.Add(d); s.Now.Before(end); s.Advance(50 * time.Millisecond) {
		s.ReceiveRenewal(election.Renewal{Groups: []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Unfit: other}}})
	}
}
