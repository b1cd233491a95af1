package fsm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// partRevisions is how many revisions of a part with a name are kept at least, while it has changed so often.
const minPartRevisions = 4

// Only returns what the document has in one part.
func (d Document) Only(part string) Document {
	d = d.filterParts(func(p string) bool { return p == part })
	d.Part = part
	if part != "" {
		d.Hooks = Hooks{}
	}
	return d
}

// in leaves out the groups and checks of other parts.
func (d Document) filterParts(include func(string) bool) Document {
	d.Groups = slices.DeleteFunc(slices.Clone(d.Groups), func(g Group) bool { return !include(g.Part) })
	d.Checks = slices.DeleteFunc(slices.Clone(d.Checks), func(c Check) bool { return !include(c.Part) })
	return d
}

// partOf returns the part of each group and check, by its key.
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

// With returns the document with one part replaced, which is all that next has. Names are unique in the whole document.
func (d Document) With(next Document) (Document, error) {
	rest := d.filterParts(func(p string) bool { return p != next.Part })
	taken := rest.partsByKey()
	for _, key := range slices.Sorted(maps.Keys(next.partsByKey())) {
		switch part, exists := taken[key]; {
		case !exists:
		case part == "":
			return d, fmt.Errorf("%w: %s: the document has this outside of all parts: choose another name, or remove it there first, with an apply without --part", ErrBadDocument, key)
		default:
			return d, fmt.Errorf("%w: %s: part %s of the document has this: choose another name, or change it with --part %[3]s", ErrBadDocument, key, part)
		}
	}
	if next.Part != "" {
		next.Hooks = d.Hooks
	}
	next.Groups, next.Checks = slices.Concat(next.Groups, rest.Groups), slices.Concat(next.Checks, rest.Checks)
	slices.SortStableFunc(next.Groups, func(a, b Group) int { return strings.Compare(a.Part, b.Part) })
	slices.SortStableFunc(next.Checks, func(a, b Check) int { return strings.Compare(a.Part, b.Part) })
	return next, nil
}

// Parts returns the names of the parts that the document has.
func (d Document) Parts() []string {
	parts := slices.Compact(slices.Sorted(maps.Values(d.partsByKey())))
	return slices.DeleteFunc(parts, func(name string) bool { return name == "" })
}

// checkParts refuses parts with a name while there may be nodes that do not know them.
func (s *State) checkParts(d Document) error {
	for _, part := range append(d.Parts(), d.Part) {
		switch {
		case part == "":
		case s.Level < 5:
			return fmt.Errorf("%w: part %q: parts of a document take level 5, and the cluster goes by level %d: install this version on every node first",
				ErrBadDocument, part, s.Level)
		case len(part) > MaxGroupName || strings.ContainsFunc(part, unicode.IsControl):
			return fmt.Errorf("%w: part %q: its name must have at most %d bytes, and no control character", ErrBadDocument, part, MaxGroupName)
		}
	}
	return nil
}

// Changed returns the revision by which a part of the document was changed last. If that is forgotten, it returns the last one that
// it can have been.
func (s *State) Changed(part string) uint64 {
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

// surplus returns which revision is forgotten when there are too many: the oldest of a part with a name that has more than its share,
// or else the oldest of all. So a program that changes its part every minute does not push out what people wrote.
func revisionToEvict(all []Revision) int {
	counts := map[string]int{}
	for _, r := range all {
		counts[r.Document.Part]++
	}
	return max(0, slices.IndexFunc(all, func(r Revision) bool { return r.Document.Part != "" && counts[r.Document.Part] > minPartRevisions }))
}
