package groups_test

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/tests/testutil/coretest"
	"github.com/quorate/quorate/tests/testutil/must"
)

// lossReportTime is enough for an owner to report a lost address.
const lossReportTime = 13 * time.Second

var extraIPv4 = core.LinkIPv4{Addrs: []netip.Addr{netip.MustParseAddr("198.51.100.1")}}

// An addressHost is a node on which the VIP of web is on eth0, and that of db on eth1.
type addressHost struct {
	*coretest.RestartedNode
	t *testing.T
}

// newAddressHost returns a standby for both groups, whose interfaces in bare have no address. edit may
// change the group db.
func newAddressHost(t *testing.T, edit func(db *fsm.Group), bare ...string) addressHost {
	doc := coretest.Document()
	doc.Groups[0].VRRP = fsm.VRRP{}
	db := doc.Groups[0]
	db.Name = "db"
	db.Interface = "eth1"
	db.Addresses = []netip.Prefix{netip.MustParsePrefix("10.0.1.200/24")}
	if edit != nil {
		edit(&db)
	}
	doc.Groups = append(doc.Groups, db)
	h := addressHost{coretest.NewRestartedNode(t, doc), t}
	for _, link := range bare {
		h.HostIPv4[link] = core.LinkIPv4{}
	}
	h.assign("web", h.Other, fsm.ReasonDrain)
	h.assign("db", h.Other, fsm.ReasonDrain)
	h.restart()
	h.Advance(5 * time.Second)
	return h
}

// newSharedLinkHost is like newAddressHost, but both groups are on eth0, which has no address. The arguments are for db.
func newSharedLinkHost(t *testing.T, hooks fsm.Hooks, tracked ...fsm.TrackedInterface) addressHost {
	hooks.Timeout = time.Hour
	return newAddressHost(t, func(db *fsm.Group) { db.Interface, db.Hooks, db.TrackInterfaces = "eth0", hooks, tracked }, "eth0")
}

// removeAddress removes the address of eth0, and waits until the node would have reported a loss.
func (h addressHost) removeAddress() {
	h.LostAddress = []string{"eth0"}
	h.Advance(lossReportTime)
}

func (h addressHost) assign(group string, to fsm.Node, reason fsm.Reason) {
	seen := h.State.Assignments[group].Epoch
	h.Apply(fsm.Command{Assign: &fsm.Assign{Group: group, Owner: to.ID, Seen: seen, Reason: reason}})
}

// loadRecord sets Record to the last one that the running daemon has saved, if any.
func (h addressHost) loadRecord() {
	for _, e := range coretest.Effects[core.SaveServiceRecord](h.Emitted) {
		h.Record = e.Record
	}
}

// restart starts a new daemon, and returns when it has replayed its log and found its interfaces. It has not
// looked at the host's addresses yet.
func (h addressHost) restart() {
	h.loadRecord()
	h.Start(election.StartupLogPosition{LastCommand: h.State.Index, LastTerm: 1})
	h.Step(core.Applied{State: h.State})
	for _, e := range coretest.Effects[core.ResolveLinks](h.Emitted) {
		h.Step(coretest.ResolvedOn(map[string]string{"web": "eth0", "db": "eth1"}[e.Group.Name], e))
	}
	h.Emitted = slices.DeleteFunc(h.Emitted, func(e core.Effect) bool { // or Advance would answer them again
		_, isLookup := e.(core.ResolveLinks)
		return isLookup
	})
}

func (h addressHost) wantLosses(when string, want ...string) {
	h.t.Helper()
	var got []string
	for _, group := range []string{"web", "db"} {
		if h.Core.Controller.LastReport(h.Self.ID, group).NoAddress {
			got = append(got, group)
		}
	}
	if !slices.Equal(got, want) {
		h.t.Fatalf("%s: the node reports a lost address for the groups %q, want %q", when, got, want)
	}
}

// finishHooks lets every hook that has begun succeed.
func (h addressHost) finishHooks() {
	for _, e := range coretest.Effects[core.RunHook](h.Emitted) {
		h.Step(core.HookFinished{Group: e.Group, Gen: e.Gen})
	}
}

