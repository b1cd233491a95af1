package fsm

import (
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

var (
	a = InstanceID{1}
	b = InstanceID{2}
	w = InstanceID{3}
)

func node(id InstanceID, name string, role Role) Node {
	return Node{
		ID:      id,
		Name:    name,
		Role:    role,
		Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, id[0]}), 7950),
	}
}

func doc(groups ...Group) Document { return Document{MaxHold: 5 * time.Second, Groups: groups} }

func group(name string, addrs ...string) Group {
	g := Group{Name: name, Placement: PlacementLeader}
	for _, s := range addrs {
		g.Addresses = append(g.Addresses, netip.MustParsePrefix(s))
	}
	return g
}

var web, db = group("web", "10.0.0.200/24"), group("db", "10.0.0.201/24")

// mustApply applies the commands at consecutive log indexes, and fails the test on an error.
func mustApply(t *testing.T, s *State, commands ...Command) *State {
	t.Helper()
	for _, c := range commands {
		next, err := s.Apply(s.Index+1, 1, c)
		if err != nil {
			t.Fatalf("Apply(%+v) = %v, want nil", c, err)
		}
		s = next
	}
	return s
}

func formed(t *testing.T, groups ...Group) *State {
	t.Helper()
	return mustApply(t, &State{}, Command{Form: &Form{
		Cluster: ClusterID{9}, Name: "prod", Document: doc(groups...),
		Nodes: []Node{node(a, "n1", Member), node(b, "n2", Member), node(w, "w", Witness)},
	}})
}

func assign(g string, to InstanceID, seen uint64) Command {
	return Command{Assign: &Assign{Group: g, Owner: to, Seen: seen, Reason: ReasonMove}}
}

// TestAssign checks that the epoch is the log index, and that Assign is a compare-and-swap on it.
func TestAssign(t *testing.T) {
	s := formed(t, web)
	s = mustApply(t, s, assign("web", a, 0))
	if got := s.Assignments["web"]; got.Owner != a || got.Epoch != 2 {
		t.Fatalf("assignment after an Assign at index 2 = %+v, want owner n1 and epoch 2", got)
	}
	for _, tt := range []struct {
		c    Command
		want error
	}{
		{assign("web", b, 0), ErrStale},
		{assign("web", b, 1), ErrStale},
		{assign("nosuch", b, 0), ErrUnknown},
		{assign("web", InstanceID{99}, 2), ErrUnknown},
	} {
		next, err := s.Apply(3, 1, tt.c)
		if !errors.Is(err, tt.want) {
			t.Errorf("Apply(%+v) = %v, want %v", tt.c.Assign, err, tt.want)
		}
		if next.Index != 3 || next.Assignments["web"] != s.Assignments["web"] {
			t.Errorf("after the rejected %+v, index = %d and assignment = %+v; want 3 and an unchanged assignment",
				tt.c.Assign, next.Index, next.Assignments["web"])
		}
	}
	if s.Index != 2 {
		t.Errorf("Index of the original state after Apply = %d, want still 2", s.Index)
	}
}

func TestCommandsRejectedBeforeForm(t *testing.T) {
	s := &State{}
	if _, err := s.Apply(1, 1, assign("web", a, 0)); !errors.Is(err, ErrNotFormed) {
		t.Fatalf("Apply(Assign) before Form = %v, want ErrNotFormed", err)
	}
	s = mustApply(t, s, Command{Lead: &Lead{Node: a}})
	if s.Index != 1 || s.Formed() {
		t.Fatalf("state after a Lead before Form = %+v, want index 1 and not formed", s)
	}
	form := Command{Form: &Form{Cluster: ClusterID{8}, Document: doc(web)}}
	if _, err := formed(t, web).Apply(2, 1, form); !errors.Is(err, ErrAlreadyFormed) {
		t.Fatalf("Apply(second Form) = %v, want ErrAlreadyFormed", err)
	}
}

// TestReplaceDocument checks that a group whose VIPs change gets a new epoch with the same owner,
// and that other groups and other changes keep their epochs (lease.md, V7).
func TestReplaceDocument(t *testing.T) {
	s := mustApply(t, formed(t, web, db), assign("web", a, 0), assign("db", b, 0))
	reannounced := db
	reannounced.Announce.Repeat = 9
	s = mustApply(t, s, Command{
		Replace: &Replace{Seen: 1, Document: doc(group("web", "10.0.0.200/24", "10.0.0.210/24"), reannounced)},
	})
	if got := s.Assignments["web"]; got.Epoch != 4 || got.Owner != a || got.Reason != ReasonConfigChanged {
		t.Errorf("assignment after a VIP was added = %+v, want epoch 4 with the same owner and ReasonConfigChanged",
			got)
	}
	if got := s.Assignments["db"]; got.Epoch != 3 {
		t.Errorf("assignment after only announce.repeat changed = %+v, want still epoch 3", got)
	}
	if _, err := s.Apply(5, 1, Command{Replace: &Replace{Seen: 1, Document: doc(web)}}); !errors.Is(err, ErrStale) {
		t.Errorf("Apply(Replace based on an old revision) = %v, want ErrStale", err)
	}
	s = mustApply(t, s, Command{Replace: &Replace{Seen: 2, Document: doc(web)}})
	if _, ok := s.Assignments["db"]; ok || s.Document.Revision != 3 {
		t.Errorf("after db was deleted, it has an assignment: %v, and the revision is %d; want false and 3",
			ok, s.Document.Revision)
	}
}

