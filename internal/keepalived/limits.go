package keepalived

import (
	"fmt"

	"github.com/quorate/quorate/fsm"
)

// These limits bound the data that the translation builds from the expanded lines. Package conf
// limits the expansion itself. All limits are listed in docs/maintainers/import.md.
const (
	maxTokens   = 1_000_000 // words and braces per node
	maxFindings = 200_000
	// maxSuggestions is the number of unknown keywords for which a correction is looked up. Each
	// lookup compares the word with every keyword of its block.
	maxSuggestions = 500
	// maxCopiedBytes limits the total size of tracking settings that are written once but copied
	// many times. For example, each tracking entry of a sync group is copied to each member, so the
	// total grows with the product of the two counts.
	maxCopiedBytes = 8 << 20
	// entrySize is the overhead in bytes that each copied tracking entry counts toward
	// maxCopiedBytes in addition to its length, so that short entries count too.
	entrySize = 32
	// maxValues limits the number of keys and values in the output, because the YAML encoder needs
	// about 1 kB for each. No configuration file within the size limit has that many.
	maxValues = 400_000
)

const hintImportInParts = "import fewer instances at a time"

// reserveCopy accounts for size bytes of settings that are about to be copied for a statement. If
// the total exceeds maxCopiedBytes, it records an error and returns false.
func (st *importState) reserveCopy(s *statement, size int) bool {
	if st.copiedBytes > maxCopiedBytes {
		return false
	}
	st.copiedBytes += size
	if st.copiedBytes > maxCopiedBytes {
		st.addError(s.pos, fmt.Sprintf("tracking settings, repeated for each group that they apply to, exceed the limit of %d MiB",
			maxCopiedBytes>>20),
			"track fewer scripts and interfaces, or "+hintImportInParts)
		return false
	}
	return true
}

// sizeOfRefs returns the number of bytes that one copy of refs counts against maxCopiedBytes.
func sizeOfRefs(refs []trackRef) (size int) {
	for _, u := range refs {
		size += entrySize + len(u.name)
	}
	return size
}

// checkReportSize records an error if findings were dropped, because the user could not review
// them.
func (st *importState) checkReportSize() {
	if st.overflow != nil {
		st.addError(*st.overflow, fmt.Sprintf("the report exceeds the limit of %d findings", maxFindings),
			"fix the listed findings, or "+hintImportInParts)
	}
}

// checkOutputSize reports whether the groups are small enough to render, and records an error if
// not. It estimates the number of keys and values from the typical size of each element.
func (t *translation) checkOutputSize() bool {
	const perGroup, perCheck, perMapping = 20, 10, 6
	checks := map[string]fsm.Check{}
	for _, c := range t.checks {
		checks[c.Name] = c.Check
	}
	values := 0
	for _, g := range t.groups {
		mappings := len(g.Specs) + len(g.Routes) + len(g.Rules)
		values += perGroup + perMapping*mappings + 2*len(g.Priority)
		values += len(g.Addresses) + len(g.VRRP.Unicast) + len(g.Checks) + len(g.TrackInterfaces)
		values += len(g.Hooks.Active) + len(g.Hooks.Backup) + len(g.Hooks.Fault) + len(g.Hooks.Stop)
		for _, name := range g.Checks {
			c, uncounted := checks[name]
			delete(checks, name)
			if uncounted {
				values += perCheck
			}
			if c.Command != nil {
				values += len(c.Command.Argv)
			}
		}
		if values > maxValues {
			t.addError(g.origin.first().stmt.pos,
				fmt.Sprintf("the new file would exceed the limit of %d keys and values", maxValues), hintImportInParts)
			return false
		}
	}
	return true
}
