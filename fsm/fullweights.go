package fsm

import (
	"reflect"
	"slices"
)

// A weighted health check that fails on a standby is either a fault, or selects a role. Once it has passed
// on all nodes at the same time, it cannot be selecting a role. This file records that. The record affects
// only what operators are told, and never placement.

// FullWeights reports that all possible owners of some groups have had their greatest sum of weights at the
// same time.
type FullWeights struct {
	Revision uint64 // of the configuration under which that was observed
	Groups   []string
}

// ComparableWeights returns the greatest sum of weights of each group that has weights, unless one of its
// weighted health checks selects a role. Only these groups can be in State.HadFullWeights.
func (d *Document) ComparableWeights() map[string]int {
	checks := d.checksByName()
	weights := d.CheckWeights()
	isWeightedRole := func(check string) bool { return weights[check] != 0 && checks[check].SelectsRole }
	sums := map[string]int{}
	for i := range d.Groups {
		g := &d.Groups[i]
		if g.hasWeights(weights) && !slices.ContainsFunc(g.Checks, isWeightedRole) {
			sums[g.Name] = g.MaxAdjust(weights)
		}
	}
	return sums
}

// hasWeights reports whether one of the group's health checks or tracked interfaces has a weight.
func (g *Group) hasWeights(checkWeights map[string]int) bool {
	return slices.ContainsFunc(g.Checks, func(check string) bool { return checkWeights[check] != 0 }) ||
		slices.ContainsFunc(g.TrackInterfaces, func(t TrackedInterface) bool { return t.Weight != 0 })
}

func (d *Document) checksByName() map[string]*Check {
	checks := make(map[string]*Check, len(d.Checks))
	for i := range d.Checks {
		checks[d.Checks[i].Name] = &d.Checks[i]
	}
	return checks
}

// applyFullWeights records Report.FullWeights, unless the configuration has changed since the observation.
func (s *State) applyFullWeights(r *FullWeights) {
	if r == nil || r.Revision != s.Document.Revision || !gateFullWeights.In(s.Level) {
		return
	}
	sums := s.Document.ComparableWeights()
	recorded := cloneMap(s.HadFullWeights)
	for _, group := range r.Groups {
		if _, isComparable := sums[group]; isComparable {
			recorded[group] = true
			s.HadFullWeights = recorded
		}
	}
}

// forgetFullWeights drops the record of each group that is gone, or whose health checks or tracked interfaces
// differ from those in the previous configuration.
func (s *State) forgetFullWeights(previous *Document) {
	if len(s.HadFullWeights) == 0 {
		return
	}
	oldGroups := map[string]*Group{}
	for i := range previous.Groups {
		oldGroups[previous.Groups[i].Name] = &previous.Groups[i]
	}
	oldChecks := previous.checksByName()
	newChecks := s.Document.checksByName()
	isSameCheck := func(a, b string) bool { return a == b && reflect.DeepEqual(oldChecks[a], newChecks[b]) }
	kept := map[string]bool{}
	for _, g := range s.Document.Groups {
		old := oldGroups[g.Name]
		if s.HadFullWeights[g.Name] && slices.EqualFunc(old.Checks, g.Checks, isSameCheck) &&
			slices.Equal(old.TrackInterfaces, g.TrackInterfaces) {
			kept[g.Name] = true
		}
	}
	s.HadFullWeights = kept
	if len(kept) == 0 {
		s.HadFullWeights = nil // as after decoding a snapshot
	}
}