// TestReplaceNeverLowersTheBound checks that MaxHold never decreases. Leases under the old bound
// may still be running, and the bound spaces out changes to the voter set.
func TestReplaceNeverLowersTheBound(t *testing.T) {
	s := formed(t, web)
	for seen, bound := range []struct{ asked, want time.Duration }{
		{s.Document.MaxHold / 2, s.Document.MaxHold},
		{s.Document.MaxHold * 2, s.Document.MaxHold * 2},
		{s.Document.MaxHold, s.Document.MaxHold * 2},
	} {
		d := doc(web)
		d.MaxHold = bound.asked
		s = mustApply(t, s, Command{Replace: &Replace{Seen: uint64(seen + 1), Document: d}})
		if s.Document.MaxHold != bound.want {
			t.Fatalf("MaxHold after a Replace with %v = %v, want %v", bound.asked, s.Document.MaxHold, bound.want)
		}
	}
}

func TestBadDocument(t *testing.T) {
	for name, d := range map[string]Document{
		"no MaxHold":         {Groups: []Group{web}},
		"no address":         doc(group("web")),
		"name twice":         doc(web, group("web", "10.0.0.9/24")),
		"address twice":      doc(web, group("db", "10.0.0.200/32")),
		"name missing":       doc(group("", "10.0.0.9/24")),
		"name over 63 bytes": doc(group(string(make([]byte, 64)), "10.0.0.9/24")),
	} {
		if err := d.Check(); !errors.Is(err, ErrBadDocument) {
			t.Errorf("%s: Check() = %v, want ErrBadDocument", name, err)
		}
	}
}

func TestEnrolNamesMissingField(t *testing.T) {
	complete := node(InstanceID{7}, "n7", Member)
	for want, n := range map[string]Node{
		"has no instance ID": {Name: complete.Name, Address: complete.Address},
		"has no name":        {ID: complete.ID, Address: complete.Address},
		"has no address":     {ID: complete.ID, Name: complete.Name},
	} {
		_, err := formed(t, web).Apply(2, 1, Command{Enrol: &Enrol{n}})
		if !errors.Is(err, ErrUnknown) || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("Apply(Enrol of an incomplete node) = %v, want ErrUnknown that ends with %q", err, want)
		}
	}
}

// TestEnrol checks that a node name cannot be reused with a different instance ID.
func TestEnrol(t *testing.T) {
	s := formed(t, web)
	enrol := Command{Enrol: &Enrol{node(InstanceID{7}, "n1", Member)}}
	if _, err := s.Apply(2, 1, enrol); !errors.Is(err, ErrNameTaken) {
		t.Fatalf("Apply(Enrol with another instance's name) = %v, want ErrNameTaken", err)
	}
	s = mustApply(t, s, Command{Enrol: &Enrol{node(InstanceID{7}, "n7", Member)}},
		Command{Enrol: &Enrol{node(a, "n1", Witness)}})
	if s.Nodes[a].Role != Witness || len(s.Nodes) != 4 {
		t.Fatalf("nodes after adding n7 and changing the role of n1 = %+v, want 4 nodes with n1 as a witness", s.Nodes)
	}
}

func TestHistoryIsBounded(t *testing.T) {
	s := formed(t, web)
	for i := range HistoryLength + 10 {
		s = mustApply(t, s, assign("web", []InstanceID{a, b}[i%2], s.Assignments["web"].Epoch))
	}
	if len(s.Events) != HistoryLength {
		t.Fatalf("the history has %d events, want it capped at %d", len(s.Events), HistoryLength)
	}
	if last := s.Events[HistoryLength-1]; last.Index != s.Assignments["web"].Epoch {
		t.Fatalf("newest event = %+v, want the last assignment, at index %d", last, s.Assignments["web"].Epoch)
	}
}

func TestSnapshotRoundTrip(t *testing.T) {
	s := mustApply(t, formed(t, web, db), assign("web", a, 0))
	data := must.Get(s.Encode())(t)
	got := must.Get(DecodeState(data))(t)
	if !reflect.DeepEqual(got, s) {
		t.Fatalf("state after a snapshot round trip = %+v, want %+v", got, s)
	}
}

