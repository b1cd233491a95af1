package keepalived

import (
	"fmt"

	"github.com/quorate/quorate/fsm"
)

// These limits bound what the translation builds from the expanded lines, whose own limits are in
// package conf. docs/migrate.md lists them.
const (
	maxTokens   = 1_000_000 // words and braces of one node
	maxFindings = 200_000
	// maxCopied limits, in bytes, the tracking settings that are written once and apply many times,
	// such as those of a sync group. Their number is the product of two list lengths.
	maxCopiedBytes = 8 << 20
	// entrySize is added to the length of each copied entry, so that short ones count too.
	entrySize = 32
	// maxValues limits the keys and values of the new file, for each of which the YAML encoder
	// needs about 1 kB. No configuration file of a valid size has that many.
	maxValues = 400_000
)

const hintImportInParts = "import some of the instances at a time"

// reserveCopy accounts for size bytes of settings that are about to be copied for a statement. It
// notes an error and returns false if that exceeds maxCopied.
func (j *importState) reserveCopy(s *statement, size int) bool {
	if j.copiedBytes > maxCopiedBytes {
		return false
	}
	j.copiedBytes += size
	if j.copiedBytes > maxCopiedBytes {
		j.addError(s.pos, fmt.Sprintf("tracking settings, repeated for each group that they apply to, exceed the limit of %d MiB", maxCopiedBytes>>20),
			"track fewer scripts and interfaces, or "+hintImportInParts)
		return false
	}
	return true
}

// sizeOfUses returns what one copy of the entries counts against maxCopied.
func sizeOfRefs(refs []trackRef) (size int) {
	for _, u := range refs {
		size += entrySize + len(u.name)
	}
	return size
}

// checkReportSize notes an error if findings were dropped, because the user could not review them.
func (j *importState) checkReportSize() {
	if j.overflow != nil {
		j.addError(*j.overflow, fmt.Sprintf("the report exceeds the limit of %d findings", maxFindings), "correct those that it lists, or "+hintImportInParts)
	}
}

// checkOutputSize reports whether the groups are small enough to be written, and notes an error if
// not. It estimates the number of keys and values from what each part usually has.
func (t *translation) checkOutputSize() bool {
	const perGroup, perCheck, perMapping = 20, 10, 6
	checks := map[string]fsm.Check{}
	for _, c := range t.checks {
		checks[c.Name] = c
	}
	values := 0
	for _, g := range t.groups {
		mappings := len(g.Specs) + len(g.Routes) + len(g.Rules)
		values += perGroup + perMapping*mappings + 2*len(g.Priority)
		values += len(g.Addresses) + len(g.VRRP.Unicast) + len(g.Checks) + len(g.TrackInterfaces)
		values += len(g.Hooks.Active) + len(g.Hooks.Backup) + len(g.Hooks.Fault)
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
			t.addError(g.origin.first().stmt.pos, fmt.Sprintf("the new file would exceed the limit of %d keys and values", maxValues), hintImportInParts)
			return false
		}
	}
	return true
}