func TestAddressOfHookIsNoLoss(t *testing.T) {
	type action func(addressHost)
	idle := func(addressHost) {}
	start := func(group string) action { // leaves the active hook running
		return func(h addressHost) {
			h.assign(group, h.Self, fsm.ReasonDrain)
			h.Advance(5 * time.Second)
			if got := h.Group(group).State; got != nodestatus.GroupActive {
				h.t.Fatalf("after its assignment, the group %s is %s, want active", group, got)
			}
		}
	}
	hold := func(h addressHost) {
		start("db")(h)
		h.finishHooks()
		h.Advance(3 * time.Second)
	}
	release := func(after time.Duration) action {
		return func(h addressHost) {
			h.finishHooks()
			h.assign("db", h.Other, fsm.ReasonDrain)
			h.Advance(after)
		}
	}
	releaseAndRestart := func(h addressHost) {
		release(0)(h)
		h.restart()
		h.Advance(5 * time.Second)
	}
	for name, tt := range map[string]struct {
		// These run just before an address appears on eth1, and just before it disappears.
		before, after action
		isLeased      bool
		wantLoss      bool
	}{
		"appears on a standby":           {before: idle, after: idle, wantLoss: true},
		"appears beside another group":   {before: start("web"), after: releaseAndRestart, wantLoss: true},
		"leaves with the group":          {before: hold, after: release(0)},
		"leaves soon after the group":    {before: hold, after: release(50 * time.Second)},
		"leaves long after the group":    {before: hold, after: release(70 * time.Second), wantLoss: true},
		"leaves while the node holds on": {before: hold, after: idle, wantLoss: true},
		"leaves during a hook":           {before: start("db"), after: idle},
		"leaves after a restart":         {before: hold, after: releaseAndRestart},
		"is leased late":                 {before: hold, after: release(0), isLeased: true, wantLoss: true},
		"is leased during the hook":      {before: start("db"), after: release(0), isLeased: true, wantLoss: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newAddressHost(t, func(db *fsm.Group) {
				db.Hooks = fsm.Hooks{Active: []string{"/start"}, Timeout: time.Hour}
			}, "eth1")
			tt.before(h)
			h.HostIPv4["eth1"] = core.LinkIPv4{Addrs: extraIPv4.Addrs, AnyExpires: tt.isLeased}
			h.Advance(2 * time.Minute)
			tt.after(h)
			h.LostAddress = []string{"eth1"}
			h.Advance(lossReportTime)
			if got := h.Core.Controller.LastReport(h.Self.ID, "db").NoAddress; got != tt.wantLoss {
				t.Errorf("after the address has disappeared, the node reports NoAddress = %t, want %t", got, tt.wantLoss)
			}
		})
	}
}

func TestAddressLossSurvivesRestart(t *testing.T) {
	h := newAddressHost(t, nil)
	h.assign("web", h.Self, fsm.ReasonMove) // replaying this must not forget the loss
	h.LostAddress = []string{"eth0", "eth1"}
	h.Advance(2 * time.Second)
	for range 2 {
		h.restart()
		h.wantLosses("in the first report", "web", "db")
		for range 30 {
			h.Advance(500 * time.Millisecond)
			h.wantLosses("after a restart", "web", "db")
		}
	}
	h.LostAddress = []string{"eth1"}
	h.restart()
	h.FinishCleanup()
	h.wantLosses("after eth0 has regained its address during a restart", "db")
	h.restart()
	h.wantLosses("after another restart", "db")

	h.Record.Addresses.Boot = election.BootID{7}
	h.restart()
	h.wantLosses("after a reboot")
	h.Advance(lossReportTime)
	h.wantLosses("long after a reboot")
}

func TestMoveForgetsAddressLoss(t *testing.T) {
	together := func(db *fsm.Group) { db.Together = []string{"web"} }
	for name, tt := range map[string]struct {
		edit     func(db *fsm.Group)
		toOther  bool
		reason   fsm.Reason
		wantLoss []string
	}{
		"move":            {reason: fsm.ReasonMove, wantLoss: []string{"db"}},
		"together":        {reason: fsm.ReasonMove, edit: together},
		"failover":        {reason: fsm.ReasonLost, wantLoss: []string{"web", "db"}},
		"to another node": {reason: fsm.ReasonMove, toOther: true, wantLoss: []string{"web", "db"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newAddressHost(t, tt.edit)
			h.LostAddress = []string{"eth0", "eth1"}
			h.Advance(lossReportTime)
			endsLoss := func(n fsm.Node) bool {
				return h.Core.Controller.EffectsOf(fsm.Assign{Group: "web", Owner: n.ID}).EndsAddressLoss
			}
			if !endsLoss(h.Self) || endsLoss(h.Other) {
				t.Error("EffectsOf(a move of web) does not single out the node that has lost its address")
			}
			to := h.Self
			if tt.toOther {
				to = h.Other
			}
			h.assign("web", to, tt.reason)
			h.wantLosses("in the step of the assignment", tt.wantLoss...)
			h.loadRecord()
			if got := h.Record.Addresses.Lost; len(got) != len(tt.wantLoss) {
				t.Errorf("the record lists the losses %v, want only those of the groups %q", got, tt.wantLoss)
			}
			h.Advance(lossReportTime)
			h.wantLosses("long after the assignment", tt.wantLoss...)
		})
	}
}

