package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// ofPart is a part of a document with these groups, each with an address of its own. The part
// without a name has hooks.
func ofPart(part string, names ...string) Document {
	d := doc()
	d.Part = part
	d.Groups = nil
	if part == "" {
		d.Hooks = Hooks{Active: []string{"/bin/true"}, Timeout: time.Second}
	}
	for _, name := range names {
		a := netip.AddrFrom4([4]byte{10, byte(len(part)), 0, name[len(name)-1]})
		d.Groups = append(d.Groups, Group{Name: name, Part: part, Addresses: []netip.Prefix{netip.PrefixFrom(a, 32)}})
	}
	return d
}

func groupNames(d Document) string {
	var names []string
	for _, g := range d.Groups {
		names = append(names, g.Name)
	}
	return strings.Join(names, " ")
}

func TestWithPart(t *testing.T) {
	d := ofPart("", "web", "db")
	for _, c := range []struct {
		next Document
		want string
	}{
		{ofPart("tf", "x"), "web db x"},
		{ofPart("k8s", "a", "b"), "web db a b x"},
		{ofPart("", "db"), "db a b x"},
		{ofPart("k8s"), "db x"},
		{ofPart("k8s", "db"), "error: vips.db: this name is already defined outside any part"},
		{ofPart("", "x"), "error: vips.x: this name is already defined in part tf"},
	} {
		next, err := d.WithPart(c.next)
		got := groupNames(next)
		if err != nil {
			got = "error: " + err.Error()
		}
		if want, fails := strings.CutPrefix(c.want, "error: "); fails && !strings.Contains(got, want) ||
			!fails && got != c.want {
			t.Errorf("part %q with %s: %s, want %s", c.next.Part, groupNames(c.next), got, c.want)
		}
		if !next.Hooks.Any() {
			t.Errorf("part %q takes the hooks of all groups away", c.next.Part)
		}
		d = next
	}
}

// TestPartsAreIndependent: whoever writes a part, in any order, finds it as it was written last,
// and nobody else's changed.
func TestPartsAreIndependent(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := applying(t, formed(t, web), raise(5))
		written := map[string]Document{"": s.Document}
		last := map[string]uint64{"": 1}
		for range 60 {
			part := []string{"", "k8s", "k8s", "k8s", "tf", "ansible"}[r.IntN(6)]
			var names []string
			for i := range r.IntN(4) {
				names = append(names, fmt.Sprintf("%s%d", part, i))
			}
			doc := must.Get(s.Document.WithPart(ofPart(part, names...)))(t)
			s = applying(t, s, Command{Replace: &Replace{Seen: s.Document.Revision, Document: doc}})
			written[part] = doc.OnlyPart(part)
			last[part] = s.Document.Revision
			for other, want := range written {
				if got := s.Document.OnlyPart(other); !slices.EqualFunc(got.Groups, want.Groups,
					func(a, b Group) bool { return reflect.DeepEqual(a, b) }) {
					t.Fatalf("seed %d: part %q has %s, and was written as %s",
						seed, other, groupNames(got), groupNames(want))
				}
				if got := s.PartRevision(other); got != last[other] {
					t.Fatalf("seed %d: part %q was changed at %d, and it says %d", seed, other, last[other], got)
				}
			}
			if len(s.Revisions) > RevisionsKept || s.Revisions[len(s.Revisions)-1].Revision != s.Document.Revision {
				t.Fatalf("seed %d: %d revisions are kept, and the last is %d of %d",
					seed, len(s.Revisions), s.Revisions[len(s.Revisions)-1].Revision, s.Document.Revision)
			}
		}
	}
}

// TestBusyPartDoesNotEvictRevisions: a program that changes its part all the time costs people a
// few revisions of a full history, and no more.
func TestBusyPartDoesNotEvictRevisions(t *testing.T) {
	s := applying(t, formed(t, web), raise(5))
	apply := func(part, name string) {
		doc := must.Get(s.Document.WithPart(ofPart(part, name)))(t)
		s = applying(t, s, Command{Replace: &Replace{Seen: s.Document.Revision, Document: doc}})
	}
	for i := range RevisionsKept {
		apply("", fmt.Sprint("web", i))
	}
	for i := range 500 {
		apply("k8s", fmt.Sprint("svc", i))
	}
	people := 0
	for _, r := range s.Revisions {
		if r.Document.Part == "" {
			people++
		}
	}
	if want := RevisionsKept - minPartRevisions; people != want {
		t.Errorf("%d revisions of people are left, want %d", people, want)
	}
	if got := s.PartRevision(""); got != RevisionsKept+1 {
		t.Errorf("what people wrote was changed at %d, and it says %d", RevisionsKept+1, got)
	}
	if got := s.PartRevision("never"); got >= s.Revisions[0].Revision {
		t.Errorf("a part that never was counts as changed at %d", got)
	}
}

// TestPartsLevel checks that named parts are rejected at lower levels, where an older node would
// stop at them.
func TestPartsLevel(t *testing.T) {
	s := applying(t, formed(t, web), raise(4))
	next := must.Get(s.Document.WithPart(ofPart("k8s", "a")))(t)
	replace := Command{Replace: &Replace{Seen: 1, Document: next}}
	if _, err := s.Apply(9, 1, replace); !errors.Is(err, ErrBadDocument) ||
		!strings.Contains(err.Error(), "require cluster format version 5") {
		t.Errorf("at level 4 it was taken: %v", err)
	}
	s = applying(t, s, raise(5))
	applying(t, s, replace)
	next.Groups[1].Part = "k8s\nGROUP db"
	if _, err := s.Apply(9, 1, replace); !errors.Is(err, ErrBadDocument) {
		t.Errorf("a line end in a part's name: %v", err)
	}
}