// FuzzDecodeCommand checks that an entry is either rejected or holds exactly one command, which can
// be encoded again and applied without a panic.
func FuzzDecodeCommand(f *testing.F) {
	for _, c := range []Command{assign("web", a, 3), {Lead: &Lead{a}}, {Enrol: &Enrol{node(a, "n1", Member)}},
		{Replace: &Replace{Seen: 1, Document: doc(web)}}} {
		data, err := c.Encode()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Add([]byte(`{"Assign":{},"Lead":{}}`))
	f.Add([]byte(`{"Unknown":{}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := DecodeCommand(data)
		if err != nil {
			return
		}
		if _, err := c.Encode(); err != nil {
			t.Fatalf("Encode() of a decoded command = %v, want nil", err)
		}
		s := &State{Cluster: ClusterID{1}}
		next, _ := s.Apply(1, 1, c)
		if next.Index != 1 {
			t.Fatalf("Index after applying entry 1 = %d, want 1", next.Index)
		}
	})
}

// Tests of Place.

func alive(ids ...InstanceID) PlacementView {
	v := PlacementView{Nodes: map[InstanceID]NodeView{}}
	for _, id := range ids {
		v.Nodes[id] = NodeView{Alive: true}
	}
	if len(ids) > 0 {
		v.Leader = ids[0]
	}
	return v
}

func TestPlace(t *testing.T) {
	owned := func(t *testing.T) *State { return mustApply(t, formed(t, web), assign("web", a, 0)) }
	with := func(v PlacementView, id InstanceID, n NodeView) PlacementView { v.Nodes[id] = n; return v }
	mark := map[string]bool{"web": true}
	tests := []struct {
		name   string
		state  func(*testing.T) *State
		view   PlacementView
		to     InstanceID // zero if the group must not move
		reason Reason
	}{
		{"first owner is the leader", func(t *testing.T) *State { return formed(t, web) }, alive(b, a, w), b,
			ReasonFirstOwner},
		{"a witness never owns", func(t *testing.T) *State { return formed(t, web) }, alive(w, b), b, ReasonFirstOwner},
		{"the owner keeps the group", owned, alive(b, a), InstanceID{}, 0},
		{"lost", owned, alive(b), b, ReasonLost},
		{"no other member", owned, alive(w), InstanceID{}, 0},
		{"stopping", owned, with(alive(b), a, NodeView{Alive: true, Stopping: true}), b, ReasonShutdown},
		{"ineligible", owned, with(alive(b), a, NodeView{Alive: true, Unfit: mark}), b, ReasonUnfit},
		{"overdue", owned, with(alive(b), a, NodeView{Alive: true, Overdue: mark}), b, ReasonTakeoverTimeout},
		{"the only other member is ineligible", owned, with(alive(), b, NodeView{Alive: true, Unfit: mark}),
			InstanceID{}, 0},
		{"the owner became a witness", func(t *testing.T) *State {
			return mustApply(t, owned(t), Command{Enrol: &Enrol{node(a, "n1", Witness)}})
		}, alive(a, b), b, ReasonOwnerRemoved},
		{"fewest failed takeovers first", func(t *testing.T) *State { return formed(t, web) },
			with(alive(b, a), b, NodeView{Alive: true, Failed: map[string]int{"web": 1}}), a, ReasonFirstOwner},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := tt.state(t)
			got := Place(s, tt.view)
			if tt.to.IsZero() {
				if len(got) != 0 {
					t.Fatalf("Place() = %+v, want no moves", got)
				}
				return
			}
			if len(got) != 1 || got[0].Owner != tt.to || got[0].Reason != tt.reason {
				t.Fatalf("Place() = %+v, want one move to %s with reason %v", got, tt.to.Short(), tt.reason)
			}
			s = mustApply(t, s, Command{Assign: &got[0]})
			if tt.view.Nodes[tt.to].Failed == nil {
				if again := Place(s, tt.view); len(again) != 0 {
					t.Fatalf("Place() after committing its result = %+v, want no moves", again)
				}
			}
		})
	}
}

// TestRetireKeepsLastNode checks that one node remains when two nodes remove each other
// concurrently.
func TestRetireKeepsLastNode(t *testing.T) {
	n1 := Node{ID: InstanceID{1}, Name: "n1", Role: Member, Address: netip.MustParseAddrPort("10.0.0.1:7950")}
	n2 := Node{ID: InstanceID{2}, Name: "n2", Role: Member, Address: netip.MustParseAddrPort("10.0.0.2:7950")}
	s := &State{Cluster: ClusterID{9}, Nodes: map[InstanceID]Node{n1.ID: n1, n2.ID: n2}}
	s, err := s.Apply(5, 1, Command{Retire: &Retire{Node: n1.ID}})
	if err != nil {
		t.Fatal(err)
	}
	next, err := s.Apply(6, 1, Command{Retire: &Retire{Node: n2.ID}})
	if !errors.Is(err, ErrStale) || len(next.Nodes) != 1 || len(next.Retired) != 1 {
		t.Errorf("Apply(Retire of the last node) = %v with nodes %v and retired %v, want ErrStale and one of each",
			err, next.Nodes, next.Retired)
	}
}
