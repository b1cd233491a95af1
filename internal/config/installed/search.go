package installed

import (
	"io/fs"
	"regexp"

	"github.com/quorate/quorate/fsm"
)

// A Match is a line of a health check or hook, or of a script that it names.
type Match struct {
	Path     string // configuration key of the health check or hook
	Location string // the subject for a message, such as "/opt/check.sh (line 3)"
}

// Search returns the first line that matches pattern in each command of doc, and in each script in
// root that the commands name. It ignores comments and the scripts of packages.
func Search(root fs.FS, doc fsm.Document, pattern *regexp.Regexp) (matches []Match) {
	seen := map[string]bool{}
	for _, a := range doc.Actions() {
		c, ok := a.Does.(fsm.CommandCheck)
		if !ok {
			continue
		}
		for _, s := range loadSources(root, c.Argv, seen) {
			for _, l := range s.lines {
				if !s.isSystemScript() && pattern.MatchString(l.text) {
					matches = append(matches, Match{a.Path, s.location(l)})
					break
				}
			}
		}
	}
	return matches
}
