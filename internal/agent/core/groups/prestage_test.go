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

// newPrestaged returns a new owner that has prestaged its group's addresses, and is waiting for the
// previous owner's lease records to expire.
func newPrestaged(t *testing.T) *coretest.Cluster {
	t.Helper()
	p := coretest.NewPair(t, 0)
	p.TakeOver(fsm.ReasonMove, 100*time.Millisecond)
	for len(coretest.Installs(p.Emitted)) == 0 && p.Now.Before(p.BlockedUntil) {
		p.Run(time.Millisecond)
	}
	if left := p.BlockedUntil.Sub(p.Now); left <= 0 || left > 10*time.Millisecond {
		t.Fatalf("setup: the wait for the prestaging ended %v before the lease records expire, "+
			"want within their last 10ms; effects: %+v", left, p.Emitted)
	}
	p.MustNotAnnounce()
	return p
}

// A prestaged group must open with a single fence write and become active immediately.
func TestPrestagedGroupOpensWithOneWrite(t *testing.T) {
	p := newPrestaged(t)
	p.Run(p.BlockedUntil.Sub(p.Now) - 2*time.Millisecond)
	p.MustHold(false, false)
	p.MustNotAnnounce()
	effects := p.EffectsDuring(func() { p.Run(5 * time.Millisecond) })
	p.MustHold(true, false)
	if _, opened := coretest.CountFenceUpdates(effects); opened == 0 || len(coretest.Installs(p.Emitted)) != 1 {
		t.Fatalf("when the lease records expired: fence opened %d times, all installs %+v; "+
			"want it opened, and only the prestaging install", opened, coretest.Installs(p.Emitted))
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
		t.Fatalf("want one install right after a takeover from a lost owner, before any reply; effects: %+v", p.Emitted)
	}
	p.MustNotAnnounce()
	p.NoReplies = false
	p.Core.Shared.RenewSoon()
	p.Run(p.BlockedUntil.Sub(p.Now) - 20*time.Millisecond)
	if len(coretest.Removals(p.Emitted)) != 1 || len(coretest.Installs(p.Emitted)) != 1 {
		t.Fatalf("while the lease records last much longer, "+
			"want the prestaged addresses removed once and not reinstalled; effects: %+v", p.Emitted)
	}
	p.Run(15 * time.Millisecond)
	if len(coretest.Installs(p.Emitted)) != 2 {
		t.Fatalf("shortly before the lease records expire there are %d installs in total, want 2",
			len(coretest.Installs(p.Emitted)))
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
		"reassigned to another node": func(p *coretest.Cluster) { p.AssignToOther() },
		"reassigned to this node while the lease records last": func(p *coretest.Cluster) {
			p.Apply(fsm.Command{
				Assign: &fsm.Assign{
					Group:  "web",
					Owner:  p.Self.ID,
					Seen:   p.State.Assignments["web"].Epoch,
					Reason: fsm.ReasonMove,
				},
			})
		},
		"the interface goes down": func(p *coretest.Cluster) { p.Step(LinkChanged{Name: "eth0"}) },
		"a fence write fails":     func(p *coretest.Cluster) { p.Step(FenceFailed{Group: "web", Err: coretest.ErrKernel}) },
		"the process exits":       func(p *coretest.Cluster) { p.Emitted = append(p.Emitted, p.Core.Abandon(p.Now)...) },
		"the address changes":     replace(func(g *fsm.Group) { g.Addresses = []netip.Prefix{coretest.OtherAddr} }),
		"a route is added": replace(func(g *fsm.Group) {
			g.Routes = []fsm.Route{{To: netip.MustParsePrefix("192.0.2.0/24"), Interface: "eth0"}}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			p := newPrestaged(t)
			p.BlockedUntil = p.BlockedUntil.Add(time.Hour) // applies to all further renewals
			end(p)
			p.Run(coretest.RenewInterval + 20*time.Millisecond)
			if removals := coretest.Removals(p.Emitted); len(removals) == 0 || len(removals[0].Remove.Addrs) != 1 ||
				removals[0].Remove.Addrs[0].Prefix != coretest.Addr {
				t.Fatalf("removals after the takeover was canceled = %+v, want the first to remove only %v",
					removals, coretest.Addr)
			}
			if _, opened := coretest.CountFenceUpdates(p.Emitted); opened != 0 {
				t.Fatalf("the fence was opened %d times for a takeover that was canceled, want 0", opened)
			}
		})
	}
}
