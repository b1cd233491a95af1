package drift

import (
	"maps"
	"reflect"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

// Undone returns the sorted key paths of the changes that applying file would undo in the cluster
// with the state st. file is a later version of the file that has the baseline b.
//
// A change is undone if the file has the value from before that change. A value that the cluster has
// not had since the baseline is the operator's own edit. Every retained revision since the baseline
// counts, because a node does not notice when a change is copied into its file.
func Undone(file fsm.Document, st *fsm.State, b Baseline) []string {
	if b.IsZero() || b.Cluster != st.Cluster || b.Revision >= st.Document.Revision {
		return nil
	}
	earlier := []sections{splitSections(b.Document)}
	for _, doc := range ownRevisions(st) {
		if doc.Revision > b.Revision {
			earlier = append(earlier, splitSections(doc))
		}
	}
	current := splitSections(st.Document)
	next := splitSections(file)
	undone := map[string]bool{}
	for name := range keysOfBoth(current, next) {
		for _, path := range undoneInSection(name, earlier, current[name], next[name]) {
			undone[path] = true
		}
	}
	return slices.Sorted(maps.Keys(undone))
}

// sections maps the key path of each group and health check, and of the top-level hooks, to a
// configuration with only that section. Comparing these first spares rendering the unchanged ones.
type sections map[string]*fsm.Document

// splitSections returns the sections of doc outside its named parts.
func splitSections(doc fsm.Document) sections {
	doc = doc.OnlyPart("")
	out := sections{"hooks": {Hooks: doc.Hooks}}
	for i, g := range doc.Groups {
		out["vips."+g.Name] = &fsm.Document{Groups: doc.Groups[i : i+1]}
	}
	for i, c := range doc.Checks {
		out["checks."+c.Name] = &fsm.Document{Checks: doc.Checks[i : i+1]}
	}
	return out
}

// undoneInSection returns the key paths that the step from current to next sets back to an earlier
// version of the named section. A nil version means that the section does not exist.
func undoneInSection(name string, earlier []sections, current, next *fsm.Document) (paths []string) {
	if reflect.DeepEqual(current, next) {
		return nil
	}
	if current == nil || next == nil {
		existedLikeNext := func(s sections) bool { return (s[name] == nil) == (next == nil) }
		if slices.ContainsFunc(earlier, existedLikeNext) {
			return []string{name}
		}
		return nil
	}
	currentValues := config.Settings(*current)
	nextValues := config.Settings(*next)
	settings := keysOfBoth(currentValues, nextValues)
	compared := current
	for _, revision := range earlier {
		old := revision[name]
		if old == nil || reflect.DeepEqual(old, compared) {
			continue
		}
		compared = old
		oldValues := config.Settings(*old)
		for s := range settings {
			if nextValues[s] != currentValues[s] && nextValues[s] == oldValues[s] {
				paths = append(paths, s.Path)
			}
		}
	}
	return paths
}

// keysOfBoth returns a map that has the keys of both a and b.
func keysOfBoth[K comparable, V any](a, b map[K]V) map[K]V {
	all := maps.Clone(a)
	maps.Copy(all, b)
	return all
}
