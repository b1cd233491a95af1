package fsm

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"
)

func drain(id InstanceID, yes bool) Command { return Command{Drain: &Drain{Node: id, Drained: yes}} }

func TestDrainIsStored(t *testing.T) {
	s := mustApply(t, formed(t, web), drain(a, true), drain(a, true), drain(w, true))
	if !s.Drained[a] || !s.Drained[w] || s.Drained[b] {
		t.Fatalf("Drained after draining n1 and w = %v, want exactly those two", s.Drained)
	}
	before := s
	if s = mustApply(t, s, drain(a, false), drain(w, false), drain(w, false)); s.Drained != nil {
		t.Fatalf("Drained after undraining all nodes = %v, want nil", s.Drained)
	}
	if !before.Drained[a] {
		t.Fatal("undraining n1 modified the earlier state, want it unchanged")
	}
	if _, err := s.Apply(9, 1, drain(InstanceID{99}, true)); !errors.Is(err, ErrUnknown) {
		t.Fatalf("Apply(Drain of an unknown node) = %v, want ErrUnknown", err)
	}
}

// TestRetire checks that a retired node keeps its assignments and cannot rejoin, and that another
// instance may reuse its name.
func TestRetire(t *testing.T) {
	s := mustApply(t, formed(t, web), assign("web", a, 0), drain(a, true))
	before := s
	retire := Command{Retire: &Retire{Node: a}}
	s = mustApply(t, s, retire, retire)
	if _, ok := s.Nodes[a]; ok || s.Drained != nil || s.Retired[a].Name != "n1" || s.Assignments["web"].Owner != a {
		t.Fatalf("state after retiring n1 = %+v, want n1 only in Retired and still the owner of web", s)
	}
	if _, ok := before.Nodes[a]; !ok || !before.Drained[a] || before.Retired != nil {
		t.Fatal("retiring n1 modified the earlier state, want it unchanged")
	}
	if _, err := s.Apply(9, 1, Command{Enrol: &Enrol{node(a, "n1", Member)}}); !errors.Is(err, ErrRetired) {
		t.Fatalf("Apply(Enrol of a retired instance) = %v, want ErrRetired", err)
	}
	s = mustApply(t, s, Command{Enrol: &Enrol{node(InstanceID{7}, "n1", Member)}})
	if _, err := s.Apply(9, 1, Command{Retire: &Retire{Node: InstanceID{99}}}); !errors.Is(err, ErrUnknown) {
		t.Fatalf("Apply(Retire of an unknown node) = %v, want ErrUnknown", err)
	}
	if _, err := s.Apply(9, 1, assign("web", a, s.Assignments["web"].Epoch)); !errors.Is(err, ErrUnknown) {
		t.Fatalf("Apply(Assign to a retired node) = %v, want ErrUnknown", err)
	}
}

// TestUnownedRequiresAllFail checks that a zero owner is accepted only with ReasonNoHealthyNode.
func TestUnownedRequiresAllFail(t *testing.T) {
	s := mustApply(t, formed(t, web, db), assign("web", a, 0))
	for r := ReasonFirstOwner; r <= ReasonCheckRecovered; r++ {
		next, err := s.Apply(3, 1, Command{Assign: &Assign{Group: "web", Seen: 2, Reason: r}})
		if r != ReasonNoHealthyNode {
			if !errors.Is(err, ErrUnknown) {
				t.Errorf("Apply(Assign without an owner, reason %v) = %v, want ErrUnknown", r, err)
			}
			continue
		}
		if got := next.Assignments["web"]; err != nil || !got.Owner.IsZero() || got.Epoch != 3 ||
			got.Reason != ReasonNoHealthyNode {
			t.Errorf("Apply(Assign without an owner, ReasonNoHealthyNode) gives %+v, %v; want no owner at epoch 3 with that reason",
				got, err)
		}
		s = next
	}
	// Changing the VIPs of a group without an owner needs no new epoch, because no lease covers
	// them.
	s = mustApply(t, s, Command{Replace: &Replace{Seen: 1, Document: doc(group("web", "10.0.0.222/24"), db)}})
	if got := s.Assignments["web"]; got.Epoch != 3 || got.Reason != ReasonNoHealthyNode || len(s.Events) != 4 {
		t.Errorf("after the VIPs of an unowned group changed, assignment = %+v and history = %+v; want still epoch 3, and 4 events",
			got, s.Events)
	}
}

func TestRevisions(t *testing.T) {
	s := formed(t, web)
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	const more = 40
	for i := range more {
		d := doc(web)
		d.MaxHold += time.Duration(i)
		s = mustApply(t, s, Command{
			At:      at.Add(time.Duration(i)),
			Replace: &Replace{Seen: uint64(i + 1), Document: d, By: fmt.Sprint("root@n", i)},
		})
	}
	if len(s.Revisions) != RevisionsKept {
		t.Fatalf("the state keeps %d revisions, want %d", len(s.Revisions), RevisionsKept)
	}
	last := s.Revisions[RevisionsKept-1]
	want := Revision{Revision: more + 1, At: at.Add(more - 1), By: fmt.Sprint("root@n", more-1), Document: s.Document}
	if !reflect.DeepEqual(last, want) {
		t.Fatalf("last revision = %+v, want %+v", last, want)
	}
	if got, ok := s.Revision(more); !ok || got.Revision != more || got.Document.Revision != more {
		t.Fatalf("Revision(%d) = %+v, %v; want that revision", more, got, ok)
	}
	if _, ok := s.Revision(more + 1 - RevisionsKept); ok {
		t.Fatalf("Revision(%d) was found, want it evicted", more+1-RevisionsKept)
	}
	if first := formed(t, web).Revisions; len(first) != 1 || first[0].Revision != 1 || first[0].By != "" {
		t.Fatalf("Revisions of a new cluster = %+v, want only revision 1, without a requester", first)
	}
	// A rejected configuration creates no revision.
	if next, err := s.Apply(99, 1, Command{Replace: &Replace{Seen: more + 1}}); err == nil ||
		len(next.Revisions) != RevisionsKept || next.Revisions[0].Revision != s.Revisions[0].Revision {
		t.Fatalf("Apply(invalid configuration) = %v with %d revisions, want an error and unchanged revisions",
			err, len(next.Revisions))
	}
}

func TestSnapshotOfFullState(t *testing.T) {
	s := mustApply(t, formed(t, web), assign("web", a, 0), drain(b, true), Command{Retire: &Retire{Node: w}})
	s = mustApply(t, s, Command{Replace: &Replace{Seen: 1, Document: fullDocument(), By: "root@n1"}}, Command{
		Assign: &Assign{Group: "web", Seen: 2, Reason: ReasonNoHealthyNode},
	})
	data, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	got, err := DecodeState(data)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, s) {
		t.Fatalf("state after a snapshot round trip = %+v, want %+v", got, s)
	}
	back := mustApply(t, s, drain(b, false))
	if data, err = back.Encode(); err != nil {
		t.Fatal(err)
	}
	if got, err = DecodeState(data); err != nil || !reflect.DeepEqual(got, back) {
		t.Fatalf("undrained state after a snapshot round trip = %+v, %v; want %+v", got, err, back)
	}
}
