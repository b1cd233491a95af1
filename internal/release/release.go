// Package release determines the version of the running program.
package release

import (
	_ "embed" // the version
	"regexp"
	"runtime/debug"
	"strings"
	"time"
)

//go:embed VERSION
var versionFile string

// BaseVersion returns the release in preparation, or the latest release if none is. The embedded
// VERSION file is the single source of this number.
func BaseVersion() string { return strings.TrimSpace(versionFile) }

// taggedVersionRE matches a module version that comes from a tag. pseudoVersionRE matches the
// pseudo-version that Go generates for an untagged commit.
var (
	taggedVersionRE = regexp.MustCompile(`^v\d+\.\d+\.\d+(-[0-9A-Za-z]+)?$`)
	pseudoVersionRE = regexp.MustCompile(`^v.*[-.](\d{8})(\d{6})-([0-9a-f]{7})[0-9a-f]{5}$`)
)

// FromBuildInfo returns the version of a binary that was built without the Makefile, for example by
// go install. The format matches that of deploy/version.sh.
func FromBuildInfo(b *debug.BuildInfo) string {
	v, dirty := strings.CutSuffix(b.Main.Version, "+dirty")
	timestamp := ""
	commit := ""
	if m := pseudoVersionRE.FindStringSubmatch(v); m != nil {
		timestamp = m[1] + "." + m[2]
		commit = m[3]
	} else if taggedVersionRE.MatchString(v) && !dirty {
		return strings.Replace(v[1:], "-", "~", 1)
	}
	for _, s := range b.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value[:min(len(s.Value), 7)]
		case "vcs.time":
			if t, err := time.Parse(time.RFC3339, s.Value); err == nil {
				timestamp = t.UTC().Format("20060102.150405")
			}
		case "vcs.modified":
			dirty = s.Value == "true"
		}
	}
	out := BaseVersion() + "~dev"
	if commit != "" {
		out += timestamp + "." + commit
	}
	if dirty {
		out += ".dirty"
	}
	return out
}
