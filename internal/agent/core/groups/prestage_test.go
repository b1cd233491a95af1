package groups_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// newEarly returns a node that has become the owner of its group, already has its addresses on the
// host, and waits until the last owner's notes have run out.
func newEarly(t *testing.T) *coretest.Cluster {
	t.Helper()
	p := coretest.NewPair(t, 0)
	p.TakeOver(fsm.ReasonMove, 100*time.Millisecond)
	for len(coretest.Installs(p.Emitted)) == 0 && p.Now.Before(p.BlockedUntil) {
		p.Run(time.Millisecond)
	}
	if left := p.BlockedUntil.Sub(p.Now); left <= 0 || left > 10*time.Millisecond {
		t.Fatalf("%v before the notes end it has done %+v", left, p.Emitted)
	}
	p.MustNotAnnounce()
	return p
}

// A prestaged group must open with a single fence write and become active immediately.
func TestPrestagedGroupOpensWithOneWrite(t *testing.T) {
	p := newEarly(t)
	p.Run(p.BlockedUntil.Sub(p.Now) - 2*time.Millisecond)
	p.MustHold(false, false)
	p.MustNotAnnounce()
	did := p.EffectsDuring(func() { p.Run(5 * time.Millisecond) })
	p.MustHold(true, false)
	if _, moved := coretest.CountFenceUpdates(did); moved == 0 || len(coretest.Installs(p.Emitted)) != 1 {
		t.Fatalf("the fence was opened %d times, after %+v", moved, coretest.Installs(p.Emitted))
	}
}

// After the owner is lost, the addresses must be prestaged without waiting for the first reply. If
// the lease records turn out to last much longer, the addresses must be removed, and prestaged
// again only when the records are about to expire.
func TestPrestageAfterLostOwner(t *testing.T) {
	p := coretest.NewPair(t, 0)
	p.NoReplies = true
	p.TakeOver(fsm.ReasonLost, 200*time.Millisecond)
	p.Run(3 * time.Millisecond)
	if len(coretest.Installs(p.Emitted)) != 1 {
		t.Fatalf("it waits for an answer: %+v", p.Emitted)
	}
	p.MustNotAnnounce()
	p.NoReplies = false
	p.Core.Shared.RenewSoon()
	p.Run(p.BlockedUntil.Sub(p.Now) - 20*time.Millisecond)
	if len(coretest.Removals(p.Emitted)) != 1 || len(coretest.Installs(p.Emitted)) != 1 {
		t.Fatalf("the notes run on, and it does %+v", p.Emitted)
	}
	p.Run(15 * time.Millisecond)
	if len(coretest.Installs(p.Emitted)) != 2 {
		t.Fatal("it is not there when the notes are about to end")
	}
	p.Run(10 * time.Millisecond)
	p.MustHold(true, false)
}

// If a prestaged group does not open after all, its addresses must be removed without the fence
// ever having opened.
func TestUnusedPrestageIsRemoved(t *testing.T) {
	replace := func(change func(g *fsm.Group)) func(p *coretest.Cluster) {
		return func(p *coretest.Cluster) {
			doc := p.State.Document
			doc.Groups = slices.Clone(doc.Groups)
			change(&doc.Groups[0])
			p.ReplaceConfig(doc)
		}
	}
	for name, end := range map[string]func(p *coretest.Cluster){
		"another is named": func(p *coretest.Cluster) { p.AssignToOther() },
		"it is named anew, and the notes run on": func(p *coretest.Cluster) {
			p.Apply(fsm.Command{
				Assign: &fsm.Assign{
					Group:  "web",
					Owner:  p.Self.ID,
					Seen:   p.State.Assignments["web"].Epoch,
					Reason: fsm.ReasonMove,
				},
			})
		},
		"the device is down": func(p *coretest.Cluster) { p.Step(LinkChanged{Name: "eth0"}) },
		"the fence fails":    func(p *coretest.Cluster) { p.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel}) },
		"the process ends":   func(p *coretest.Cluster) { p.Emitted = append(p.Emitted, p.Core.Abandon(p.Now)...) },
		"another address":    replace(func(g *fsm.Group) { g.Addresses = []netip.Prefix{coretest.OtherAddr} }),
		"a route is to come": replace(func(g *fsm.Group) {
			g.Routes = []fsm.Route{{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0"}}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			p := newEarly(t)
			p.BlockedUntil = p.BlockedUntil.Add(time.Hour) // for whoever asks again
			end(p)
			p.Run(coretest.RenewInterval + 20*time.Millisecond)
			if off := coretest.Removals(p.Emitted); len(off) == 0 || len(off[0].Remove.Addrs) != 1 ||
				off[0].Remove.Addrs[0].Prefix != coretest.Addr {
				t.Fatalf("taken off: %+v", off)
			}
			if _, moved := coretest.CountFenceUpdates(p.Emitted); moved != 0 {
				t.Fatal("it was open")
			}
		})
	}
}
