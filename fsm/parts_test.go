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

// partDoc returns a part of a configuration with the named groups, each with its own VIP. The
// unnamed part also has hooks.
func partDoc(part string, names ...string) Document {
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
	d := partDoc("", "web", "db")
	for _, c := range []struct {
		next Document
		want string
	}{
		{partDoc("tf", "x"), "web db x"},
		{partDoc("k8s", "a", "b"), "web db a b x"},
		{partDoc("", "db"), "db a b x"},
		{partDoc("k8s"), "db x"},
		{partDoc("k8s", "db"), "error: vips.db: this name is already defined outside any part"},
		{partDoc("", "x"), "error: vips.x: this name is already defined in part tf"},
	} {
		next, err := d.WithPart(c.next)
		got := groupNames(next)
		if err != nil {
			got = "error: " + err.Error()
		}
		if want, fails := strings.CutPrefix(c.want, "error: "); fails && !strings.Contains(got, want) ||
			!fails && got != c.want {
			t.Errorf("WithPart(part %q with groups %q) gives %q, want %q", c.next.Part, groupNames(c.next), got, c.want)
		}
		if !next.Hooks.Any() {
			t.Errorf("WithPart(part %q) dropped the global hooks, want them kept", c.next.Part)
		}
		d = next
	}
}

// In whatever order the parts are written, each has the contents that were last written to it.
func TestPartsAreIndependent(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := mustApply(t, formed(t, web), raise(5))
		written := map[string]Document{"": s.Document}
		last := map[string]uint64{"": 1}
		for range 60 {
			part := []string{"", "k8s", "k8s", "k8s", "tf", "ansible"}[r.IntN(6)]
			var names []string
			for i := range r.IntN(4) {
				names = append(names, fmt.Sprintf("%s%d", part, i))
			}
			doc := must.Get(s.Document.WithPart(partDoc(part, names...)))(t)
			s = mustApply(t, s, Command{Replace: &Replace{Seen: s.Document.Revision, Document: doc}})
			written[part] = doc.OnlyPart(part)
			last[part] = s.Document.Revision
			for other, want := range written {
				if got := s.Document.OnlyPart(other); !slices.EqualFunc(got.Groups, want.Groups,
					func(a, b Group) bool { return reflect.DeepEqual(a, b) }) {
					t.Fatalf("seed %d: part %q has the groups %q, want %q as last written",
						seed, other, groupNames(got), groupNames(want))
				}
				if got := s.PartRevision(other); got != last[other] {
					t.Fatalf("seed %d: PartRevision(%q) = %d, want %d", seed, other, got, last[other])
				}
			}
			if len(s.Revisions) > RevisionsKept || s.Revisions[len(s.Revisions)-1].Revision != s.Document.Revision {
				t.Fatalf("seed %d: %d revisions are kept and the last is %d, want at most %d, ending with %d",
					seed, len(s.Revisions), s.Revisions[len(s.Revisions)-1].Revision, RevisionsKept,
					s.Document.Revision)
			}
		}
	}
}

// A program that constantly rewrites its part evicts only a few of the operators' revisions from a
// full history.
func TestBusyPartDoesNotEvictRevisions(t *testing.T) {
	s := mustApply(t, formed(t, web), raise(5))
	apply := func(part, name string) {
		doc := must.Get(s.Document.WithPart(partDoc(part, name)))(t)
		s = mustApply(t, s, Command{Replace: &Replace{Seen: s.Document.Revision, Document: doc}})
	}
	for i := range RevisionsKept {
		apply("", fmt.Sprint("web", i))
	}
	for i := range 500 {
		apply("k8s", fmt.Sprint("svc", i))
	}
	unnamed := 0
	for _, r := range s.Revisions {
		if r.Document.Part == "" {
			unnamed++
		}
	}
	if want := RevisionsKept - minPartRevisions; unnamed != want {
		t.Errorf("the history has %d revisions of the unnamed part, want %d", unnamed, want)
	}
	if got := s.PartRevision(""); got != RevisionsKept+1 {
		t.Errorf("PartRevision(unnamed part) = %d, want %d", got, RevisionsKept+1)
	}
	if got := s.PartRevision("never"); got >= s.Revisions[0].Revision {
		t.Errorf("PartRevision(part that never existed) = %d, want less than the oldest kept revision %d",
			got, s.Revisions[0].Revision)
	}
}

// TestPartsLevel checks that named parts are rejected at lower levels, where an older node would
// stop at them.
func TestPartsLevel(t *testing.T) {
	s := mustApply(t, formed(t, web), raise(4))
	next := must.Get(s.Document.WithPart(partDoc("k8s", "a")))(t)
	replace := Command{Replace: &Replace{Seen: 1, Document: next}}
	if _, err := s.Apply(9, 1, replace); !errors.Is(err, ErrBadDocument) ||
		!strings.Contains(err.Error(), "require cluster format version 5") {
		t.Errorf("Apply(named part) at level 4 = %v, want ErrBadDocument that names format version 5", err)
	}
	s = mustApply(t, s, raise(5))
	mustApply(t, s, replace)
	next.Groups[1].Part = "k8s\nGROUP db"
	if _, err := s.Apply(9, 1, replace); !errors.Is(err, ErrBadDocument) {
		t.Errorf("Apply(part name with a newline) = %v, want ErrBadDocument", err)
	}
}