// The operator cannot have meant a loss that the node has not reported for the moved group.
func TestMoveKeepsUnreportedLoss(t *testing.T) {
	h := newAddressHost(t, nil)
	h.LostAddress = []string{"eth0"}
	h.Advance(3 * time.Second)
	h.assign("web", h.Self, fsm.ReasonMove)
	h.Advance(lossReportTime)
	h.wantLosses("after a move within the grace period", "web")

	h = newAddressHost(t, func(db *fsm.Group) {
		db.Addresses = []netip.Prefix{netip.MustParsePrefix("2001:db8::200/64")}
	})
	h.LostAddress = []string{"eth1"}
	h.Advance(lossReportTime)
	h.assign("db", h.Self, fsm.ReasonMove)
	h.loadRecord()
	if got := h.Record.Addresses.Lost; len(got) != 1 {
		t.Errorf("after the move of an IPv6 group, the record lists the losses %v, want that of eth1", got)
	}
}

// Of two groups on an interface, one may take an address with it while the node holds the other.
func TestAddressLeavesWithOneOfTwoGroups(t *testing.T) {
	c := newAddressHost(t, func(db *fsm.Group) { db.Interface = "eth0" }, "eth0")
	c.assign("web", c.Self, fsm.ReasonDrain)
	c.assign("db", c.Self, fsm.ReasonDrain)
	c.Advance(5 * time.Second)
	c.HostIPv4["eth0"] = extraIPv4
	c.Advance(2 * time.Minute)
	c.assign("db", c.Other, fsm.ReasonDrain)
	c.Advance(5 * time.Second)
	c.removeAddress()
	c.wantLosses("after the address has followed db")
}

// A group that the node has never held does not explain why an owner's address disappears, even while its hook runs.
func TestAddressLeavesBesideStandbyGroup(t *testing.T) {
	c := newSharedLinkHost(t, fsm.Hooks{Backup: []string{"/stop"}})
	c.assign("web", c.Self, fsm.ReasonDrain)
	c.Advance(5 * time.Second)
	c.HostIPv4["eth0"] = extraIPv4
	c.Advance(5 * time.Second)
	if len(coretest.Effects[core.RunHook](c.Emitted)) == 0 {
		t.Fatal("the backup hook of db has not begun")
	}
	c.removeAddress()
	if !c.Core.Controller.LastReport(c.Self.ID, "web").NoAddress {
		t.Error("after the loss, the owner of web reports NoAddress = false, want true")
	}
}

// After a crash, the stop hook of a group that the previous run held may remove an address while the node holds another.
func TestAddressLeavesWithInheritedService(t *testing.T) {
	c := newSharedLinkHost(t, fsm.Hooks{Active: []string{"/start"}, Backup: []string{"/stop"}})
	c.finishHooks()
	c.assign("db", c.Self, fsm.ReasonDrain)
	c.Advance(5 * time.Second)
	c.HostIPv4["eth0"] = extraIPv4
	c.Advance(5 * time.Second)
	c.loadRecord()
	c.Emitted = nil
	c.assign("db", c.Other, fsm.ReasonLost)
	c.assign("web", c.Self, fsm.ReasonPreempt)
	c.restart()
	c.Advance(10 * time.Second)
	if got := c.Group("web").State; got != nodestatus.GroupActive {
		t.Fatalf("after the restart, the group web is %s, want active", got)
	}
	c.removeAddress()
	c.wantLosses("after the stop hook of db has removed the address")
}

// Once a group has left and its service has stopped, its later hooks explain nothing on the owner of another group.
func TestAddressLeavesBesideFormerGroup(t *testing.T) {
	c := newSharedLinkHost(t, fsm.Hooks{Active: []string{"/start"}, Backup: []string{"/stop"}})
	c.assign("web", c.Self, fsm.ReasonDrain)
	for _, owner := range []fsm.Node{c.Self, c.Other} {
		c.finishHooks()
		c.assign("db", owner, fsm.ReasonDrain)
		c.Advance(5 * time.Second)
	}
	c.finishHooks()
	c.HostIPv4["eth0"] = extraIPv4
	c.Advance(2 * time.Minute)
	must.Get(c.Core.RerunHooks("db"))(t)
	c.Advance(time.Second)
	c.removeAddress()
	if !c.Core.Controller.LastReport(c.Self.ID, "web").NoAddress {
		t.Error("after the loss, the owner of web reports NoAddress = false, want true")
	}
}

