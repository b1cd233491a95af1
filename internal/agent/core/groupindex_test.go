package core

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/quorate/quorate/fsm"
)

// NodeState.Group must agree with a linear search after any sequence of configurations.
func TestGroupMatchesDocument(t *testing.T) {
	const names = 5
	rng := rand.New(rand.NewPCG(1, 2))
	s := NewNodeState(Config{})
	for range 200 {
		var doc fsm.Document
		for _, i := range rng.Perm(names)[:rng.IntN(names+1)] {
			doc.Groups = append(doc.Groups, fsm.Group{Name: fmt.Sprint("g", i), Interface: fmt.Sprint("eth", rng.Int())})
		}
		s.SetState(&fsm.State{Level: fsm.Level, Document: doc})
		for i := range names {
			name := fmt.Sprint("g", i)
			want, exists := doc.Group(name)
			if got := s.Group(name); (got != nil) != exists || exists && got.Interface != want.Interface {
				t.Fatalf("Group(%q) = %+v, want %+v (exists: %t)", name, got, want, exists)
			}
		}
	}
}
