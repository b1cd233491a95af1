package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// minPartRevisions is how many revisions in the history are reserved for each named part. A part's
// revisions beyond this number are evicted first.
const minPartRevisions = 4

// OnlyPart returns the configuration reduced to one part (see Document). The global hooks belong to
// the unnamed part.
func (d Document) OnlyPart(part string) Document {
	d = d.filterParts(func(p string) bool { return p == part })
	d.Part = part
	if part != "" {
		d.Hooks = Hooks{}
	}
	return d
}

// filterParts returns the configuration with only the groups and health checks whose part satisfies
// include.
func (d Document) filterParts(include func(string) bool) Document {
	d.Groups = slices.DeleteFunc(slices.Clone(d.Groups), func(g Group) bool { return !include(g.Part) })
	d.Checks = slices.DeleteFunc(slices.Clone(d.Checks), func(c Check) bool { return !include(c.Part) })
	return d
}

// partsByKey maps the configuration key of each group and health check to its part.
func (d Document) partsByKey() map[string]string {
	part := map[string]string{}
	for _, g := range d.Groups {
		part["vips."+g.Name] = g.Part
	}
	for _, c := range d.Checks {
		part["checks."+c.Name] = c.Part
	}
	return part
}

// WithPart returns the configuration with the part next.Part replaced by the contents of next.
// Group and health check names must be unique across all parts; a clash returns an ErrBadDocument.
func (d Document) WithPart(next Document) (Document, error) {
	rest := d.filterParts(func(p string) bool { return p != next.Part })
	taken := rest.partsByKey()
	for _, key := range slices.Sorted(maps.Keys(next.partsByKey())) {
		switch part, exists := taken[key]; {
		case !exists:
		case part == "":
			text := "this name is already defined outside any part: choose another name, or first remove it with " +
				"an apply without --part"
			return d, problemError{Problem{Path: key, Text: text}}
		default:
			text := fmt.Sprintf("this name is already defined in part %s: choose another name, or change it with "+
				"--part %[1]s", part)
			return d, problemError{Problem{Path: key, Text: text}}
		}
	}
	if next.Part != "" {
		next.Hooks = d.Hooks
	}
	next.Groups = slices.Concat(next.Groups, rest.Groups)
	next.Checks = slices.Concat(next.Checks, rest.Checks)
	slices.SortStableFunc(next.Groups, func(a, b Group) int { return strings.Compare(a.Part, b.Part) })
	slices.SortStableFunc(next.Checks, func(a, b Check) int { return strings.Compare(a.Part, b.Part) })
	return next, nil
}

// Parts returns the sorted names of the configuration's parts, the named subsets that can be
// replaced on their own.
func (d Document) Parts() []string {
	parts := slices.Compact(slices.Sorted(maps.Values(d.partsByKey())))
	return slices.DeleteFunc(parts, func(name string) bool { return name == "" })
}

// checkParts validates the names of the configuration's parts. A log below the level of
// gateConfigParts has no named parts.
func (s *State) checkParts(d Document) error {
	for _, part := range append(d.Parts(), d.Part) {
		switch {
		case part == "":
		case !gateConfigParts.In(s.Level):
			return fmt.Errorf("%w: part %q: parts require cluster format version %d, but the cluster is at version %d: %w",
				ErrBadDocument, part, gateConfigParts.Level(), s.Level, ErrLevelTooLow)
		case len(part) > MaxGroupName || strings.ContainsFunc(part, unicode.IsControl):
			return fmt.Errorf("%w: part %q: the name must be at most %d bytes long and contain no control characters",
				ErrBadDocument, part, MaxGroupName)
		}
	}
	return nil
}

// PartRevision returns the revision that last changed a part of the configuration. If that revision
// is no longer retained, it returns the latest revision that could have done so.
func (s *State) PartRevision(part string) uint64 {
	for _, r := range slices.Backward(s.Revisions) {
		if r.Document.Part == part {
			return r.Revision
		}
	}
	if len(s.Revisions) == 0 {
		return s.Document.Revision
	}
	return s.Revisions[0].Revision - 1
}

// revisionToEvict returns the index of the revision to drop from a full history: the oldest one of
// a named part that has more than minPartRevisions, or else the oldest overall. This keeps a
// program that rewrites its part every minute from evicting the revisions that operators wrote.
func revisionToEvict(all []Revision) int {
	counts := map[string]int{}
	for _, r := range all {
		counts[r.Document.Part]++
	}
	return max(0, slices.IndexFunc(all, func(r Revision) bool {
		return r.Document.Part != "" && counts[r.Document.Part] > minPartRevisions
	}))
}