// A fault hook that only notifies leaves the address to the backup hook, which can run much later.
func TestAddressLeavesWithBackupAfterFault(t *testing.T) {
	hooks := fsm.Hooks{Active: []string{"/start"}, Backup: []string{"/stop"}, Fault: []string{"/page"}}
	c := newSharedLinkHost(t, hooks, fsm.TrackedInterface{Interface: "eth2"})
	step := func(d time.Duration, want core.Hook) {
		c.finishHooks()
		c.Advance(d)
		if got := c.Group("db").PendingHook; got != string(want) {
			t.Fatalf("the running hook of db is %q, want %q", got, want)
		}
	}
	c.Step(core.LinkChanged{Name: "eth2", OK: true})
	c.finishHooks()
	c.assign("web", c.Self, fsm.ReasonDrain)
	c.assign("db", c.Self, fsm.ReasonDrain)
	step(5*time.Second, core.HookActive)
	c.HostIPv4["eth0"] = extraIPv4
	step(5*time.Second, "")
	c.Step(core.LinkChanged{Name: "eth2"})
	c.assign("db", c.Other, fsm.ReasonCheck)
	c.Advance(5 * time.Second)
	step(2*time.Minute, "")
	c.Step(core.LinkChanged{Name: "eth2", OK: true})
	c.removeAddress()
	c.wantLosses("after the backup hook has removed the address")
}

// A group without a backup hook must not await one forever.
func TestAddressLeavesBesideFormerGroupWithoutBackup(t *testing.T) {
	c := newSharedLinkHost(t, fsm.Hooks{Fault: []string{"/page"}}, fsm.TrackedInterface{Interface: "eth2"})
	setLink := func(ok bool) {
		c.finishHooks()
		c.Step(core.LinkChanged{Name: "eth2", OK: ok})
		c.Advance(5 * time.Second)
	}
	c.assign("web", c.Self, fsm.ReasonDrain)
	c.assign("db", c.Self, fsm.ReasonDrain)
	setLink(true)
	c.assign("db", c.Other, fsm.ReasonDrain)
	setLink(false)
	setLink(true)
	c.HostIPv4["eth0"] = extraIPv4
	c.Advance(2 * time.Minute)
	setLink(false)
	c.removeAddress()
	if v := c.Group("db"); v.PendingHook != "fault" || !c.Core.Controller.LastReport(c.Self.ID, "web").NoAddress {
		t.Errorf("during the hook %q of db, the owner of web reports no loss, want one during fault", v.PendingHook)
	}
}

func TestMoveToOwnerForgetsAddressLoss(t *testing.T) {
	c := coretest.NewPair(t, 0)
	c.LostAddress = []string{"eth0"}
	c.Run(lossReportTime)
	if got, want := c.VIP().Problem, "`quorate move GROUP n1`"; !strings.Contains(got, want) {
		t.Errorf("the owner's problem is %q, want it to advise %s", got, want)
	}
	c.WantTransitions("move to the owner", func() {
		c.Apply(must.Get(c.Core.Controller.Move("web", "n1"))(t))
		c.Run(lossReportTime)
	})
	c.MustHold(true, false)
	if got := c.VIP().Problem; got != "" {
		t.Errorf("after the move, the owner's problem is %q, want none", got)
	}
	if _, err := c.Core.Controller.Move("web", "n1"); err == nil {
		t.Error("Move(web, n1) to an owner without a loss succeeded, want an error")
	}
}

// No move can give a replica the group, and it must still be possible to end its warning.
func TestReplicaForgetsAddressLoss(t *testing.T) {
	s := newRoleStandby(t)
	s.SetCheckResult("primary", false)
	s.LostAddress = []string{"eth0"}
	s.Advance(lossReportTime)
	if _, err := s.Core.Controller.Move("web", s.Self.Name); !errors.Is(err, core.ErrReplicaLostAddress) {
		t.Fatalf("Move() to a replica without its address has the error %v, want ErrReplicaLostAddress", err)
	}
	s.Core.ForgetAddressLosses("web")
	s.Advance(lossReportTime)
	if v := s.VIP(); v.Problem != "" {
		t.Errorf("after the loss is forgotten, the replica has the problem %q, want none", v.Problem)
	}
}
