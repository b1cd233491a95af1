package core

import "github.com/quorate/quorate/fsm"

// A groupIndex maps the names in one list of groups to their definitions.
type groupIndex struct {
	groups []fsm.Group
	byName map[string]*fsm.Group
}

// isFor reports whether the index was built from groups. Comparing the address and the length is
// enough, because a configuration is never modified in place.
func (x *groupIndex) isFor(groups []fsm.Group) bool {
	return len(x.groups) == len(groups) && (len(groups) == 0 || &x.groups[0] == &groups[0])
}

// Group returns the named group of the cluster configuration, or nil if there is none. Unlike
// fsm.Document.Group it takes constant time, so it may be called once for each group.
func (s *NodeState) Group(name string) *fsm.Group {
	if groups := s.State.Document.Groups; !s.groupIndex.isFor(groups) {
		s.groupIndex = groupIndex{groups: groups, byName: make(map[string]*fsm.Group, len(groups))}
		for i := range groups {
			s.groupIndex.byName[groups[i].Name] = &groups[i]
		}
	}
	return s.groupIndex.byName[name]
}
